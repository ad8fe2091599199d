import type { Test } from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'

/**
 * Until the test ends, `machineMs` moves only with the returned clock. Real timers run all the same, but `until` has no
 * deadline.
 */
export function stopTime(t: Test): VirtualClock {
  const clock = new VirtualClock(Date.now())
  const { now } = Date
  const fromMs = Math.ceil(performance.now())
  performance.now = () => fromMs + clock.nowMs()
  Date.now = () => clock.wallMs()
  t.teardown(() => {
    Reflect.deleteProperty(performance, 'now')
    Date.now = now
  })
  return clock
}
