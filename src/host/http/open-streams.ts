interface OpenStream {
  /** A stream of server-sent events. Its client reconnects when it ends. */
  readonly isEvents: boolean
  readonly end: () => void
}

/** The response bodies of one worker that are still being sent. */
export class OpenStreams {
  readonly #streams = new Set<OpenStream>()
  /** How often `leave` was called. */
  departures = 0

  get size(): number {
    return this.#streams.size
  }

  add(stream: OpenStream): void {
    this.#streams.add(stream)
  }

  remove(stream: OpenStream): void {
    this.#streams.delete(stream)
  }

  /** For a connection of the worker's code, which ends when the worker leaves. Call the result when it is over. */
  keep(end: () => void): () => void {
    const open = { isEvents: true, end }
    this.add(open)
    return () => this.remove(open)
  }

  /**
   * The worker leaves this host. Event streams end, because new events are sent from the new host.
   * Other bodies are sent to their end.
   */
  leave(): void {
    this.departures++
    for (const stream of this.#streams) if (stream.isEvents) stream.end()
  }
}
