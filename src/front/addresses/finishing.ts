/** The connections of one shard at an address that has moved on. They follow it in batches, or end here in their time. */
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

export class Finishing {
  readonly #departure: Departure
  /** Those that are next to move. */
  #queue: [Tracked, ClientSession | undefined][] = []
  /** The HTTP connections that were asked to close, and when they last had a request. */
  readonly #busyMs = new WeakMap<Tracked, number>()
  #dismissedSessions = 0
  #nextLookMs = 0
  #lastDue = ''

  constructor(departure: Departure) {
    this.#departure = departure
  }

  /** Ends what is due, and parks the next batch. */
  async step(due: Due): Promise<void> {
    const departure = this.#departure
    const nowMs = performance.now()
    const dueText = `${due.lasting} ${due.cutsResponses}`
    if (dueText !== this.#lastDue || (this.#queue.length === 0 && nowMs >= this.#nextLookMs)) {
      this.#lastDue = dueText
      this.#look(due, nowMs)
      // With many connections, a look at all of them takes time from their clients.
      this.#nextLookMs = nowMs + Math.max(LOOK_MS, 10 * (performance.now() - nowMs))
    }
    while (this.#queue.length > 0 && departure.parked.length === 0) {
      const next = this.#queue.splice(-BATCH_CONNECTIONS)
      for (const [tracked, session] of next) if (!session) departure.leave(tracked)
      await departure.parkSessions(
        next.flatMap(([tracked, session]) => (session ? [[tracked, session] as const] : [])),
      )
    }
    if (departure.parked.length === 0) departure.parkClosing(BATCH_CONNECTIONS)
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
    this.#queue = []
    for (const tracked of departure.open()) {
      const http = httpOf(tracked)
      const session = sessionOf.get(tracked)
      const isReady = http instanceof Http1Connection || (session && isSettled(session))
      if (isReady && departure.mayMove(tracked)) this.#queue.push([tracked, session])
      else if (http) this.#askToClose(tracked, due.lasting === 'run' ? LASTING_GRACE_MS : 0, nowMs)
      else if (due.lasting === 'reset') {
        departure.noteEnd(tracked)
        reset(tracked.stream!)
      }
    }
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
