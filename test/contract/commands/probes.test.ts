/** The two places of `probes`. answering.long.test.ts shows what the setting does. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

t.test('a route and a backend can switch the probes of their command off', async (t) => {
  const config = {
    'aries.yaml': `listeners: [{ http: 127.0.0.1:1 }]
routes:
  - { path: /chat/*, backend: chat }
  - { path: /*, command: node web.js, probes: false }
backends: { chat: { command: node chat.js, probes: false } }
`,
    'cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }]
`,
  }
  t.match(await aries(['check'], { cwd: t.testdir({ config }) }), {
    code: 0,
    stdout: /the command chat has.*the command web has/s,
  })
})
