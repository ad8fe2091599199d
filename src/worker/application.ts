/** The application of a class of `workerFromNode`: what the class and its host know of each other. */
import type { Server as HttpServer, RequestListener } from 'node:http'
import { Server } from '../base/node-http.ts'
import { serverFor } from './from-node.ts'

/** Static member of such a class. Registered, because the class may stem from another copy of Aries. */
export const APPLICATION: unique symbol = Symbol.for('aries.application')

/** Method of its instances: the worker has left the process. Resolves when the application knows that its WebSockets are closed. */
export const CLOSE_WEB_SOCKETS: unique symbol = Symbol.for('aries.closeWebSockets')

type NodeApp = HttpServer | RequestListener

export type ApplicationSource = NodeApp | (() => NodeApp | Promise<NodeApp>)

/** How the loader function of a class has ended. */
export interface ApplicationLoad {
  readonly class: string
  /** Undefined: the application has loaded. */
  readonly error?: string | undefined
}

/** The part of a host that runs applications as a process manager would. */
export interface ApplicationManager {
  /** An application that is bundled with Aries 0.9.0 asks this before it loads. */
  isManaged(): true
  /** Calls `load` when the application may load. */
  load<T>(load: () => Promise<T>): Promise<T>
  /** A load has ended. `failure` is undefined after a success. */
  onLoadEnded(failure: { readonly error: unknown } | undefined): void
}

export class Application {
  /** Undefined: it has not loaded yet. */
  server: HttpServer | undefined
  /** Undefined: no host runs the class, as in a test. */
  manager: ApplicationManager | undefined
  /** The module of the class has loaded it, so it runs in each process that knows the class. */
  readonly isLoadedEarly: boolean
  readonly #source: ApplicationSource
  #loading: Promise<void> | undefined

  constructor(source: ApplicationSource) {
    this.#source = source
    this.isLoadedEarly = typeof source !== 'function' || source.length > 0
    if (this.isLoadedEarly) this.server = serverOf(source as NodeApp)
  }

  /** The source text of its loader function, if it has one. */
  get loaderText(): string | undefined {
    return this.isLoadedEarly ? undefined : String(this.#source as () => unknown)
  }

  /** A load that has failed is tried again by the next call, unless the manager ends the process for it. */
  async load(): Promise<void> {
    if (this.isLoadedEarly) return
    const load = async (): Promise<void> => {
      this.server = serverOf(await (this.#source as () => NodeApp | Promise<NodeApp>)())
    }
    this.#loading ??= (this.manager?.load(load) ?? load()).then(
      () => this.manager?.onLoadEnded(undefined),
      (error: unknown) => {
        this.#loading = undefined
        this.manager?.onLoadEnded({ error })
        throw error
      },
    )
    await this.#loading
  }
}

/** Undefined: the class is not of `workerFromNode`. */
export function applicationOf(workerClass: object | undefined): Application | undefined {
  return (workerClass as { readonly [APPLICATION]?: Application } | undefined)?.[APPLICATION]
}

function serverOf(app: NodeApp): HttpServer {
  if (app instanceof Server) return app
  if (typeof app === 'function') return serverFor(app)
  throw new TypeError(
    'workerFromNode needs a server of node:http, its handler, or a function that loads one of them',
  )
}
