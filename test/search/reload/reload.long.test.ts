import t from 'tap'
import { explore } from '../explore.ts'
import { search } from './search.ts'

t.test('edits disturb no client that they do not concern', async (t) => {
  const { found } = await explore(search, { cases: [1, 2, 3], shrinks: false })
  t.strictSame(found, [])
})
