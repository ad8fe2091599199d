import type { Clock, TimerHandle } from '../../base/world.ts'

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
  readonly finishTimeoutMs: () => number | undefined
  /** Counts a response that does not reach its end. `why` completes "were cut, because". */
  readonly onCut: (why: string) => void
}

/** The response bodies of one worker that are still being sent. */
export class OpenStreams {
  readonly #deps: OpenStreamsDeps
  /** Each with the timer that cuts it, when the worker has left. */
  readonly #streams = new Map<OpenStream, TimerHandle | undefined>()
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
    for (const { reconnects, arrivedMs } of this.#streams.keys())
      if (!reconnects && arrivedMs <= beforeMs) return true
    return false
  }

  add(stream: OpenStream): void {
    this.#streams.set(stream, undefined)
    // An application may begin a response after its worker has left.
    if (this.#commandMs !== undefined && this.#deps.finishTimeoutMs() !== undefined)
      this.#finish(stream, this.#commandMs)
  }

  remove(stream: OpenStream): void {
    this.#streams.get(stream)?.cancel()
    if (this.#streams.delete(stream) && this.#streams.size === 0) this.onEmpty?.()
  }

  /** For a connection of the worker's code, which ends when the worker leaves. Call the result when it is over. */
  keep(end: () => void): () => void {
    const open = { isEvents: true, reconnects: true, arrivedMs: 0, end, cut: end }
    this.#streams.set(open, undefined)
    return () => this.remove(open)
  }

  /** The worker leaves this host for a command that began at that time, and its code goes on writing the bodies. */
  leave(commandMs: number): void {
    this.departures++
    this.#commandMs = commandMs
    for (const [stream, timer] of this.#streams) if (!timer) this.#finish(stream, commandMs)
  }

  /** The instance is gone, so no more events will come. Other bodies are sent to their end. */
  abandon(): void {
    this.departures++
    for (const stream of this.#streams.keys()) if (stream.isEvents) this.#endEvents(stream)
  }

  /** Code of that event has asked for the state, which has left. It may take the error for the end of its response. */
  cutOf(event: object | undefined): void {
    for (const stream of this.#streams.keys()) {
      if (!stream.reconnects && event !== undefined && stream.event === event)
        this.#cut(stream, 'they needed the state of workers that have left the process')
    }
  }

  #cut(stream: OpenStream, why: string): void {
    this.#deps.onCut(why)
    stream.cut()
    this.remove(stream)
  }

  #finish(stream: OpenStream, commandMs: number): void {
    const { clock, finishTimeoutMs } = this.#deps
    const limitMs = finishTimeoutMs()
    if (limitMs === undefined || stream.reconnects) {
      if (stream.isEvents) this.#endEvents(stream)
      return
    }
    const leftMs = Math.max(commandMs, stream.arrivedMs) + limitMs - clock.nowMs()
    const why = `their workers have left the process, and ${limitMs} ms are over (finishTimeoutMs)`
    const timer = clock.after(Math.max(0, leftMs), () => this.#cut(stream, why))
    this.#streams.set(stream, timer)
  }

  #endEvents(stream: OpenStream): void {
    const { finishTimeoutMs, onCut } = this.#deps
    if (stream.reconnects || finishTimeoutMs() === undefined) stream.end()
    else stream.cut()
    if (stream.reconnects) return
    onCut('they are event streams of workers that have left the process')
    this.remove(stream)
  }
}
