/** Starts test files as the cores have time for them. */
import { availableParallelism, cpus } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'

/** In a shorter time, a cluster that waits for one timer would look idle. */
const WATCH_MS = 1_000
/** With less, a further file would only slow the others, whose steady loads then run for longer. */
const FREE_CORES_MIN = 0.3

export type Run = () => Promise<unknown>

/** Starts the runs in their order: `min` at a time, and up to `max` while the cores have room. */
export async function fillCores(
  runs: readonly Run[],
  { min, max }: { readonly min: number; readonly max: number },
  hasRoom = hasFreeCores,
): Promise<void> {
  const running = new Set<Promise<false>>()
  for (const run of runs) {
    while (running.size >= min) {
      if (await Promise.race(running.size < max ? [...running, hasRoom()] : running)) break
    }
    const ended: Promise<false> = run().then(() => {
      running.delete(ended)
      return false
    })
    running.add(ended)
  }
  await Promise.all(running)
}

/** In a container, the work of the whole machine counts against the container's cores, so fewer files run. */
async function hasFreeCores(): Promise<boolean> {
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0)
  const [idleBeforeMs, beganMs] = [idleMs(), performance.now()]
  await sleep(WATCH_MS)
  const busyCores = cpus().length - (idleMs() - idleBeforeMs) / (performance.now() - beganMs)
  return availableParallelism() - busyCores >= FREE_CORES_MIN
}
