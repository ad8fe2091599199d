/** What `aries check` makes of `copies: auto`. */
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

await t.test('it names the range of copies', async (t) => {
  const { code, stdout } = await check(
    t,
    `listeners: [{ http: 127.0.0.1:1 }]
routes: [{ path: /api/*, backend: api }, { path: /*, backend: shop }]
backends:
  api: { command: node api.js, copies: auto }
  shop: { command: node shop.js, copies: auto, copiesMax: 8 }
`,
  )
  t.equal(code, 0)
  t.match(stdout, 'api has 1 to 64 copies on each node')
  t.match(stdout, 'shop has 1 to 8 copies on each node')
})

await t.test('a setting without a meaning is refused with its cure', async (t) => {
  const { code, stderr } = await check(
    t,
    `listeners: [{ http: 127.0.0.1:1 }, { tcp: 127.0.0.1:2, backend: mail }]
routes: [{ path: /a, backend: a }, { path: /b, backend: b }, { path: /c, backend: c }]
backends:
  a: { command: node a.js, copies: auto, count: 2 }
  b: { command: node b.js, copies: 2, copiesMax: 4 }
  c: { command: node c.js, copies: many }
  mail: { command: node mail.js, copies: auto }
commands:
  clock: { command: node clock.js, copies: auto }
`,
  )
  t.not(code, 0)
  t.match(stderr, /backends\.a\.copies.*cannot be used with `count`/)
  t.match(stderr, /backends\.b\.copiesMax.*needs `copies: auto`/)
  t.match(stderr, /backends\.c\.copies: expected `auto` or a number/)
  t.match(stderr, /listeners\[1\]\.backend.*needs requests of routes/)
  t.match(stderr, /commands\.clock\.copies.*write `count`/)
})
