/** The connections of one shard at an address that has moved on. They follow it in batches, or end here in their time. */
import { setTimeout as sleep } from 'node:timers/promises'
import { reset } from '../../net/reset.ts'
import type { ClientSession } from '../../wire/sessions/client-session.ts'
import { LASTING_GRACE_MS } from '../forward/engine.ts'
import { Http1Connection } from '../forward/http1-client.ts'
import { type Departure, httpOf } from './departure.ts'
import { isSettled } from './parked.ts'
import type { Due } from './passing.ts'
import type { Tracked } from './tracker.ts'

/** A connection pauses while its batch moves. */
const BATCH_CONNECTIONS = 50
const LOOK_MS = 50
/** A batch that takes longer to park, because its host is blocked or a client does not read, holds no other batch up. */
const PARK_MS = 50

type Next = readonly [Tracked, ClientSession | undefined]

export class Finishing {
  readonly #departure: Departure
  /** The connections that are next to move, by their host. A batch waits for its host, so it has only one. */
  #queues: Next[][] = []
  /** The HTTP connections that were asked to close, and when they last had a request. */
  readonly #busyMs = new WeakMap<Tracked, number>()
  #dismissedSessions = 0
  #nextLookMs = 0
  #lastDue = ''

  constructor(departure: Departure) {
    this.#departure = departure
  }

  /** Whether connections are on their way to the holder. */
  get isMoving(): boolean {
    return this.#queues.length > 0 || this.#departure.isParking
  }

  /** Ends what is due, and parks the next batch. */
  async step(due: Due): Promise<void> {
    const departure = this.#departure
    const nowMs = performance.now()
    const dueText = `${due.lasting} ${due.cutsResponses}`
    if (dueText !== this.#lastDue || (this.#queues.length === 0 && nowMs >= this.#nextLookMs)) {
      this.#lastDue = dueText
      this.#look(due, nowMs)
      // With many connections, a look at all of them takes time from their clients.
      this.#nextLookMs = nowMs + Math.max(LOOK_MS, 10 * (performance.now() - nowMs))
    }
    if (departure.parked.length === 0) await this.#parkBatch()
    if (departure.parked.length === 0) departure.parkClosing(BATCH_CONNECTIONS)
  }

  /** The hosts take turns. */
  async #parkBatch(): Promise<void> {
    const queue = this.#queues.shift() ?? []
    const batch = queue.splice(-BATCH_CONNECTIONS)
    if (queue.length > 0) this.#queues.push(queue)
    const departure = this.#departure
    for (const [tracked, session] of batch) if (!session) departure.leave(tracked)
    const sessions = batch.flatMap(([each, session]) => (session ? [[each, session] as const] : []))
    const parked = sessions.length > 0 ? departure.parkSessions(sessions) : departure.whenParked()
    await Promise.race([parked, sleep(PARK_MS)])
  }

  #look(due: Due, nowMs: number): void {
    const departure = this.#departure
    const sessions = departure.sessions()
    const sessionOf = new Map(sessions)
    if (due.lasting !== 'run') departure.endStreams()
    if (due.cutsResponses) departure.cutResponses()
    this.#dismissSessions(
      sessions.filter(([tracked, session]) => !departure.mayMove(tracked) && isSettled(session)),
      due.sessions,
    )
    const ready: Next[] = []
    for (const tracked of departure.open()) {
      const http = httpOf(tracked)
      const session = sessionOf.get(tracked)
      if (session?.isLeaving || departure.isLeaving(tracked)) continue
      const isReady = http instanceof Http1Connection || (session && isSettled(session))
      if (isReady && departure.mayMove(tracked)) ready.push([tracked, session])
      else if (http) this.#askToClose(tracked, due.lasting === 'run' ? LASTING_GRACE_MS : 0, nowMs)
      else if (due.lasting === 'reset') {
        departure.noteEnd(tracked)
        reset(tracked.stream!)
      }
    }
    this.#queues = [...Map.groupBy(ready, ([, session]) => session?.link).values()]
  }

  /** A client may be sending a request, so its connection closes only after `idleMs` without one. */
  #askToClose(tracked: Tracked, idleMs: number, nowMs: number): void {
    const http = httpOf(tracked)!
    const busyMs = this.#busyMs.get(tracked)
    if (busyMs === undefined) this.#departure.dismiss(tracked)
    if (busyMs === undefined || http.exchanges.length > 0) this.#busyMs.set(tracked, nowMs)
    else if (nowMs - busyMs >= idleMs) http.dismiss(false)
  }

  /** Evenly, so that their clients do not all connect again at once. Raw connections are last. */
  #dismissSessions(staying: readonly [Tracked, ClientSession][], share: number): void {
    const closable = staying.filter(([, { client }]) => share === 1 || client!.receivesCloseCodes)
    const count = Math.floor(share * (closable.length + this.#dismissedSessions))
    // A client would miss the reply to a message that is under way.
    closable.sort(([, a], [, b]) => Number(a.hasUnacked) - Number(b.hasUnacked))
    for (const each of closable.slice(0, Math.max(0, count - this.#dismissedSessions))) {
      this.#dismissedSessions++
      this.#departure.dismissSession(...each)
    }
  }
}
