import t from 'tap'
import { explore } from '../explore.ts'
import type { Case } from './cases.ts'
import { search } from './search.ts'

/** The kills of the seeds wait for several writes, which may be batched. This one meets the first. */
const killed = (store: Case['store']): Case => ({
  store,
  workers: ['turns-strict-state/small'],
  steps: [{ act: 'request', isKeyed: true, fates: ['kill after'] }],
})
const CASES = { SQLite: [30, 16, killed('sqlite')], PostgreSQL: [15, killed('postgres')] }

for (const [store, cases] of Object.entries(CASES)) {
  t.test(`writes are applied once, wherever a process crashes: ${store}`, async (t) => {
    const { found, counts } = await explore(search, { cases, shrinks: false })
    t.strictSame(found, [])
    t.ok(
      Object.keys(counts).some((name) => name.startsWith('kill')),
      'the preload sees the writes',
    )
  })
}
