import { Backoff, type BackoffTimes } from '../../base/backoff.ts'
import type { MemberCredentials } from '../../base/keys.ts'
import { sleep, type TimerHandle } from '../../base/world.ts'
import type { ChildMethods, ChildSetup } from '../../host/control/child-ipc.ts'
import { lowStartMs } from '../../programs/low-start.ts'
import type { ProcessInfo } from '../../wire/rpc.ts'
import { ActivationListener } from './activation-listener.ts'
import { type Child, READY_TIMEOUT_MS, type ServerProcess } from './child.ts'
import { FIRST_GENERATION, type StartDeps } from './code-images.ts'

export const RESTART_TIMES: BackoffTimes = { firstMs: 50, maxMs: 5_000, stableMs: 10_000 }
/** How long a port is open after the announcement that it is not, so that no request meets a closed one. */
const LINGER_MS = 2_000
/** How much later a spare is started: that takes a core for a second, which workers need at first. */
const SPARE_DELAY_MS = 1_000
const LOAD_CHECK_MS = 100

interface RetireTerms {
  readonly graceMs?: number
  readonly empty?: () => Promise<void>
  readonly lingerMs?: number
}

interface ProcessKind {
  readonly role: 'host' | 'pool'
  /** What its processes listen for, in the error about a port that is not available. */
  readonly purpose: string
  /** No process runs before one is needed. The node listens in its place, and connections wait there. */
  readonly startsOnDemand: boolean
  readonly place: () => Pick<ChildSetup, 'bind' | 'ports'>
  /** The ports have changed and must be announced. */
  readonly onPortsChanged: () => void
}

/**
 * Starts, replaces and restarts the processes of one kind: `Hosts` or `Pools`. The *current* process gets new work. When
 * it dies, another one with the same or older code takes its place at once, or a *spare*, which has had no work; without
 * either, a new one starts after a delay. A deploy starts a process of the next generation, promotes it, and retires the
 * older ones.
 */
export abstract class Supervisor<Methods extends ChildMethods, P extends ServerProcess<Methods>> {
  protected readonly deps: StartDeps
  readonly #kind: ProcessKind
  readonly #all = new Set<P>()
  /** Undefined while there is none. */
  current: P | undefined
  protected spare: P | undefined
  /** The generation of the code that the node runs. A successful deploy raises it. */
  generation = FIRST_GENERATION
  protected isStopping = false
  /** No process is started before `wake`. */
  #isResting: boolean
  #isStarting = false
  #nextStart: TimerHandle | undefined
  readonly #backoff = new Backoff(RESTART_TIMES)
  #restarts = 0
  readonly #firstReady = Promise.withResolvers<void>()
  readonly #listener: ActivationListener | undefined

  constructor(deps: StartDeps, kind: ProcessKind) {
    this.deps = deps
    this.#kind = kind
    this.#isResting = kind.startsOnDemand
    if (kind.startsOnDemand) this.#listener = new ActivationListener(() => this.wake())
  }

  /** A process that is not started yet. Its end must be reported to `exited`. */
  protected abstract create(generation: number): P

  /** Has a process that is about to become current or spare load its modules, and ignores their errors. It waits for a returned promise. */
  protected abstract preload(process: P): Promise<void> | undefined

  /** Waits for `loading`, but not longer than `limitMs`: a module may hang. The limit falls when the other nodes fail. */
  protected untilLoaded(loading: Promise<void>, limitMs: () => number): Promise<void> | undefined {
    if (limitMs() === 0) return undefined
    const { clock } = this.deps.world
    const startMs = clock.nowMs()
    return new Promise((resolve) => {
      const check = (): void => {
        if (clock.nowMs() - startMs >= limitMs()) resolve()
        else timer = clock.after(LOAD_CHECK_MS, check)
      }
      let timer = clock.after(LOAD_CHECK_MS, check)
      void loading.then(() => resolve(timer.cancel()))
    })
  }

  /** The process has become the current one. Nobody else knows that yet. */
  protected abstract onCurrent(process: P, before: P | undefined): void

  protected onSpare(_process: P): void {}

  protected get keepsSpare(): boolean {
    return false
  }

  /** The processes that could be the current one, apart from the spare. */
  protected get shared(): readonly P[] {
    return this.all
  }

  /** Every process, in order of its start. */
  get all(): readonly P[] {
    return [...this.#all]
  }

  /** Where connections wait for a process that starts on demand. 0: nowhere. */
  protected get waitingPort(): number {
    return this.#listener?.port ?? 0
  }

  get infos(): ProcessInfo[] {
    return this.all.map((process) => this.infoOf(process))
  }

  protected infoOf(process: P): ProcessInfo {
    const { pid, port, generation } = process
    const role = process === this.spare ? 'spare' : this.#kind.role
    return { role, pid, port, generation, restarts: process === this.current ? this.#restarts : 0 }
  }

  readonly tellAll: Child<Methods>['tell'] = (name, ...args) => {
    for (const process of this.#all) process.tell(name, ...args)
  }

  /** Resolves when every process uses these tokens. */
  async setTokens(tokens: MemberCredentials): Promise<void> {
    await Promise.all(this.all.map((process) => process.setTokens(tokens)))
  }

  /** Resolves when a process is current, or when connections can wait for one. Rejects when none starts. */
  async start(): Promise<void> {
    if (this.#listener === undefined) return this.startFirst()
    const { bind, ports } = this.#kind.place()
    await this.#listener.open({ host: bind, ports }, this.#kind.purpose)
    this.#kind.onPortsChanged()
  }

  /** `keepsSessions`: keeps the sessions of workers for the next host that opens them. */
  async stop(graceMs: number, keepsSessions = false): Promise<void> {
    this.isStopping = true
    this.#nextStart?.cancel()
    this.#listener?.close()
    await this.stopThese(this.all, graceMs, keepsSessions)
  }

  protected async stopThese(
    some: readonly P[],
    graceMs: number,
    keepsSessions: boolean,
  ): Promise<void> {
    const stop = (process: P): Promise<void> =>
      process.stop(keepsSessions ? this.graceOf(process, graceMs) : graceMs, keepsSessions)
    await Promise.all(some.map(stop))
  }

  /** How long the process may take to end if its responses get `graceMs`. */
  graceOf(_process: P, graceMs: number): number {
    return graceMs
  }

  /** New work goes to that process from now on, unless it has ended meanwhile. */
  promote(process: P): void {
    if (!process.isUsable) return
    process.lowStart?.end()
    const before = this.current
    this.current = process
    this.#isResting = false
    this.onCurrent(process, before)
    this.#kind.onPortsChanged()
    this.wake()
    this.#firstReady.resolve()
  }

  /** The deploy is done: later processes are of that generation. */
  settle(generation: number): void {
    this.generation = generation
    if (this.spare) this.discard(this.spare)
    this.spare = undefined
    this.startMissing()
  }

  /** Ends a process without work at once. */
  discard(process: P): void {
    process.retiring = true
    process.kill()
  }

  /**
   * Ends a process when nobody sends to it any more. `empty` moves away the workers that arrived late. Without `graceMs`
   * or `outdate`, the process completes its responses however long they take: only what an operator has asked for may cut them.
   */
  async retire(
    process: P,
    { graceMs, empty, lingerMs = LINGER_MS }: RetireTerms = {},
  ): Promise<void> {
    process.retiring = true
    const { clock } = this.deps.world
    process.retiredMs ??= clock.nowMs()
    this.#kind.onPortsChanged()
    await sleep(clock, lingerMs)
    await empty?.()
    process.finishesSinceMs ??= clock.nowMs()
    if (!this.isStopping) await process.stop(graceMs)
  }

  /** Retires a process whose code a deploy has replaced or withdrawn. That code must not run for as long as a client likes. */
  outdate(process: P, terms?: RetireTerms): void {
    process.outdatedMs ??= this.deps.world.clock.nowMs()
    if (!process.retiring) void this.retire(process, terms)
  }

  /** Starts the process and supervises it from now on. Resolves when it listens. */
  protected launch(process: P, lowMs = 0): Promise<void> {
    this.#all.add(process)
    return process.start(lowMs)
  }

  /** Resolves when the first process is current, and rejects when none is in time. */
  protected async startFirst(): Promise<void> {
    const words = `no ${this.#kind.role} process was ready after ${READY_TIMEOUT_MS} ms`
    const { promise, reject } = this.#firstReady
    const late = this.deps.world.clock.after(READY_TIMEOUT_MS, () => {
      // One that only waits for its modules has started.
      if (!this.current) this.#promoteAnother()
      if (!this.current) reject(new Error(words))
    })
    this.wake()
    await promise
    late.cancel()
  }

  /** Starts a process with new code, for `promote`. Rejects, and ends the process, if `load` rejects. */
  protected async startNext(
    generation: number,
    lowMs: number,
    load: (process: P) => Promise<void>,
  ): Promise<P> {
    if (this.isStopping) throw new Error('the node is stopping')
    const process = this.create(generation)
    try {
      await this.launch(process, lowMs)
      await load(process)
    } catch (error) {
      this.discard(process)
      throw error
    }
    process.lowStart?.end()
    // Workers may move to it before it is the current one.
    this.#kind.onPortsChanged()
    return process
  }

  /** Passes the waiting connections to the current process, or starts one. */
  protected wake(): void {
    this.#isResting = false
    if (!this.current) this.startMissing()
    else for (const socket of this.#listener?.take() ?? []) this.current.accept(socket)
  }

  /** Retires the current process. The next one starts on demand. */
  protected rest(process: P): void {
    this.current = undefined
    this.#isResting = true
    this.cancelDelay()
    void this.retire(process)
  }

  /** The next start does not wait for the delay that is running. */
  protected cancelDelay(): void {
    this.#nextStart?.cancel()
    this.#nextStart = undefined
  }

  /** Replaces the current process if it is retiring. */
  protected replaceRetiring(): void {
    if (this.current?.retiring) this.current = undefined
    if (!this.current) this.#promoteAnother()
    if (this.current) this.#startMissingIn(SPARE_DELAY_MS)
    else this.startMissing()
  }

  /** A spare is kept from now on. */
  protected startSpareSoon(): void {
    if (!this.#nextStart) this.#startMissingIn(SPARE_DELAY_MS)
  }

  /** Starts the current process and the spare, if one of them is missing. */
  protected startMissing(): void {
    if (this.isStopping || this.#isResting) return
    if (!this.current) this.#promoteAnother()
    // Clients wait for a spare that is still starting.
    if (!this.current) for (const other of this.#all) other.lowStart?.end()
    const isComplete = this.current && (this.spare || !this.keepsSpare)
    if (!isComplete && !this.#isStarting && !this.#nextStart) void this.#startAnother()
  }

  /** `crash`: how it ended, and more for the log. Undefined: its end does not count as a restart of this kind. */
  protected exited(process: P, crash?: { how: string; ranMs: number; fields?: object }): void {
    this.#all.delete(process)
    if (this.current === process) this.current = undefined
    if (this.spare === process) this.spare = undefined
    if (!this.current && !this.isStopping) this.#promoteAnother()
    if (crash && !this.isStopping && !process.retiring) {
      const { role } = this.#kind
      const backoffMs = this.#backoff.delayMs(crash.ranMs)
      const delayMs = this.current ? Math.max(backoffMs, SPARE_DELAY_MS) : backoffMs
      this.#restarts++
      this.deps.log.error({ child: role, ...crash.fields, delayMs }, `${role} process ${crash.how}`)
      this.#startMissingIn(delayMs)
    }
    // Also needed after a process that was meant to end, because it may have been the current one.
    this.startMissing()
    this.#kind.onPortsChanged()
  }

  /** Chooses the process with the newest code that the node has accepted, and without one the spare. */
  #promoteAnother(): void {
    const [other] = this.shared
      .filter(({ isUsable, generation }) => isUsable && generation <= this.generation)
      .sort((a, b) => b.generation - a.generation)
    const process = other ?? this.spare
    if (!process?.isUsable) return
    if (process === this.spare) this.spare = undefined
    this.promote(process)
  }

  async #startAnother(): Promise<void> {
    this.#isStarting = true
    const process = this.create(this.generation)
    try {
      // Nobody waits for a spare.
      await this.launch(process, this.current ? lowStartMs() : 0)
      const loading = this.preload(process)
      if (loading) await loading
      this.#assign(process)
    } catch (error) {
      const isMeant = this.isStopping || process.retiring
      if (!isMeant) this.deps.log.error({ err: error }, `${this.#kind.role} process did not start`)
    } finally {
      this.#isStarting = false
    }
    // The other processes of the machine often start at the same time and need the CPU first.
    if (this.current === process) this.#startMissingIn(SPARE_DELAY_MS)
    else this.startMissing()
  }

  /** Makes a process that has just started current or spare, unless it has ended, serves already, or has outdated code. */
  #assign(process: P): void {
    if (!process.isUsable || process === this.current) return
    if (!this.current) this.promote(process)
    else if (this.keepsSpare && !this.spare && process.generation === this.generation) {
      this.spare = process
      this.onSpare(process)
    } else this.discard(process)
  }

  #startMissingIn(delayMs: number): void {
    this.#nextStart?.cancel()
    this.#nextStart = this.deps.world.clock.after(delayMs, () => {
      this.#nextStart = undefined
      this.startMissing()
    })
  }
}
