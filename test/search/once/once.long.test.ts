import t from 'tap'
import { explore } from '../explore.ts'
import { search } from './search.ts'

for (const [store, cases] of Object.entries({ SQLite: [30, 16], PostgreSQL: [15] })) {
  t.test(`writes are applied once, wherever a process crashes: ${store}`, async (t) => {
    const { found, counts } = await explore(search, { cases, shrinks: false })
    t.strictSame(found, [])
    t.ok(
      Object.keys(counts).some((name) => name.startsWith('kill')),
      'the preload sees the writes',
    )
  })
}
