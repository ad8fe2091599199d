/** Whether a move would harm the clients of a worker now: see docs/reference/running-work.md. */
import type { WorkerInfo } from '../../wire/rpc.ts'
import type { OpenWorker } from './open-worker.ts'
import type { Turn } from './turns/turn.ts'

/** An event that has run for this long will probably go on, and a move would keep all other clients waiting for it. */
const LONG_EVENT_MS = 500
/** A move that may be put off keeps clients waiting for at most this long. With less, a busy worker would never move. */
export const PAUSE_MS_MAX = 700

/** Whether a response that began before `commandMs` still needs the worker here, or a long event runs. */
export function isBusy(worker: OpenWorker, commandMs: number, nowMs: number): boolean {
  if (worker.bindingEvents.some(({ startedMs }) => nowMs - startedMs >= LONG_EVENT_MS)) return true
  // The old copy finishes its responses. With `stop-first`, all other clients would wait for that.
  if (worker.isApplication)
    return worker.stopsFirst && worker.streams.hasResponse(nowMs - LONG_EVENT_MS)
  const isEarlyRequest = ({ mail }: Turn): boolean =>
    (mail.kind === 'request' || mail.kind === 'call') && mail.arrivedMs <= commandMs
  return worker.streams.hasResponse(commandMs) || worker.running.all.some(isEarlyRequest)
}

export function staysFor(worker: OpenWorker): WorkerInfo['staysFor'] {
  if (worker.isApplication) return 'application'
  const mayFinish = worker.config.finishTimeoutMs !== undefined
  return mayFinish && worker.streams.hasResponse() ? 'response' : undefined
}
