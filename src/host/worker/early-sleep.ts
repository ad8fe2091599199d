/** Chooses the workers that sleep before their time while memory is short. */
import type { OpenWorker } from './open-worker.ts'

/** Bounds of the pause after which a worker may sleep. */
const PAUSE_MS = { min: 2_000, max: 10_000 }
/** What an awake worker takes besides its state and the objects of its author. */
const AWAKE_BYTES = 10_000

/** The pause must be longer than the worker was in use, or one with regular events would start again and again. */
function maySleep(worker: OpenWorker, nowMs: number): boolean {
  const { turnEndedMs, meter, sleepAfterMs, unawaited } = worker
  const pauseMs = Math.min(PAUSE_MS.max, Math.max(PAUSE_MS.min, turnEndedMs - meter.openedMs))
  return sleepAfterMs > 0 && nowMs - unawaited.endMs(turnEndedMs) >= pauseMs && worker.isIdle
}

/**
 * Sleep discards the fields of an instance. So only classes that take at least `classBytesMin` sleep early: the counts of a
 * small rate limiter must not be lost because another class fills the heap.
 */
export function earlySleepers(
  awake: Iterable<OpenWorker>,
  nowMs: number,
  classBytesMin: number,
): OpenWorker[] {
  const classBytes = new Map<string, number>()
  const idle: OpenWorker[] = []
  for (const worker of awake) {
    const { id, state, meter } = worker
    const bytes = AWAKE_BYTES + state.bytes + meter.allocatedBytes
    classBytes.set(id.class, (classBytes.get(id.class) ?? 0) + bytes)
    if (maySleep(worker, nowMs)) idle.push(worker)
  }
  return idle.filter(({ id }) => classBytes.get(id.class)! >= classBytesMin)
}
