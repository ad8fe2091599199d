import t from 'tap'
import { releaseChaos } from './releases/run.ts'

t.test('a cluster has one release after the leader of a migration is killed', async (t) => {
  const { violations, acknowledged } = await releaseChaos({
    // The leader dies during the first share, for long enough that another node takes the lead.
    seed: 31,
    ms: 0,
    only: 'a good migration,kill -9 of the leader',
    isPatient: true,
    progress: (line) => t.comment(line),
  })
  t.strictSame(violations, [], 'no violation')
  t.ok(acknowledged > 0, `${acknowledged} writes were acknowledged`)
})
