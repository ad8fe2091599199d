/**
 * Saves a worker's sessions when its host stops in an orderly way and the worker stays on the node,
 * because the node restarts. They are saved as a hidden section of the worker's state until the
 * next host opens it. The fronts keep the client connections open meanwhile and attach them to the
 * new host.
 */

import { SESSION_SECTIONS } from '../../store/sections.ts'
import { decodeValue, encodeValue } from '../../worker/section.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import type { CarriedSession } from '../worker/sessions/carried.ts'
import { InternalMail } from '../worker/turns/internal-mail.ts'

interface SavedSessions {
  /** Epoch of the worker when they were saved. Only the next owner may restore them. */
  readonly epoch: number
  readonly sessions: readonly CarriedSession[]
}

/** Resolves when the sessions of a paused worker are committed. It stays paused. */
export async function saveSessions(worker: OpenWorker, nowMs: number): Promise<void> {
  // Durable sessions are in the state already.
  const sessions = [...worker.sessions.values()]
    .filter((session) => !worker.sessions.isDurable(session))
    .map((session) => session.carry())
  if (worker.dropped || sessions.length === 0) return
  // The fronts send messages again that were not applied.
  worker.mailbox.takeAll()
  worker.resume()
  const saved: SavedSessions = { epoch: worker.epoch, sessions }
  await new Promise<void>((resolve) => {
    const closed = (): void => worker.pause(resolve)
    worker.offer(new SaveSessionsMail(worker, nowMs, encodeValue(saved), closed), true)
  })
}

/** The sessions that the previous host saved, if any. */
export function restoreSessions(
  worker: OpenWorker,
  nowMs: number,
): readonly CarriedSession[] | undefined {
  const bytes = worker.state.sections.get(SESSION_SECTIONS)
  if (bytes === undefined) return undefined
  setImmediate(() => {
    if (!worker.dropped) worker.offer(new SaveSessionsMail(worker, nowMs), true)
  })
  const { epoch, sessions } = decodeValue(bytes) as SavedSessions
  return worker.epoch === epoch + 1 ? sessions : undefined
}

/** The turn that saves or deletes the sessions. It runs no author code, not even `start`. */
class SaveSessionsMail extends InternalMail {
  readonly whenFrozen = 'runs'
  override readonly inOutage = 'runs'
  readonly #worker: OpenWorker
  readonly #saved: Uint8Array | undefined
  readonly #onBegin: () => void

  constructor(worker: OpenWorker, arrivedMs: number, saved?: Uint8Array, onBegin = (): void => {}) {
    super(arrivedMs)
    this.#worker = worker
    this.#saved = saved
    this.#onBegin = onBegin
  }

  override run(): void {
    this.#onBegin()
    this.#worker.state.setReserved(SESSION_SECTIONS, this.#saved)
  }
}
