/** Signals an application that has a process to itself, and lets it end that process: see docs/internals/applications.md. */
import { setTimeout } from 'node:timers/promises'
import type { Logger } from '../base/log.ts'
import { type Clock, sleep } from '../base/world.ts'
import type { ClassConfig } from '../config/schema.ts'
import type { Host } from './host.ts'

/** Requests that fronts have sent before they heard of the end are passed on first: the application may exit at once. */
const SETTLE_MS = 100
/** Time for the `close` handlers of an application that ignores the signal. A process manager would give it none. */
const UNHANDLED_MS = 2_000
const REST_MS = 50

interface ApplicationProcessDeps {
  readonly host: Host
  readonly clock: Clock
  readonly log: Logger
  /** Closes what keeps the event loop of an idle host alive, except its calls to workers. */
  readonly release: () => Promise<void>
  readonly exit: (code?: number | string | null) => never
}

export class ApplicationProcess {
  readonly #deps: ApplicationProcessDeps
  #isSignalled = false
  #stopping: Promise<void> | undefined
  /** The application has removed its handler and raised the signal again, as Nest does, to end in the default way. */
  readonly #raisedAgain = Promise.withResolvers<void>()

  constructor(deps: ApplicationProcessDeps) {
    this.#deps = deps
    deps.host.applications.onFailed = () => deps.exit(process.exitCode || 1)
  }

  /** The host's own listener, which keeps the signal from ending the process. */
  readonly onSignal = (): void => {
    if (this.#isSignalled && !hasHandler()) this.#raisedAgain.resolve()
  }

  /** The application has called `process.exit`. */
  exit(code: number | string | null | undefined): never {
    const { host, exit } = this.#deps
    const error = new Error(`it called process.exit(${code ?? ''})`)
    if (!host.applications.failLoad(error)) return exit(code ?? process.exitCode)
    process.exitCode = code ?? process.exitCode
    throw error
  }

  /** Stops the host. The process ends when the application exits, has nothing more to do, or is out of time. */
  stop(config: ClassConfig): Promise<void> {
    // A node that stops asks its retired processes again, and a second signal makes many applications exit at once.
    this.#stopping ??= this.#stop(config)
    return this.#stopping
  }

  async #stop({ lifecycle, stopTimeoutMs }: ClassConfig): Promise<void> {
    const { host, clock, release, exit } = this.#deps
    let isHandled = false
    await host.finish(false, async () => {
      await setTimeout(SETTLE_MS)
      const { hasClosed } = host.applications
      isHandled = hasClosed || hasHandler()
      process.once('exit', () => host.cutResponses('their application has exited'))
      if (lifecycle === 'stop-first') this.#limitStop(stopTimeoutMs)
      if (!hasClosed) this.#signal()
    })
    if (isHandled) clock.after(stopTimeoutMs, () => this.#giveUp(stopTimeoutMs))
    const isDone = isHandled ? this.#raisedAgain.promise : sleep(clock, UNHANDLED_MS)
    void isDone.then(() => exit(0))
    // Node ends the process as it would end the application alone. The timers of a call do not keep it alive.
    process.on('beforeExit', () => void (host.hasCalls && setTimeout(REST_MS)))
    await release()
    for (;;) {
      host.closeIdleConnections()
      await sleep(clock, REST_MS)
    }
  }

  /** Requests wait for this process. An application may save only when `server.close` has seen its responses end. */
  #limitStop(stopTimeoutMs: number): void {
    const { host, clock } = this.#deps
    const why = 'their application has had half of its stopTimeoutMs, and its next copy waits'
    clock.after(stopTimeoutMs / 2, () => host.cutResponses(why))
    clock.after(stopTimeoutMs, () => this.#giveUp(stopTimeoutMs))
  }

  /**
   * Libraries such as signal-exit act only if theirs is the only listener, and then raise the signal again. Without the
   * host's listener, that would end the process before its responses.
   */
  #signal(): void {
    const kill = process.kill
    process.off('SIGTERM', this.onSignal)
    process.kill = (pid, signal = 'SIGTERM') => {
      if (pid !== process.pid || signal !== 'SIGTERM') return kill(pid, signal)
      this.#raisedAgain.resolve()
      return true
    }
    try {
      process.emit('SIGTERM', 'SIGTERM')
    } catch (error) {
      this.#deps.log.error({ err: error }, 'the SIGTERM handler of an application threw an error')
    }
    process.kill = kill
    process.prependListener('SIGTERM', this.onSignal)
    this.#isSignalled = true
  }

  #giveUp(stopTimeoutMs: number): void {
    this.#deps.log.warn(
      { stopTimeoutMs },
      'an application has not exited in time after SIGTERM, so its process is ended; call `process.exit` when it has saved everything, or raise `stopTimeoutMs` of its class',
    )
    this.#deps.exit(0)
  }
}

/** The first listener is that of the host. */
function hasHandler(): boolean {
  return process.listenerCount('SIGTERM') > 1
}
