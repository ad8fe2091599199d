import type { Agent, Dispatcher } from 'undici'

/** An `Agent` that loads undici when it is first needed. A front with only upstreams never needs it. */
export class LateAgent {
  readonly #options: Agent.Options
  #agent: Promise<Agent> | undefined
  #isClosed = false

  constructor(options: Agent.Options) {
    this.#options = options
  }

  /** Loads undici now, so that the first request does not wait for that. */
  prepare(): void {
    this.#load().catch(() => {})
  }

  async request(options: Dispatcher.RequestOptions): Promise<Dispatcher.ResponseData> {
    if (this.#isClosed)
      throw new Error(
        'the request was not sent, because Aries has already closed this outgoing HTTP client',
      )
    return (await this.#load()).request(options)
  }

  /** Lets running requests finish. */
  async close(): Promise<void> {
    await (await this.#end())?.close()
  }

  async destroy(): Promise<void> {
    await (await this.#end())?.destroy()
  }

  #end(): Promise<Agent | undefined> | undefined {
    this.#isClosed = true
    return this.#agent?.catch(() => undefined)
  }

  #load(): Promise<Agent> {
    this.#agent ??= import('./undici.ts').then(
      (undici) => new undici.Agent(this.#options),
      (error: unknown) => {
        // Such as for lack of descriptors. The next request tries again.
        this.#agent = undefined
        throw error
      },
    )
    return this.#agent
  }
}
