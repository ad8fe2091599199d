/** What `aries check` makes of `commands` and `count`. */
import t, { type Test } from 'tap'
import { aries, type Outcome } from '../../helpers/aries.ts'

function check(t: Test, settings: string): Promise<Outcome> {
  const config = {
    'aries.yaml': settings,
    'cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }]`,
  }
  return aries(['check'], { cwd: t.testdir({ config }) })
}

await t.test('one copy stops first, unless the user says otherwise', async (t) => {
  const { code, stdout } = await check(
    t,
    `listeners: [{ http: 127.0.0.1:1 }]
routes: [{ path: /*, backend: chat }]
backends:
  chat: { command: node chat.js, count: 1 }
commands:
  clock: node clock.js $UNSET
  cache: { command: node cache.js, lifecycle: start-first }
  mailer:
    command: [node, mailer.js]
    count: 4
    pin: n1
    env: { PORT: '9000' }
    stopSignal: SIGINT
    stopTimeoutMs: 1m
`,
  )
  t.equal(code, 0)
  t.match(stdout, 'chat has 1 copy in the cluster, with stop-first')
  t.match(stdout, 'clock has 1 copy in the cluster, with stop-first')
  t.match(stdout, 'cache has 1 copy in the cluster, with start-first')
  t.match(stdout, 'mailer has 4 copies on n1, with start-first')
})

await t.test('each mistake is named with its cure', async (t) => {
  const { code, stderr } = await check(
    t,
    `listeners: [{ http: 127.0.0.1:1 }]
routes: [{ path: /*, backend: chat }]
backends:
  chat: { command: node chat.js, count: 1, copies: 2 }
commands:
  chat: node other.js
  mailer: { command: node mailer.js, copies: 4 }
  clock: { command: node clock.js, pin: n2 }
`,
  )
  t.not(code, 0)
  t.match(stderr, /backends\.chat\.copies.*cannot be used with `count`/)
  t.match(stderr, /commands\.chat.*is also the name of a backend/)
  t.match(stderr, /commands\.mailer\.copies.*write `count`/)
  t.match(stderr, /commands\.clock\.pin.*n2 is not a node/)
})
