import type { SessionId } from '../../wire/sessions/session-frames.ts'
import type { Link } from '../worker/sessions/outbox.ts'
import type { WorkerSession } from '../worker/sessions/session.ts'

interface AsleepSession {
  readonly worker: string
  /** Undefined after a lost link. */
  link: Link | undefined
}

/**
 * The durable sessions of workers that fell asleep with open WebSockets. Everything else about them is in the log in
 * the worker's state, so an idle client needs little memory.
 */
export class AsleepSessions {
  readonly #sessions = new Map<SessionId, AsleepSession>()
  readonly #byWorker = new Map<string, readonly SessionId[]>()

  get size(): number {
    return this.#sessions.size
  }

  add(worker: string, sessions: Iterable<Pick<WorkerSession, 'id' | 'link'>>): void {
    const sids: SessionId[] = []
    for (const { id, link } of sessions) {
      sids.push(id)
      this.#sessions.set(id, { worker, link })
    }
    if (sids.length > 0) this.#byWorker.set(worker, sids)
  }

  /** Name of the worker of the session, if that is asleep. */
  workerOf(sid: SessionId): string | undefined {
    return this.#sessions.get(sid)?.worker
  }

  /** The worker is awake again or no longer here. Returns the links of its sessions. */
  take(worker: string): ReadonlyMap<SessionId, Link | undefined> {
    const links = new Map<SessionId, Link | undefined>()
    for (const sid of this.#byWorker.get(worker) ?? []) {
      links.set(sid, this.#sessions.get(sid)?.link)
      this.#sessions.delete(sid)
    }
    this.#byWorker.delete(worker)
    return links
  }

  /** Returns the links of the worker's sessions, which stay without them. */
  unlink(worker: string): ReadonlyMap<SessionId, Link | undefined> {
    const links = this.take(worker)
    this.add(
      worker,
      Array.from(links.keys(), (id) => ({ id, link: undefined })),
    )
    return links
  }

  /** The link is closed. Returns the workers whose clients were connected by it. */
  detach(link: Link): ReadonlySet<string> {
    const workers = new Set<string>()
    for (const session of this.#sessions.values()) {
      if (session.link !== link) continue
      session.link = undefined
      workers.add(session.worker)
    }
    return workers
  }
}
