/** The calls of `alarm` for schedules that have not ended. The code of a turn that has timed out goes on. */
import type { Clock } from '../../../base/world.ts'
import { isPromise } from '../turns/turn.ts'

/** By the clock of the host, because a worker may sleep meanwhile. A promise that nothing can settle is collected. */
const ofHosts = new WeakMap<Clock, Map<string, WeakRef<Promise<unknown>>>>()

/** `key`: the worker and the name of its schedule. */
export function isStillRunning(clock: Clock, key: string): boolean {
  return ofHosts.get(clock)?.get(key)?.deref() !== undefined
}

export function addRunningCall(clock: Clock, key: string, called: unknown): void {
  if (!isPromise(called)) return
  const calls = ofHosts.getOrInsertComputed(clock, () => new Map())
  const remove = (): boolean => calls.delete(key)
  calls.set(key, new WeakRef(called))
  called.then(remove, remove)
}
