/** An application that has its process to itself. A failed load and a closed server end that process. */
import { tracingChannel } from 'node:diagnostics_channel'
import { once } from 'node:events'
import type { ListenOptions, Server as NetServer } from 'node:net'
import { setImmediate, setTimeout } from 'node:timers/promises'
import type { Application } from '../../worker/application.ts'
import { endChildrenWithProcess } from './child-processes.ts'
import { ListeningServer } from './listening-server.ts'

/** How long a load waits for a `listen` that looks up its host. Node does not report a failed lookup. */
const LISTEN_MS_MAX = 2_000
const POLL_MS = 5
const LISTEN_AGAIN_MS = 100

interface OwnApplicationDeps {
  readonly untilResponsesEnd: () => Promise<void>
  /** The application has closed its server. */
  readonly onClose: () => void
}

interface Listen {
  readonly server: NetServer
  readonly options: ListenOptions
}

interface Load {
  readonly reject: (error: unknown) => void
  /** Takes an error that may be the reason why the load does not end. */
  readonly suspect: (error: unknown) => void
}

export class OwnApplication {
  readonly #deps: OwnApplicationDeps
  readonly #application: Application
  /** The servers whose `listen` has no result yet. */
  readonly #binding = new Map<NetServer, Listen>()
  readonly #failedListens = new WeakMap<object, Listen>()
  #loading: Load | undefined
  #server: ListeningServer | undefined
  #isEnding = false

  constructor(deps: OwnApplicationDeps, application: Application) {
    this.#deps = deps
    this.#application = application
    endChildrenWithProcess()
    const listens = tracingChannel<Listen>('net.server.listen')
    listens.asyncStart.subscribe((message) => {
      const listen = message as Listen
      this.#binding.set(listen.server, listen)
    })
    listens.asyncEnd.subscribe((message) => this.#binding.delete((message as Listen).server))
    listens.error.subscribe((message) => {
      const { server, error } = message as Listen & { readonly error: NodeJS.ErrnoException }
      const listen = this.#binding.get(server)
      this.#binding.delete(server)
      if (listen && error.code === 'EADDRINUSE') this.#failedListens.set(error, listen)
    })
  }

  /** An unhandled error fails only a load that also outlasts `stuckMs`, because many such errors are harmless. */
  async load<T>(load: () => Promise<T>, stuckMs: number): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>()
    const suspected = Promise.withResolvers<unknown>()
    void Promise.all([suspected.promise, setTimeout(stuckMs, undefined, { ref: false })]).then(
      ([error]) => reject(error),
    )
    const loadAndListen = async (): Promise<T> => {
      const result = await load()
      const isBinding = (): boolean => this.#binding.has(this.#application.server!)
      for (let ms = 0; isBinding() && ms < LISTEN_MS_MAX; ms += POLL_MS) await setTimeout(POLL_MS)
      // The error of a failed `listen` follows in a later tick.
      await setImmediate()
      await this.listen()
      return result
    }
    this.#loading = { reject, suspect: suspected.resolve }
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
    this.#isEnding = true
    this.#server?.beginEnd()
  }

  /** Returns false if no load is under way. */
  failLoad(error: unknown): boolean {
    this.#loading?.reject(error)
    return this.#loading !== undefined
  }

  /** Nothing of the application handles this exception or rejection. */
  onUnhandled(error: unknown): void {
    const listen = this.#failedListens.get(error as Error)
    this.#loading?.suspect(listen ? withAdvice(error as Error) : error)
    if (listen) void this.#listenWhenFree(listen)
  }

  /** The old copy may still have a further port. The server of the application gets its requests without a port. */
  async #listenWhenFree({ server, options }: Listen): Promise<void> {
    let isClosed = false
    server.once('close', () => {
      isClosed = true
    })
    for (;;) {
      await setTimeout(LISTEN_AGAIN_MS, undefined, { ref: false })
      if (isClosed || this.#isEnding || server.listening || server === this.#application.server)
        return
      await once(server.listen(options), 'listening').catch(() => undefined)
    }
  }
}

function withAdvice(error: Error): Error {
  const advice = 'if its old copy has that port, set `lifecycle: stop-first` for its class'
  return new Error(`${error.message}; ${advice}`, { cause: error })
}
