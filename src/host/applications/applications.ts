/** Loads the applications of `workerFromNode` in the order of their `lifecycle`: see docs/internals/applications.md. */
import { setTimeout } from 'node:timers/promises'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import { type Clock, sleep } from '../../base/world.ts'
import type { ClassConfig } from '../../config/schema.ts'
import type { ResponseQuery } from '../../wire/rpc.ts'
import { type Application, applicationOf } from '../../worker/application.ts'
import { RESTART_REASON, SERVICE_RESTART } from '../../worker/application-sockets.ts'
import { describeLoadError, messageOf } from '../authors/author-errors.ts'
import type { ServedToHost } from '../control/control-loop.ts'
import type { ClassLoader } from '../worker/class-loader.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { runOutsideTurns } from '../worker/turns/turn.ts'
import { OwnApplication } from './own-application.ts'

const POLL_MS = 20
/** After a failed load, the process tells the reason to whoever waits for that load. */
const REPORT_MS = 1_000
/** Of `requestTimeoutMs`. Whoever waits for a stuck load learns its error before that time is over. */
const STUCK_SHARE = 0.9
/** An application that does not confirm the close of a WebSocket must not delay its signal for long. */
const CLOSE_MS = 1_000
/** The node of the old copy kills it shortly after `stopTimeoutMs`. If the connection outlasts that, the node is gone. */
const PREDECESSOR_MARGIN_MS = 5_000

interface ApplicationsDeps {
  readonly classes: ClassLoader
  readonly clock: Clock
  readonly log: Logger
  readonly controlLoop: Port<ServedToHost>
  readonly responses: (query: ResponseQuery) => number
  /** In a process for a single worker: that worker, while it is awake here. */
  readonly worker: () => OpenWorker | undefined
  /** Lets the worker leave as for a move, but to no other host. */
  readonly release: (worker: OpenWorker) => void
}

export class Applications {
  /** Ends the process, because Node never runs a module again that has failed. */
  onFailed: (() => void) | undefined
  /** The application has closed its server by itself, and needs no signal. */
  hasClosed = false
  readonly #deps: ApplicationsDeps
  readonly #isIsolated: boolean
  /** By class. */
  readonly #applications = new Map<string, Application>()
  /** The last options of each class: an application runs on when its route is removed. */
  readonly #configs = new Map<string, ClassConfig>()
  #ending: OpenWorker | undefined
  #ownApplication: OwnApplication | undefined
  #failure: { readonly error: unknown } | undefined
  #hasLeft = false
  #isSignalled = false
  /** Resolves when the old copy has ended, for `stop-first`. */
  #predecessor: Promise<unknown> = Promise.resolve()
  #webSockets: Promise<unknown> = Promise.resolve()
  /** The class whose worker is, was or will be in this process. */
  #ownClass: string | undefined

  constructor(deps: ApplicationsDeps, init: { readonly isIsolated: boolean }) {
    this.#deps = deps
    this.#isIsolated = init.isIsolated
    deps.classes.onLoaded = (name, loaded) => this.#manage(name, applicationOf(loaded))
    // The module may import an application.
    deps.classes.onFailed = (name, error) => {
      if (this.#isOwn(name)) void this.#fail(error)
    }
  }

  /** The options of the application that has this process to itself. Undefined: there is none. */
  get own(): ClassConfig | undefined {
    return this.#ownClass === undefined ? undefined : this.#configOf(this.#ownClass)
  }

  #manage(name: string, application: Application | undefined): void {
    if (!application) return
    const { controlLoop, log } = this.#deps
    this.#applications.set(name, application)
    application.manager = {
      isManaged: () => true,
      load: (load) => this.#load(name, load),
      onLoadEnded: (failure) =>
        controlLoop.tell('application-load', {
          class: name,
          error: failure && messageOf(failure.error),
        }),
    }
    if (this.#isOwn(name)) this.#ownClass = name
    controlLoop.tell('application', { isLoading: false })
    if (application.isLoadedEarly && name === this.#ownClass) {
      this.#adopt()
        .listen()
        .catch((error: unknown) => this.#fail(error))
      application.manager.onLoadEnded(undefined)
    }
    if (application.isLoadedEarly && this.#configOf(name).lifecycle === 'stop-first') {
      log.warn(
        { class: name },
        'this application loads with the module of its class, so `lifecycle: stop-first` cannot make it wait for its old copy; give `workerFromNode` a function that imports the application',
      )
    }
  }

  #isOwn(name: string): boolean {
    return this.#isIsolated && this.#configOf(name)?.isolation === 'process'
  }

  #configOf(name: string): ClassConfig {
    const config = this.#deps.classes.configs.get(name) ?? this.#configs.get(name)!
    this.#configs.set(name, config)
    return config
  }

  async #load<T>(name: string, load: () => Promise<T>): Promise<T> {
    await this.#predecessor
    if (name !== this.#ownClass) return load()
    if (this.#failure) throw this.#failure.error
    try {
      return await this.#adopt().load(load, STUCK_SHARE * this.#configOf(name).requestTimeoutMs)
    } catch (error) {
      void this.#fail(error)
      throw error
    }
  }

  #adopt(): OwnApplication {
    this.#ownApplication ??= new OwnApplication(
      {
        untilResponsesEnd: () => this.untilResponsesEnd(),
        onClose: () => void this.#onServerClosed(),
      },
      this.#applications.get(this.#ownClass!)!,
    )
    return this.#ownApplication
  }

  async #fail(error: unknown): Promise<void> {
    if (this.#failure) return
    const { clock, log, worker } = this.#deps
    this.#failure = { error }
    log.error({ err: error }, 'the code of a worker has failed to start, so its process ends')
    await sleep(clock, REPORT_MS)
    // A deploy takes the worker back to the old code, with the requests that wait.
    while (isHeld(worker())) await sleep(clock, POLL_MS)
    this.onFailed?.()
  }

  /** New requests go to a new process, while this one finishes its responses. */
  async #onServerClosed(): Promise<void> {
    if (this.#isSignalled) return
    const { clock, controlLoop, log, worker, release } = this.#deps
    this.hasClosed = true
    if (this.#hasLeft) return
    log.warn({ class: this.#ownClass }, 'an application has closed its server, so it restarts')
    controlLoop.tell('application-closed', {})
    // The worker must not leave within the code of its application.
    await Promise.resolve()
    while (!this.#hasLeft) {
      const open = worker()
      if (open && !isHeld(open)) {
        closeClients(open)
        release(open)
      }
      await sleep(clock, POLL_MS)
    }
  }

  /** The application exits. Returns whether it was loading: then a move or a request should learn the reason first. */
  failLoad(error: Error): boolean {
    return this.#ownApplication?.failLoad(error) === true
  }

  /** An exception or a rejection that would end `node server.js`. */
  onUnhandled(error: unknown): void {
    if (!this.#isSignalled) this.#ownApplication?.onUnhandled(error)
  }

  /** The worker is about to move here. With `start-first`, loads its application while the old copy serves. */
  async prepare(id: WorkerId): Promise<void> {
    const { clock, controlLoop } = this.#deps
    const application = this.#applications.get(id.class)
    if (!application) return
    const { lifecycle, requestTimeoutMs, file } = this.#configOf(id.class)
    if (lifecycle !== 'start-first') return
    const late = Promise.withResolvers<never>()
    const timer = clock.after(requestTimeoutMs, () =>
      late.reject(new Error(`it took over ${requestTimeoutMs} ms (requestTimeoutMs of its class)`)),
    )
    controlLoop.tell('application', { isLoading: true })
    try {
      const loading = runOutsideTurns(formatWorkerId(id), () => application.load())
      await Promise.race([loading, late.promise])
    } catch (error) {
      const why = `its application does not load: ${await describeLoadError(file, error)}`
      throw new AriesError('ARIES_E_WORKER_FAILED', why)
    } finally {
      timer.cancel()
      controlLoop.tell('application', { isLoading: false })
    }
  }

  /** The worker has moved here. With `stop-first`, its events wait until the returned function is called. */
  awaitPredecessor(worker: OpenWorker): (() => void) | undefined {
    if (!worker.stopsFirst) return undefined
    const { stopTimeoutMs } = worker.config
    const { promise, resolve } = Promise.withResolvers<void>()
    const late = sleep(this.#deps.clock, stopTimeoutMs + PREDECESSOR_MARGIN_MS)
    this.#predecessor = Promise.race([promise, late])
    // A paused worker lets no request time out.
    worker.pause(() => undefined)
    closeClients(worker)
    void this.#predecessor.then(() => {
      const isMoving = worker.onLost !== undefined
      if (!worker.dropped && !isMoving) worker.resume()
    })
    return resolve
  }

  /** The worker has left the process, or the process ends. */
  onLeft(worker: OpenWorker): void {
    if (!worker.isApplication) return
    this.#hasLeft = true
    if (worker.stopsFirst) this.#ending = worker
    const closing = Promise.race([
      worker.instance.closeWebSockets(),
      sleep(this.#deps.clock, CLOSE_MS),
    ])
    this.#webSockets = Promise.all([this.#webSockets, closing]).then(() => undefined)
  }

  /** The worker of that name, if it has left and its next copy waits for the end of this process. */
  endingWorker(name: string): OpenWorker | undefined {
    return this.#ending?.name === name ? this.#ending : undefined
  }

  /** Whether the next copy of the worker's application would have to wait for a request that arrived before `commandMs`. */
  hasRequests(worker: OpenWorker, commandMs: number): boolean {
    const { responses, clock } = this.#deps
    return worker.stopsFirst && responses({ ageMsMin: clock.nowMs() - commandMs }) > 0
  }

  /** Resolves when the application may be told to stop. `workers`: those that are still here. */
  async beforeSignal(workers: Iterable<OpenWorker>): Promise<void> {
    for (const worker of workers) {
      this.onLeft(worker)
      closeClients(worker)
    }
    // A third copy waits only for this process.
    await Promise.all([this.#webSockets, this.#predecessor])
    this.#adopt().beginEnd()
    this.#isSignalled = true
  }

  async untilResponsesEnd(): Promise<void> {
    const { clock, responses } = this.#deps
    const beganMs = clock.nowMs()
    while (responses({ ageMsMin: clock.nowMs() - beganMs }) > 0) await setTimeout(POLL_MS)
    // A link sends its last bytes in a later round of the event loop.
    await setTimeout(POLL_MS)
  }
}

/** Whether the worker moves, or waits for a move. */
function isHeld(worker: OpenWorker | undefined): boolean {
  return worker !== undefined && (worker.isPaused || worker.onLost !== undefined)
}

function closeClients({ sessions }: OpenWorker): void {
  for (const session of sessions.values()) sessions.close(session, SERVICE_RESTART, RESTART_REASON)
}
