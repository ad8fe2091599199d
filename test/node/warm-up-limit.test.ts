import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { Hosts } from '../../src/node/processes/hosts.ts'

t.test('a starting node stops waiting for a module when the other nodes fail', async (t) => {
  const clock = new VirtualClock()
  const hosts = { deps: { world: { clock } } }
  let limitMs = 10_000
  const waited = Hosts.prototype['untilLoaded'].call(hosts, new Promise(() => {}), () => limitMs)
  const isWaiting = () => Promise.race([waited, Promise.resolve(true)])
  clock.runUntil(2_000)
  t.ok(await isWaiting())
  limitMs = 0
  clock.runUntil(2_200)
  t.notOk(await isWaiting())
})
