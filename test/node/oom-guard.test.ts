import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { OomGuard } from '../../src/node/load/oom-guard.ts'

const MIB = 2 ** 20
const LIMIT = 2_048 * MIB

/** A large process and 16 small ones, of which some leak. Returns those killed before the limit was reached. */
function killedOf(leaking: readonly number[], mibPerSecond: number): number[] {
  const clock = new VirtualClock()
  const sizes = new Map(Array.from({ length: 17 }, (_, pid) => [pid, (pid ? 40 : 900) * MIB]))
  const total = (): number => [...sizes.values()].reduce((a, b) => a + b)
  const killed: number[] = []
  new OomGuard({
    clock,
    cgroup: {
      get fatalMemory() {
        return { bytes: total(), bytesMax: LIMIT }
      },
    },
    sizes: () => new Map(sizes),
    kill: (pid) => {
      killed.push(pid)
      clock.after(50, () => sizes.delete(pid))
    },
  }).start()
  while (clock.nowMs() < 120_000 && total() < LIMIT) {
    clock.runUntil(clock.nowMs() + 5)
    for (const pid of leaking) {
      if (!killed.includes(pid)) sizes.set(pid, sizes.get(pid)! + (mibPerSecond * MIB) / 200)
    }
  }
  return killed
}

t.test('kills the processes that grow, and spares a larger one', async (t) => {
  for (const rate of [5, 200, 2_000]) t.same(killedOf([7], rate), [7], `${rate} MiB a second`)
  t.same(killedOf([3, 4, 5], 300), [3, 4, 5])
  t.same(killedOf([], 0), [])
})
