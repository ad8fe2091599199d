import t from 'tap'
import { COPY_BUGS } from './copy-bugs.ts'
import { findAll } from './find-bug.ts'

const timeout = 1_800_000
t.setTimeout(timeout)

t.test('the simulation of copies finds every bug', { timeout }, async (t) => {
  await findAll(t, COPY_BUGS, { area: 'copies', report: /^C\d /, seedsMax: 1_000 })
})
