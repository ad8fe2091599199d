import { fileURLToPath } from 'node:url'
import t from 'tap'
import { PATIENT_GOSSIP, PATIENT_MOVES, TestCluster } from '../../helpers/cluster.ts'
import { savedAndRecovered } from './checkpoint.ts'
import { frozenOnItsWay, frozenUntilThawed } from './freeze.ts'
import { longTurnPutsMoveOff } from './long-turn.ts'
import { seenInBrowser } from './page.ts'

const route = (name: string, file: string): Record<string, string> => ({
  path: `/${name}/:key`,
  worker: fileURLToPath(new URL(file, import.meta.url)),
})

t.test('an operator manages single workers', async (t) => {
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [
      route('library', '../../host/fixtures/library.ts'),
      route('reminder', '../../host/fixtures/reminder.ts'),
    ],
    config: { gossip: PATIENT_GOSSIP, move: { ...PATIENT_MOVES, turnBudgetMs: 1_000 } },
  })
  t.teardown(() => cluster.stop())
  await t.test('moves a worker in a long turn', (t) => longTurnPutsMoveOff(t, cluster))
  await t.test('saves and recovers a worker', (t) => savedAndRecovered(t, cluster))
  await t.test('looks at the cluster in a browser', (t) => seenInBrowser(t, cluster))
  await t.test('freezes a worker that moves', (t) => frozenOnItsWay(t, cluster))
  // The last: it kills a node.
  await t.test('freezes and thaws a worker', (t) => frozenUntilThawed(t, cluster))
  if (!t.passing()) t.comment(cluster.logs())
})
