/** An application that has its process to itself. A failed load and a closed server end that process. */
import { tracingChannel } from 'node:diagnostics_channel'
import type { Server as NetServer } from 'node:net'
import { setImmediate, setTimeout } from 'node:timers/promises'
import type { Application } from '../../worker/application.ts'
import { endChildrenWithProcess } from './child-processes.ts'
import { ListeningServer } from './listening-server.ts'

/** How long a load waits for a `listen` that looks up its host. Node does not report a failed lookup. */
const LISTEN_MS_MAX = 2_000
const POLL_MS = 5

interface OwnApplicationDeps {
  readonly untilResponsesEnd: () => Promise<void>
  /** The application has closed its server. */
  readonly onClose: () => void
  /** It cannot listen on a further port after its load. */
  readonly onFailed: (error: unknown) => void
}

export class OwnApplication {
  readonly #deps: OwnApplicationDeps
  readonly #application: Application
  /** The servers whose `listen` has no result yet. */
  readonly #binding = new Set<NetServer>()
  readonly #serverOfError = new WeakMap<object, NetServer>()
  /** Set during the load. `listenErrors` are judged when the server of the application is known. */
  #loading:
    | { readonly reject: (error: unknown) => void; readonly listenErrors: Error[] }
    | undefined
  #server: ListeningServer | undefined

  constructor(deps: OwnApplicationDeps, application: Application) {
    this.#deps = deps
    this.#application = application
    endChildrenWithProcess()
    type Listen = { readonly server: NetServer; readonly error?: unknown }
    const listens = tracingChannel<unknown, Listen>('net.server.listen')
    listens.asyncStart.subscribe((message) => this.#binding.add((message as Listen).server))
    listens.asyncEnd.subscribe((message) => this.#binding.delete((message as Listen).server))
    listens.error.subscribe((message) => {
      const { server, error } = message as Listen
      this.#binding.delete(server)
      this.#serverOfError.set(error as Error, server)
    })
  }

  /** Rejects if `node server.js` would have ended meanwhile. */
  async load<T>(load: () => Promise<T>): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>()
    const listenErrors: Error[] = []
    const loadAndListen = async (): Promise<T> => {
      const result = await load()
      for (let ms = 0; this.#binding.size > 0 && ms < LISTEN_MS_MAX; ms += POLL_MS)
        await setTimeout(POLL_MS)
      await setImmediate()
      const error = listenErrors.find((each) => this.#isOfFurtherPort(each))
      if (error) throw withAdvice(error)
      await this.listen()
      return result
    }
    this.#loading = { reject, listenErrors }
    try {
      return await Promise.race([promise, loadAndListen()])
    } finally {
      this.#loading = undefined
    }
  }

  /** Does nothing before the application has loaded, and when it listens already. */
  async listen(): Promise<void> {
    const { server } = this.#application
    if (!server || this.#server) return
    this.#server = new ListeningServer(this.#deps, server)
    await this.#server.start()
  }

  /** See `ListeningServer.beginEnd`. */
  beginEnd(): void {
    this.#server?.beginEnd()
  }

  /** Returns false if no load is under way. */
  failLoad(error: unknown): boolean {
    this.#loading?.reject(error)
    return this.#loading !== undefined
  }

  /** Nothing of the application handles this exception or rejection. */
  onUnhandled(error: unknown): void {
    if (!this.#serverOfError.has(error as Error)) this.failLoad(error)
    else if (this.#loading) this.#loading.listenErrors.push(error as Error)
    else if (this.#isOfFurtherPort(error as Error)) this.#deps.onFailed(withAdvice(error as Error))
  }

  /** The server of the application gets its requests without the port that it has asked for. */
  #isOfFurtherPort(error: Error): boolean {
    return this.#serverOfError.get(error) !== this.#application.server
  }
}

function withAdvice(error: NodeJS.ErrnoException): Error {
  if (error.code !== 'EADDRINUSE') return error
  const advice = 'if its old copy has that port, set `lifecycle: stop-first` for its class'
  return new Error(`${error.message}; ${advice}`, { cause: error })
}
