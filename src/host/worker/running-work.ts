/** Whether a move would harm the clients of a worker now: see docs/reference/running-work.md. */
import { type Clock, sleep } from '../../base/world.ts'
import type { WorkerInfo } from '../../wire/rpc.ts'
import type { OpenWorker } from './open-worker.ts'
import { LONG_EVENT_MS } from './turns/long-events.ts'

/** A move that may be put off keeps clients waiting for at most this long. With less, a busy worker would never move. */
export const PAUSE_MS_MAX = 700
/** An optional move looks this often whether the events that it waits for have ended. */
const LOOK_EVERY_MS = 5

/** Whether a response that began before `commandMs` still needs the worker here, or a long event runs that is worth a wait. */
export function isBusy(worker: OpenWorker, commandMs: number, nowMs: number): boolean {
  const { isPolled } = worker
  if (!isPolled && worker.bindingEvents.some(({ startedMs }) => nowMs - startedMs >= LONG_EVENT_MS))
    return true
  // The old copy finishes its responses. With `stop-first`, all other clients would wait for that.
  if (worker.isApplication)
    return worker.stopsFirst && worker.streams.hasResponse(nowMs - LONG_EVENT_MS)
  return worker.streams.hasResponse(commandMs) || (!isPolled && hasRequestFrom(worker, commandMs))
}

/** Whether a request that arrived before that time has no response yet. */
export function hasRequestFrom({ running }: OpenWorker, beforeMs: number): boolean {
  return running.all.some(
    ({ mail: { kind, arrivedMs } }) =>
      (kind === 'request' || kind === 'call') && arrivedMs <= beforeMs,
  )
}

/** Whether a turn or an event runs that a move would wait for, and whose mail arrived before that time. */
export function hasTurnFrom({ running, bindingEvents }: OpenWorker, beforeMs: number): boolean {
  const turns = running.exclusive ? [running.exclusive] : bindingEvents
  return turns.some(({ mail }) => mail.arrivedMs <= beforeMs)
}

/** Whether a turn, an event or work of `waitUntil` has run for so long that an optional move does not wait for it. */
export function hasLongWork({ turnMs, background }: OpenWorker, nowMs: number): boolean {
  return Math.max(turnMs, background.runningMs(nowMs)) >= LONG_EVENT_MS
}

/** Why an optional move leaves the worker where it is. */
export function staysFor(worker: OpenWorker, nowMs: number): WorkerInfo['staysFor'] {
  if (worker.isApplication) return 'application'
  if (worker.streams.hasResponse()) return 'response'
  return hasLongWork(worker, nowMs) ? 'event' : undefined
}

/** Whether a full node may move a worker that would otherwise stay. */
export function yields(worker: OpenWorker, nowMs: number): WorkerInfo['yields'] {
  const { isApplication, sessions, background, streams } = worker
  if (isApplication || sessions.needMemory || background.runningMs(nowMs) >= LONG_EVENT_MS)
    return undefined
  if (hasLongWork(worker, nowMs) && !worker.isPolled) return undefined
  return streams.hasYoungResponse(nowMs) ? 'later' : 'now'
}

/**
 * Whether the work that runs now ends soon. Only time tells whether a young event is a long one, so the worker goes on
 * serving meanwhile. Later events do not count, because a busy worker is never without one.
 */
export async function endsSoon(worker: OpenWorker, clock: Clock): Promise<boolean> {
  const beganMs = clock.nowMs()
  const turns = worker.running.all
  for (let nowMs = beganMs; !hasLongWork(worker, nowMs); nowMs = clock.nowMs()) {
    const hasEarlierWork = worker.background.runningMs(nowMs) > nowMs - beganMs
    if (!hasEarlierWork && !turns.some((turn) => worker.running.has(turn))) return true
    await sleep(clock, LOOK_EVERY_MS)
  }
  return false
}
