/** One member of `aries dev`, or its demo upstreams: started, logged, and restarted after a crash. */
import { Backoff } from '../../base/backoff.ts'
import type { MemberMessage } from '../members/member.ts'
import { LogTail } from './log-tail.ts'
import { type End, RESTART_CODE, type Run } from './process-run.ts'

interface ChildInit {
  readonly id: string
  readonly logFile: string
  readonly run: () => Run
}

export interface ChildHandlers {
  tell(child: DevChild, line: string, isPrinted: boolean): void
  /** The child ended unexpectedly. `restartMs`: delay until its restart. Undefined: it is not restarted. */
  ended(child: DevChild, how: string, restartMs: number | undefined): void
  restarted(child: DevChild): void
  mayRestart(child: DevChild): boolean
}

export class DevChild {
  readonly id: string
  readonly logFile: string
  readonly #init: ChildInit
  readonly #handlers: ChildHandlers
  readonly #tail: LogTail
  #run: Run | undefined
  #exitCode: number | null | undefined
  #startedMs = 0
  readonly #backoff = new Backoff({ firstMs: 1_000, maxMs: 15_000, stableMs: 30_000 })
  #timer: NodeJS.Timeout | undefined
  #stopping = false

  constructor(handlers: ChildHandlers, init: ChildInit) {
    this.id = init.id
    this.logFile = init.logFile
    this.#init = init
    this.#handlers = handlers
    this.#tail = new LogTail(init.logFile, (line, isPrinted) =>
      handlers.tell(this, line, isPrinted),
    )
  }

  get pid(): number | undefined {
    return this.#run?.pid
  }

  get running(): boolean {
    return this.#run !== undefined
  }

  /** Exit code of the last run. Undefined: no run has ended. Null: it was ended by a signal. */
  get exitCode(): number | null | undefined {
    return this.#exitCode
  }

  start(): void {
    this.#tail.start()
    this.#begin()
  }

  send(message: MemberMessage): boolean {
    return this.#run?.send(message) ?? false
  }

  /** Shuts the child down gracefully and waits until it has ended. */
  async stop(): Promise<void> {
    this.#stopping = true
    clearTimeout(this.#timer)
    if (!this.send({ type: 'stop' })) this.#run?.terminate()
    await this.#run?.ended
    this.#tail.stop()
    this.#tail.read()
  }

  kill(): void {
    this.#stopping = true
    clearTimeout(this.#timer)
    this.#run?.kill()
  }

  #begin(): void {
    const run = this.#init.run()
    this.#run = run
    this.#startedMs = performance.now()
    void run.ended.then((end) => this.#onEnd(end))
  }

  #onEnd({ code, how }: End): void {
    this.#run = undefined
    this.#exitCode = code
    if (this.#stopping) return
    this.#tail.read()
    if (code === RESTART_CODE) {
      this.#restart()
      return
    }
    const again = code !== 0 && this.#handlers.mayRestart(this)
    const delayMs = again ? this.#backoff.delayMs(performance.now() - this.#startedMs) : undefined
    if (again) this.#timer = setTimeout(() => this.#restart(), delayMs)
    this.#handlers.ended(this, how, delayMs)
  }

  #restart(): void {
    if (this.#stopping) return
    this.#begin()
    this.#handlers.restarted(this)
  }
}
