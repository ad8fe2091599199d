import type { Clock, TimerHandle } from '../../base/world.ts'

/** The body of the last turn is still being sent when the worker leaves, even if that body is complete. */
const LAST_BODY_MS = 500
/** A command or a changed setting may bring the end of a response forward. */
const CHECK_MS = 250

interface OpenStream {
  /** A stream of server-sent events. */
  readonly isEvents: boolean
  /** Its client connects again when it ends. Nobody repeats a POST for that. */
  readonly reconnects: boolean
  /** When its request arrived. */
  readonly arrivedMs: number
  /** The event of an interleaving worker whose code writes it. */
  readonly event?: object | undefined
  /** Ends it in the regular way. */
  readonly end: () => void
  /** Ends it so that its client gets an error. */
  readonly cut: () => void
}

interface OpenStreamsDeps {
  readonly clock: Clock
  readonly finishTimeoutMs: () => number
  /** See `FinishTime`. */
  readonly deadlineOf: (sinceMs: number) => number | undefined
  /** Counts a response that does not reach its end. `why` completes "were cut, because". */
  readonly onCut: (why: string) => void
}

/** The response bodies of one worker that are still being sent. */
export class OpenStreams {
  readonly #deps: OpenStreamsDeps
  readonly #streams = new Set<OpenStream>()
  /** Cuts the responses that are out of time, when the worker has left. */
  #timer: TimerHandle | undefined
  /** When the command began for which the worker has left. */
  #commandMs: number | undefined
  /** How often the worker has left, or was replaced. */
  departures = 0
  onEmpty: (() => void) | undefined

  constructor(deps: OpenStreamsDeps) {
    this.#deps = deps
  }

  get size(): number {
    return this.#streams.size
  }

  /** Whether a response runs that a move would disturb, and whose request arrived before that time. */
  hasResponse(beforeMs = Number.POSITIVE_INFINITY): boolean {
    for (const { reconnects, arrivedMs } of this.#streams)
      if (!reconnects && arrivedMs <= beforeMs) return true
    return false
  }

  /** Whether a move would disturb a response that has not had `finishTimeoutMs` yet. */
  hasYoungResponse(nowMs: number): boolean {
    const afterMs = nowMs - this.#deps.finishTimeoutMs()
    for (const { reconnects, arrivedMs } of this.#streams)
      if (!reconnects && arrivedMs > afterMs) return true
    return false
  }

  add(stream: OpenStream): void {
    this.#streams.add(stream)
    // An application may begin a response after its worker has left.
    if (this.#commandMs !== undefined) this.#finish(stream)
  }

  remove(stream: OpenStream): void {
    if (!this.#streams.delete(stream) || this.#streams.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
    this.onEmpty?.()
  }

  /** For a connection of the worker's code, which ends when the worker leaves. Call the result when it is over. */
  keep(end: () => void): () => void {
    const open = { isEvents: true, reconnects: true, arrivedMs: 0, end, cut: end }
    this.#streams.add(open)
    return () => this.remove(open)
  }

  /** The worker leaves this host for a command that began at that time, and its code goes on writing the bodies. */
  leave(commandMs: number): void {
    this.departures++
    this.#commandMs ??= commandMs
    for (const stream of this.#streams) this.#finish(stream)
  }

  /** The instance is gone, so no more events will come. Other bodies are sent to their end. */
  abandon(): void {
    this.departures++
    for (const stream of this.#streams) if (stream.isEvents) this.#endEvents(stream)
  }

  /** Code of that event has asked for the state, which has left. It may take the error for the end of its response. */
  cutOf(event: object | undefined): void {
    for (const stream of this.#streams) {
      if (!stream.reconnects && event !== undefined && stream.event === event)
        this.#cut(stream, 'they needed the state of workers that have left the process')
    }
  }

  #cut(stream: OpenStream, why: string): void {
    this.#deps.onCut(why)
    stream.cut()
    this.remove(stream)
  }

  #finish(stream: OpenStream): void {
    if (stream.isEvents && stream.reconnects) stream.end()
    else if (!stream.reconnects)
      this.#timer ??= this.#deps.clock.after(LAST_BODY_MS, () => this.#cutOverdue())
  }

  #cutOverdue(): void {
    const { clock, finishTimeoutMs, deadlineOf } = this.#deps
    const [nowMs, commandMs] = [clock.nowMs(), this.#commandMs!]
    const [deadlineMs, limitMs] = [deadlineOf(commandMs), finishTimeoutMs()]
    const limit =
      deadlineMs === undefined
        ? `${limitMs} ms are over (finishTimeoutMs)`
        : '--finish-timeout is over'
    this.#timer = clock.after(CHECK_MS, () => this.#cutOverdue())
    for (const stream of this.#streams) {
      const endMs = deadlineMs ?? Math.max(commandMs, stream.arrivedMs) + limitMs
      if (!stream.reconnects && nowMs >= Math.max(endMs, stream.arrivedMs + LAST_BODY_MS))
        this.#cut(stream, `their workers have left the process, and ${limit}`)
    }
  }

  #endEvents(stream: OpenStream): void {
    if (stream.reconnects) stream.end()
    else this.#cut(stream, 'they are event streams of workers that have left the process')
  }
}
