import { type StepAside, workWithWaits } from '../../base/concurrency.ts'
import { AriesError, ERRORS, type ErrorCode, toAriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { sleep, type World } from '../../base/world.ts'
import type { Mover } from '../placement/mover.ts'
import { PACED_MS_MAX, Pacer, type Pacing } from '../placement/pacer.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenEntry, OpenWorkers } from '../processes/open-workers.ts'
import type { MoveWait, MoveWaits } from '../running-work/move-waits.ts'
import type { Canary } from './canaries.ts'

/** How often a failed move is tried before the worker stays. */
const TRIES_MAX = 5
const RETRY_MS = 100
/** Moves at a time when bad code is undone. Each may have to wait for a hung turn. */
const URGENT_CONCURRENCY = 64
/** On the way back, so many of those moves may wait for a long turn. The other workers must not wait with them. */
const WAITING_MAX = 56
/** As often as hosts report their long turns. */
const RECOUNT_MS = 500
/** Failures of `start` that the new code may have caused. */
const CODE_FAULTS = new Set(['ARIES_E_WORKER_FAILED', 'ARIES_E_TIMEOUT', 'ARIES_E_NO_TARGET'])

/** Failures that a retry cannot fix, because the code or the state causes them. */
const FINAL_FAULTS: ReadonlySet<ErrorCode> = new Set([
  'ARIES_E_CLASS_OLDER',
  'ARIES_E_MIGRATE_FAILED',
])

export interface DeployMovesDeps {
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly mover: Mover
  readonly waits: Pick<MoveWaits, 'begin'>
  readonly pacing?: Pacing
  readonly world: World
}

interface DeployMovesInit {
  readonly concurrency: () => number
  /** Whether `Hurry` ends the process if its workers do not leave it. */
  readonly isHurried: (host: HostProcess) => boolean
  /** Whether moves may wait for running work. */
  readonly mayWait: () => boolean
  readonly isPaced: () => boolean
  /** Whether the operator has given up the running turns. */
  readonly isForced: () => boolean
  /** Whether other workers may get the new code before each class has started with it. A migration has no way back. */
  readonly mayDeferTests: () => boolean
}

/** The test of one class. */
interface ClassTest {
  readonly stop: Stop
  /** Collects the workers that were moved. */
  readonly tried: OpenEntry[]
  readonly wait: MoveWait | undefined
  readonly stepAside?: StepAside
  /** The deploy has gone on without the result. */
  readonly isDeferred?: boolean
}

/** Whether the new code does not fit the stored states. */
export function isOfStates(code: ErrorCode | undefined): boolean {
  return code !== undefined && FINAL_FAULTS.has(code)
}

/** Holds the reason why a deploy must stop. */
export class Stop {
  why: string | undefined
  #code: ErrorCode | undefined

  /** Only the first reason is kept. */
  because(why: string, code?: ErrorCode): void {
    this.#code ??= code
    this.why ??= why
  }

  throwIfStopped(): void {
    if (this.why !== undefined)
      throw new AriesError(this.#code ?? 'ARIES_E_WORKER_FAILED', this.why)
  }
}

interface MovesTerms {
  readonly stop?: Stop
  readonly endsAtFailure?: boolean
  readonly isUrgent?: boolean
  readonly wait?: MoveWait | undefined
}

/** Moves the workers of a node into a process with newer code. */
export class DeployMoves {
  /** The moves to newer code, less the moves back. */
  count = 0
  readonly #deps: DeployMovesDeps
  readonly #init: DeployMovesInit
  /** The workers that are being moved. */
  readonly #moving = new Set<OpenEntry>()
  /** By class: the tests that wait for a worker without a response. Each resolves with the reason if the deploy has to stop. */
  readonly #deferred = new Map<string, Promise<string | undefined>>()
  /** The wait of the present stage, and what the earlier stages have waited. */
  #wait: MoveWait | undefined
  #spentMs = 0

  constructor(deps: DeployMovesDeps, init: DeployMovesInit) {
    this.#deps = deps
    this.#init = init
  }

  /** Like `beginWait`, for the next stage of the deploy. All stages share one `finishTimeoutMs`. */
  beginStage(stop: Stop): MoveWait {
    this.#spentMs += this.#wait?.waitedMs ?? 0
    this.#wait = this.beginWait(stop)
    return this.#wait
  }

  /** The responses that run now keep their workers in place, unless the deploy stops. */
  beginWait(stop: Stop): MoveWait {
    const isWanted = (): boolean => this.#init.mayWait() && stop.why === undefined
    return this.#deps.waits.begin(isWanted, { spentMs: this.#spentMs })
  }

  /** Workers in processes of an older generation. */
  old(generation: number): OpenEntry[] {
    const olderWorkers = (entry: OpenEntry): boolean => entry.host.generation < generation
    return Array.from(this.#deps.open.all()).filter(olderWorkers)
  }

  /**
   * Moves one worker of each class first. One that does not start goes back, and a second one tries. If that
   * fails too, the deploy stops and all go back.
   *
   * A class whose workers all send responses is tested later, because the other workers would wait for it: see `afterTests`.
   */
  async canaries(
    classes: Canary[][],
    host: HostProcess,
    { stop, wait }: Pick<ClassTest, 'stop' | 'wait'>,
  ): Promise<void> {
    const tried: OpenEntry[] = []
    const tryAll = async (some: Canary[][]): Promise<void> => {
      const busy: Canary[][] = []
      // A test reports no stall, so its window never grows.
      const isWanted = (): boolean => stop.why === undefined && this.#deps.pacing!.isBusy()
      const pacer = this.#pacer(some, isWanted)
      await workWithWaits(
        this.#init.concurrency,
        () => (stop.why === undefined ? some.pop() : undefined),
        async (workers, stepAside) => {
          const sendsAll = workers.length > 0 && workers.every(hasResponse)
          if (wait && sendsAll && !(await wait.firstFree(workers.map(({ id }) => id))))
            busy.push(workers)
          else
            await pacer.run(() => this.#tryClass(workers, host, { stop, tried, wait, stepAside }))
        },
      )
      if (!wait || busy.length === 0) return
      if (this.#init.mayDeferTests())
        for (const workers of busy) this.#defer(workers, host, stop, wait)
      else
        await Promise.all(busy.map((each) => this.#tryFirstFree(each, host, { stop, tried, wait })))
    }
    // An application restarts when it moves, and again when it returns. So all other code has to start or load first.
    const names = await host.call('applications').catch((): string[] => [])
    const isApplication = ([first]: Canary[]): boolean => names.includes(first?.id.class ?? '')
    const applications = classes.filter(isApplication)
    await tryAll(classes.filter((workers) => !isApplication(workers)))
    await Promise.all(applications.map(([first]) => this.#loadApplication(first!, host, stop)))
    await tryAll(applications)
    return this.#settle(tried, stop)
  }

  /** Whether the other workers would wait for a response if they waited for this worker. */
  holdsOthersUp(worker: OpenEntry): boolean {
    return (
      this.#deferred.has(worker.id.class) || (this.#init.mayDeferTests() && hasResponse(worker))
    )
  }

  get hasDeferredTests(): boolean {
    return this.#deferred.size > 0
  }

  async afterTests(): Promise<void> {
    await Promise.all(this.#deferred.values())
  }

  #defer(workers: readonly Canary[], host: HostProcess, stop: Stop, wait: MoveWait): void {
    const tried: OpenEntry[] = []
    const test = this.#tryFirstFree(workers, host, { stop, tried, wait, isDeferred: true })
      .catch((error) => stop.because(toAriesError(error).message))
      .then(() => this.#settle(tried, stop))
      .then(() => stop.why)
    this.#deferred.set(workers[0]!.id.class, test)
  }

  /** No worker moves before the test of its class. */
  async #untilTested({ id }: OpenEntry, stop: Stop, stepAside: StepAside): Promise<void> {
    const test = this.#deferred.get(id.class)
    if (!test) return
    await stepAside(
      test.then((why) => {
        if (why !== undefined) stop.because(why)
      }),
    )
  }

  /** On the way back, a move waits only for turns. The requests of an application are no such turns, but `stop-first` would cut them. */
  async #untilFree(
    { id, host }: OpenEntry,
    stop: Stop,
    wait: MoveWait | undefined,
    stepAside: StepAside | undefined,
  ): Promise<void> {
    const { hosts, waits } = this.#deps
    await wait?.untilFree(id, stepAside)
    if (this.#init.mayWait() || !hosts.stopsFirst(host)) return
    const isWanted = (): boolean => !this.#init.isForced() && stop.why === undefined
    await waits.begin(isWanted, { onlyRequests: true }).untilFree(id, stepAside)
  }

  /** All workers of the class send responses. The first whose responses have ended is the canary. */
  async #tryFirstFree(
    canaries: readonly Canary[],
    host: HostProcess,
    test: ClassTest & { readonly wait: MoveWait },
  ): Promise<void> {
    const first = canaries[0]!
    const all = this.old(host.generation).filter(
      (worker) => worker.id.class === first.id.class && hasResponse(worker),
    )
    const free = await test.wait.wait(
      first.id,
      all.map(({ id }) => id),
    )
    const entry = this.#deps.open.get(free)
    const others = canaries.filter(({ id }) => id.key !== free.key)
    const workers = entry ? [{ ...entry, wasClosed: false }, ...others] : others
    await this.#tryClass(workers.slice(0, canaries.length), host, test)
  }

  /** The canaries go back if the deploy stops. */
  async #settle(tried: readonly OpenEntry[], stop: Stop): Promise<void> {
    const { hosts, open } = this.#deps
    for (const worker of tried) {
      if (stop.why !== undefined) await this.#moveBack(worker)
      const now = open.get(worker.id)?.host
      worker.host.staysWhenEmpty = false
      hosts.workerOpenedOrClosed(worker.host, now === worker.host)
    }
  }

  /** Moves these workers to the code of `host`, which may be the older one. Returns why some have stayed, by their names. */
  async these(
    workers: readonly OpenEntry[],
    host: HostProcess,
    { stop = new Stop(), endsAtFailure = false, isUrgent = false, wait }: MovesTerms = {},
  ): Promise<Map<string, string>> {
    const { mover, open } = this.#deps
    const stayed = new Map<string, string>()
    const queue = waitingLast(busyLast(workers.toReversed()))
    const isOver = (): boolean => stop.why !== undefined || (endsAtFailure && stayed.size > 0)
    const { clock } = this.#deps.world
    const pacer = this.#pacer(queue, () => !isUrgent && !isOver())
    let [places, countedMs] = [this.#concurrencyOf(workers), clock.nowMs()]
    // In a rollback, further turns may begin to hang at any time.
    const concurrency = (): number => {
      if (isUrgent) return URGENT_CONCURRENCY
      if (this.#init.mayWait() || clock.nowMs() - countedMs < RECOUNT_MS) return places
      places = this.#concurrencyOf(this.old(host.generation))
      countedMs = clock.nowMs()
      return places
    }
    await workWithWaits(
      concurrency,
      () => (isOver() ? undefined : queue.pop()),
      async (worker, stepAside) => {
        const { id } = worker
        if (!isUrgent) await this.#untilTested(worker, stop, stepAside)
        await this.#untilFree(worker, stop, wait, stepAside)
        while (this.#lacksPlace(worker)) await stepAside(sleep(clock, RECOUNT_MS))
        if (isOver()) return
        const why = await this.#move(worker, host, async () => {
          if (await mover.closeUndeclared(id)) return
          await pacer.run(async () => {
            if (isOver() || open.get(id)?.host !== worker.host) return undefined
            return mover.moveInto(await this.#successor(worker, host), id, 'deploy', wait)
          })
        })
        if (why !== undefined) stayed.set(formatWorkerId(id), why)
      },
      { clock, everyMs: RECOUNT_MS },
    )
    return stayed
  }

  #pacer(queue: readonly unknown[], isWanted: () => boolean): Pacer {
    const { clock } = this.#deps.world
    const endMs = clock.nowMs() + PACED_MS_MAX
    return new Pacer(
      { pacing: this.#deps.pacing, clock },
      {
        concurrency: this.#init.concurrency(),
        left: () => queue.length,
        endMs: () => endMs,
        isWanted: () => this.#init.isPaced() && isWanted(),
      },
    )
  }

  /** The workers of an old host stay together if there are enough new ones, which then are balanced from the start. */
  #successor({ id, host: old }: OpenEntry, first: HostProcess): Promise<HostProcess> {
    const { hosts } = this.#deps
    const byAge = (one: HostProcess): HostProcess[] =>
      hosts.siblings(one).sort((a, b) => a.id - b.id)
    const [before, after] = [byAge(old), byAge(first)]
    const host = after.length >= before.length ? after[before.indexOf(old)] : hosts.cheapest(first)
    return hosts.successor(id, host!)
  }

  /**
   * A move that waits for a long turn does no work meanwhile. With few at a time, hung code would keep a fix out for hours.
   * Other moves get no further places, because on a busy machine they would all miss their time limits.
   */
  #concurrencyOf(workers: readonly OpenEntry[]): number {
    return Math.min(URGENT_CONCURRENCY, this.#init.concurrency() + workers.filter(hasToWait).length)
  }

  #lacksPlace(worker: OpenEntry): boolean {
    if (this.#init.mayWait() || !hasToWait(worker)) return false
    return Array.from(this.#moving).filter(hasToWait).length >= WAITING_MAX
  }

  async #loadApplication(worker: OpenEntry, host: HostProcess, stop: Stop): Promise<void> {
    if (stop.why !== undefined || this.#deps.hosts.stopsFirst(worker.host)) return
    const { id } = worker
    try {
      await (await this.#successor(worker, host)).call('load-application', { id })
    } catch (error) {
      // Its move meets any other trouble again, and retries.
      const { code, message } = toAriesError(error)
      if (code === 'ARIES_E_WORKER_FAILED')
        stop.because(`${formatWorkerId(id)} did not move: ${message}`)
    }
  }

  /** Tries workers until one of them starts. Adds those that were moved to `tried`. */
  async #tryClass(
    workers: readonly Canary[],
    host: HostProcess,
    { stop, tried, wait, stepAside, isDeferred }: ClassTest,
  ): Promise<undefined> {
    let fault: string | undefined
    // An urgent deploy does not wait long for its canaries.
    const isOverdue = (): boolean =>
      !isDeferred && this.#deps.hosts.current?.generation === host.generation
    // The oldest workers first: their states have the longest history.
    for (const worker of workers) {
      await this.#untilFree(worker, stop, wait, stepAside)
      if (stop.why !== undefined || isOverdue()) return
      // Its old process has crashed, and it has opened with the new code.
      if (worker.host.generation === host.generation) continue
      // An application gets its signal when it has left.
      worker.host.staysWhenEmpty = !this.#deps.hosts.applicationOf(worker.host)
      tried.push(worker)
      const failure = await this.#try(worker, host, stop, wait)
      if (failure === undefined) return
      const isCodeFault = CODE_FAULTS.has(failure.code)
      if (failure.code === 'ARIES_E_NOT_OWNER' && isOverdue()) return
      if (isCodeFault && worker.wasClosed && (await this.#failsWithOldCode(worker))) continue
      const stays = await this.#moveBack(worker)
      if (isCodeFault) fault = failure.message
      if (stays === undefined) {
        const isFinal = FINAL_FAULTS.has(failure.code)
        if (isFinal) stop.because(`class ${worker.id.class}: ${failure.message}`, failure.code)
        continue
      }
      // Another worker could not go back either.
      fault = `${failure.message}; it cannot go back to the old code: ${stays}`
      break
    }
    if (fault) stop.because(`no worker of class ${workers[0]!.id.class} starts: ${fault}`)
  }

  /** Has the worker start with the new code. Resolves with the error if that fails. */
  async #try(
    worker: OpenEntry,
    host: HostProcess,
    stop: Stop,
    wait: MoveWait | undefined,
  ): Promise<AriesError | undefined> {
    const { mover } = this.#deps
    const { id } = worker
    const name = formatWorkerId(id)
    let failure: AriesError | undefined = new AriesError(
      'ARIES_E_NOT_OWNER',
      `the worker ${name} is no longer on this node`,
    )
    const stays = await this.#move(worker, host, async () => {
      failure = await mover.tryInto(await this.#successor(worker, host), id, wait)
    })
    if (stays !== undefined) stop.because(`${name} did not move: ${stays}`)
    return failure
  }

  /** Tries to move the worker back. If it does not start there either, it has a problem of its own, and is closed again. */
  async #failsWithOldCode({ id, host }: OpenEntry): Promise<boolean> {
    const { mover, open } = this.#deps
    const now = open.get(id)?.host
    if (!now || now === host) return false
    const failure = await mover.tryInto(host, id).catch(() => undefined)
    if (!failure) return false
    host.tell('release', { id })
    if (!CODE_FAULTS.has(failure.code)) return false
    await host.call('close', { id }).catch(() => undefined)
    return true
  }

  /** Moves the worker back to its previous process. Resolves with the reason if it stays. */
  async #moveBack({ id, host }: OpenEntry): Promise<string | undefined> {
    const now = this.#deps.open.get(id)
    // After a crash of the old code, the worker may be in the next process with that code.
    if (!now || now.host.generation <= host.generation) return undefined
    const { hosts, mover } = this.#deps
    // The process of an application has ended, so another one starts.
    const hasEnded = host.onlyWorker !== undefined && !host.isUsable
    const stays = await this.#move(now, hasEnded ? now.host : host, async () =>
      mover.moveInto(hasEnded ? await hosts.successor(id, host) : host, id),
    )
    if (stays !== undefined) now.host.tell('release', { id })
    return stays
  }

  /** Has `move` bring the worker to `host`. If it stays where it is, resolves with the reason. */
  #move(
    worker: OpenEntry,
    host: HostProcess,
    move: () => Promise<unknown>,
  ): Promise<string | undefined> {
    this.#moving.add(worker)
    return this.#moveWithRetries(worker, host, move).finally(() => this.#moving.delete(worker))
  }

  async #moveWithRetries(
    { id, host: from }: OpenEntry,
    host: HostProcess,
    move: () => Promise<unknown>,
  ): Promise<string | undefined> {
    const { mover, open, world } = this.#deps
    let why = ''
    let tries = 0
    while (tries < TRIES_MAX || this.#init.isHurried(from)) {
      // It may already be moving, also to another node. Both have their own time limits.
      while (mover.isMoving(id)) await sleep(world.clock, RETRY_MS)
      if (open.get(id)?.host !== from) return undefined
      if (host.port === 0) return 'the new host process has ended'
      try {
        await move()
        const now = open.get(id)?.host ?? from
        this.count += Math.sign(now.generation - from.generation)
        return undefined
      } catch (error) {
        const { code, message } = toAriesError(error)
        // Later tries may fail on leftovers of the first one, such as a running `migrate`.
        why ||= message
        // An application does not load. Each further try would run its code again.
        if (code === 'ARIES_E_WORKER_FAILED') break
        if (FINAL_FAULTS.has(code)) {
          why = `${message}. ${ERRORS[code].todo}`
          break
        }
      }
      // A blocked process says nothing of the new code, and is ended if it stays blocked.
      if (!from.isSilent) tries++
      await sleep(world.clock, RETRY_MS)
    }
    return open.get(id)?.host === from ? why : undefined
  }
}

export function hasResponse({ id, host }: OpenEntry): boolean {
  return host.workers.get(formatWorkerId(id))?.staysFor === 'response'
}

export function hasLongWork({ id, host }: OpenEntry): boolean {
  return host.workers.get(formatWorkerId(id))?.hasLongWork === true
}

/** `cannotMove` alone also holds for a worker that is just moving, so slow moves would make room for more moves. */
function hasToWait({ id, host }: OpenEntry): boolean {
  const figures = host.workers.get(formatWorkerId(id))
  return figures?.cannotMove !== undefined && figures.hasLongWork === true
}

/** A queue is taken from its end, so the waits for long turns begin first. */
function waitingLast(workers: readonly OpenEntry[]): OpenEntry[] {
  return [...workers.filter((worker) => !hasToWait(worker)), ...workers.filter(hasToWait)]
}

/** The clients of workers in use must not meet bad code for as long as the idle workers take to move. */
function busyLast(workers: readonly OpenEntry[]): OpenEntry[] {
  const { idle = [], busy = [] } = Object.groupBy(workers, ({ id, host }) =>
    host.workers.isBusy(formatWorkerId(id)) ? 'busy' : 'idle',
  )
  return [...idle, ...busy]
}
