/**
 * The copies of this node. Each round compares them with the code that the node has accepted and the code that it is
 * deploying: it starts what is missing, closes what is no longer wanted, and tells the fronts.
 */
import { isDeepStrictEqual } from 'node:util'
import { AriesError } from '../../base/errors.ts'
import type { FinishTime } from '../../base/finish-time.ts'
import type { Logger } from '../../base/log.ts'
import { type Clock, sleep, type TimerHandle } from '../../base/world.ts'
import { isSameButForScale } from '../../config/command-changes.ts'
import type { CommandConfig } from '../../config/schema/command.ts'
import type { Config } from '../../config/schema.ts'
import type { CopiesQuestion, CopyInfo, CopyList, ListedCopy } from '../../wire/copies.ts'
import type { Tally } from '../../wire/trial.ts'
import { FIRST_GENERATION } from '../processes/code-images.ts'
import { GENERATIONS_MAX, GRACE_MS } from '../running-work/old-processes.ts'
import { AskingFronts } from './asking-fronts.ts'
import type { AutoCopies } from './auto-copies.ts'
import type { Claimant } from './claimant.ts'
import type { Wish } from './claims.ts'
import { closingStep } from './closing.ts'
import { type CodeSource, CommandCode, type CommandPlace } from './command-code.ts'
import type { CopyRunner } from './relay-process.ts'
import type { Copy, Seat, SeatDeps } from './seat.ts'

const ROUND_MS = { changing: 50, settled: 500 }
/** How long a front's question waits for a change. Its next question brings new counts. */
const HOLD_MS = { closing: 100, deploying: 400, settled: 1_000 }
/** A front with a hung shard goes on asking, but never confirms a list. */
const KNOWN_MS_MAX = 10_000
/** What responses get when the node must end. */
const HURRIED_MS = 3_000

export interface CopiesDeps {
  readonly runner: CopyRunner
  /** Absent: no command with a `count` gets a copy. */
  readonly claimant?: Claimant
  /** Absent: a command with `copies: auto` has one copy. */
  readonly auto?: AutoCopies
  readonly untilAnswer: SeatDeps['untilAnswer']
  readonly finishTime: Pick<FinishTime, 'endOf' | 'deadlineOf'>
  readonly clock: Clock
  readonly log: Logger
  readonly onTurns: (generation: number, tallies: readonly Tally[]) => void
  /** See `RunningWork`. */
  readonly onCut: (count: number, why: string) => void
}

interface CopiesInit extends CommandPlace {
  readonly config: () => Config
  /** `shunned`: other nodes should get the requests. `drained`: and the copies should end if other nodes have some. */
  readonly standing: () => 'good' | 'shunned' | 'drained'
  /** The copies of commands with a `count` should move to other nodes. */
  readonly isSick?: () => boolean
}

/** The commands of one deploy. */
export interface CommandSet {
  readonly generation: number
  readonly codeRelease: string | undefined
  readonly codes: Map<string, CommandCode>
}

/** Code that the node has not accepted yet. */
export interface NextSet extends CommandSet {
  /** The part of the new clients of a command that its new copies get, from 0 to 1. */
  shareOf: (command: string) => number
  /** The commands with `stop-first` run the new code. */
  isSwitched: boolean
}

export class Copies {
  accepted: CommandSet = { generation: FIRST_GENERATION, codeRelease: undefined, codes: new Map() }
  next: NextSet | undefined
  /** By command, through all deploys. */
  readonly restarts = new Map<string, { all: number; hangs: number }>()
  readonly #deps: CopiesDeps
  readonly #init: CopiesInit
  readonly #fronts: AskingFronts
  /** With the code that has only copies that are ending. */
  readonly #all = new Set<CommandCode>()
  /** A later deploy may bring such a command back under another name. */
  readonly #removed = new Map<string, CommandCode>()
  /** The code whose copies `restart` is replacing. */
  readonly #replaced = new Set<CommandCode>()
  /** Set while the node is drained: the first version of the list that says so, and the commands that have left. */
  #drain: { readonly version: number; readonly left: Set<string> } | undefined
  /** `leaving` is like a drain. From `serving-only` on, no background process is wanted, and from `ending` on, no copy. */
  #phase: 'new' | 'running' | 'leaving' | 'serving-only' | 'ending' = 'new'
  /** When a planned stop began. */
  #leftMs: number | undefined
  #deadlineMs = Number.POSITIVE_INFINITY
  #timer: TimerHandle | undefined
  #agedMs = 0
  /** The configuration of its first copies, if they have started without the store. */
  #early: Config | undefined
  /** Set until the first copies have started. Later copies, which other nodes hand over, do not make the node unready. */
  #awaitsClaims: ((code: CommandCode) => boolean) | undefined

  constructor(deps: CopiesDeps, init: CopiesInit) {
    this.#deps = deps
    this.#init = init
    this.#fronts = new AskingFronts(deps.clock)
  }

  get all(): CommandCode[] {
    return [...this.#all]
  }

  get infos(): CopyInfo[] {
    return this.all.flatMap((code) =>
      code.seats
        .filter(({ copy }) => copy !== undefined || this.isWanted(code))
        .map((seat) => ({
          ...code.infoOf(seat),
          ...(this.#deps.auto?.isFull(code) && { isFull: true as const }),
        })),
    )
  }

  /** The responses for which old copies wait, and when the last of them is cut. */
  get finishing(): { responses: number; untilMs: number } {
    const copies = this.#readyCopies.filter(({ unwantedMs }) => unwantedMs !== undefined)
    return {
      responses: copies.reduce((sum, { id }) => sum + this.#fronts.workAt(id).long, 0),
      untilMs: Math.max(0, ...copies.map(({ unwantedMs }) => this.#endOf(unwantedMs!))),
    }
  }

  /** Whether the first copies of the node are starting. The node is not ready meanwhile. */
  get isStarting(): boolean {
    return this.accepted.codes.values().some((code) => {
      if (!this.isWanted(code) || (code.isCounted && !this.#awaitsClaims)) return false
      // The copies that it adds leave the node ready.
      if (code.isAuto && code.seats.some(({ hasBeenReady }) => hasBeenReady)) return false
      return (
        this.#awaitsClaims?.(code) || code.seats.some((seat) => !seat.hasBeenReady && !seat.failure)
      )
    })
  }

  /** What the commands with a `count` ask of the claims. */
  get wishes(): Wish[] {
    const counted = this.all.filter(({ isCounted }) => isCounted)
    return Array.from(
      Map.groupBy(counted, ({ name }) => name),
      ([command, codes]) => {
        const leading = codes.filter((code) => this.#isLeading(code))
        const seats = codes.flatMap((code) => code.seats)
        const newest = leading.at(-1)
        return {
          command,
          count: Math.max(0, ...leading.map(({ config }) => config.count!)),
          pin: newest?.config.pin,
          isSingle: codes.some((code) => code.isSingle && (code === newest || code.hasCopies)),
          isUnfit: newest?.isUnfit,
          busy: seats.flatMap(({ copy, index }) => (copy ? index : [])),
          ready: seats.flatMap(({ isReady, index }) => (isReady ? index : [])),
        }
      },
    )
  }

  get isLeaving(): boolean {
    return this.#isDrained || this.#init.isSick?.() === true
  }

  get isStopping(): boolean {
    return this.#phase !== 'running'
  }

  get isDeploying(): boolean {
    return this.next !== undefined
  }

  /** Whether a deploy or the end of the node waits for the responses of an old copy. */
  get isWaiting(): boolean {
    return this.finishing.responses > 0 && (this.next?.isSwitched === true || this.#isDrained)
  }

  /** Call it when the node has its first lease. */
  start(): void {
    this.startUncounted()
    if (!this.#isOutdated) this.#early = undefined
    this.#awaitsClaims = this.watchPlacing()
    this.#deps.claimant?.begin(this)
  }

  /** Commands with a `count`, which all background processes have, get no copy without a claim in the store. */
  startUncounted(): void {
    if (this.#phase !== 'new') return
    this.#early = this.#init.config()
    this.accepted = { ...this.accepted, codeRelease: this.#early.codeRelease }
    this.#phase = 'running'
    this.round()
  }

  codeOf(source: CodeSource): CommandCode {
    const { name } = source.config
    const onRestart = (hasHung: boolean): void => {
      const { all = 0, hangs = 0 } = this.restarts.get(name) ?? {}
      this.restarts.set(name, { all: all + 1, hangs: hangs + Number(hasHung) })
    }
    const deps = { ...this.#deps, onChange: () => this.round(), onRestart }
    const code = new CommandCode(deps, this.#init, source)
    for (const earlier of [...this.#removed.values(), ...this.#all]) code.follow(earlier)
    return code
  }

  /** Whether the old and the new copies of the command must not run together. */
  stopsFirst(name: string): boolean {
    const codes = [...this.all, ...(this.next?.codes.values() ?? [])]
    return codes.some((code) => code.names.includes(name) && code.config.lifecycle === 'stop-first')
  }

  /** The other generations of its program. */
  othersOf(code: CommandCode): CommandCode[] {
    return this.all.filter((other) => other !== code && code.names.includes(other.name))
  }

  isWanted(code: CommandCode): boolean {
    const { name } = code
    const { accepted, next } = this
    if (this.#phase === 'ending' || this.#drain?.left.has(name)) return false
    if (this.#phase === 'serving-only' && code.config.isBackground) return false
    if (this.#replaced.has(code)) return !this.stopsFirst(name)
    const [old, fresh] = [code.among(accepted.codes), code.among(next?.codes)]
    if (code !== old && code !== fresh) return false
    if (fresh === undefined || fresh === old || !this.stopsFirst(name)) return true
    return next!.isSwitched === (code === fresh)
  }

  /** Returns a test of whether a deploy has to wait on for the claims of its code. */
  watchPlacing(): (code: CommandCode) => boolean {
    const { clock, claimant } = this.#deps
    const sinceMs = clock.nowMs()
    return (code) => {
      const { name: command, count = 0, pin } = code.config
      if (!code.isCounted || !this.#isLeading(code)) return false
      return claimant?.isPlacing({ command, count, pin }, sinceMs) === true
    }
  }

  /** Replaces the copies of an accepted command as a deploy would. Resolves with their number. If a new one fails, the old ones stay. */
  async restart(name: string): Promise<number> {
    const { codes } = this.accepted
    const old = codes.get(name)
    if (!old) throw new AriesError('ARIES_E_BAD_REQUEST', `there is no command "${name}"`)
    if (this.next || this.#replaced.values().some((code) => code.name === name))
      throw new AriesError(
        'ARIES_E_NOT_REPLACED',
        'another push, a deploy or a restart is under way',
      )
    const fresh = this.codeOf(old.source)
    codes.set(name, fresh)
    this.#replaced.add(old)
    await this.until(() => fresh.hasStarted || fresh.failure !== undefined || !this.isWanted(fresh))
    const { failure } = fresh
    if (failure === undefined) await this.untilKnown()
    else if (codes.get(name) === fresh) codes.set(name, old)
    this.#replaced.delete(old)
    await this.untilKnown()
    if (failure !== undefined) throw new AriesError('ARIES_E_NOT_REPLACED', failure)
    return fresh.seats.length
  }

  answer(question: CopiesQuestion): Promise<CopyList> {
    this.#age()
    this.#fronts.onQuestion(question)
    for (const { id, watch } of this.#readyCopies) {
      const { running = 0, hasAnswered = running > 0, movingMs } = question.work[id] ?? {}
      if (hasAnswered) watch.onAnswer('request')
      if (movingMs) watch.onProgress(movingMs)
    }
    for (const code of this.#all) {
      const work = code.seats.flatMap(({ copy }) => (copy && question.work[copy.id]) ?? [])
      const tallies = work.filter(({ turns }) => turns.turns + turns.failed > 0)
      if (tallies.length > 0)
        this.#deps.onTurns(
          code.generation,
          tallies.map(({ turns }) => code.count(turns)),
        )
    }
    this.round()
    const isClosing = this.#readyCopies.some(({ unwantedMs }) => unwantedMs !== undefined)
    const holdMs = HOLD_MS[isClosing ? 'closing' : this.next ? 'deploying' : 'settled']
    return this.#fronts.answer(question, holdMs)
  }

  /** Resolves when the condition holds. */
  async until(condition: () => boolean): Promise<void> {
    for (this.round(); !condition(); this.round()) await sleep(this.#deps.clock, ROUND_MS.changing)
  }

  /** Resolves when no front sends requests by an older list, or after some seconds. */
  untilKnown(): Promise<void> {
    this.round()
    const { version } = this.#fronts
    const { clock } = this.#deps
    const endMs = clock.nowMs() + KNOWN_MS_MAX
    return this.until(() => this.#fronts.haveSeen(version) || clock.nowMs() >= endMs)
  }

  /** Call it when the node is drained. Resolves with the commands that no other node serves, when the others have ended. */
  async drain(): Promise<string[]> {
    await this.untilKnown()
    const hasLeft = (code: CommandCode): boolean => this.#drain?.left.has(code.name) === true
    await this.until(() => !this.all.some((code) => hasLeft(code) && code.hasCopies))
    await this.#untilHandedOver()
    const staying = this.all.filter((code) => this.isWanted(code) && code.seats.length > 0)
    return [...new Set(staying.map(({ name }) => name))]
  }

  /** Begins a planned stop: the copies that other nodes can replace end. */
  leave(): void {
    if (this.#phase === 'running') this.#phase = 'leaving'
    this.#leftMs ??= this.#deps.clock.nowMs()
    this.round()
  }

  /** Resolves when all copies have ended. `isHurried`: their responses get only some seconds. */
  async end(isHurried: boolean): Promise<void> {
    if (this.#phase === 'leaving' && !isHurried) {
      await Promise.all([this.untilKnown(), this.#untilHandedOver()])
      // A background process may need long for its last work, and the last server must not be down meanwhile.
      if (this.#phase === 'leaving') this.#phase = 'serving-only'
      await this.until(
        () => !this.all.some(({ config, hasCopies }) => config.isBackground && hasCopies),
      )
    }
    this.#phase = 'ending'
    if (isHurried) this.#deadlineMs = this.#deps.clock.nowMs() + HURRIED_MS
    await this.until(() => !this.all.some(({ hasCopies }) => hasCopies))
    await this.#deps.claimant?.end()
  }

  /** Resolves when other nodes have the copies of the commands with a `count`, as far as they take them. */
  #untilHandedOver(): Promise<void> {
    const { clock, claimant } = this.#deps
    const sinceMs = clock.nowMs()
    const isMoving = ({ config: { name: command, pin, startTimeoutMs }, seats }: CommandCode) =>
      seats.some(({ isWanted }) => !isWanted) ||
      claimant?.expectsTaker({ command, pin }, sinceMs, startTimeoutMs)
    return this.until(
      () => !this.#isDrained || this.#phase === 'ending' || !this.all.some(isMoving),
    )
  }

  /** Cheap to call often. */
  round(): void {
    if (this.#phase === 'new') return
    this.#followConfig()
    for (const { codes } of this.next ? [this.accepted, this.next] : [this.accepted])
      for (const code of codes.values()) this.#all.add(code)
    this.#followDrain()
    for (const code of this.#all) this.#advance(code)
    if (!this.isStarting) this.#awaitsClaims = undefined
    this.#age()
    this.#fronts.publish(this.#list())
    // Fronts count the work of a copy by the version in which the copy has changed.
    for (const copy of this.#readyCopies) {
      if (copy.unwantedMs === undefined || copy.countedFrom !== undefined) continue
      copy.countedFrom = this.#fronts.version
      this.#fronts.answerAll()
    }
    if (this.#isDrained) this.#drain ??= { version: this.#fronts.version, left: new Set() }
    this.#schedule()
  }

  /** Whether the claims of its command follow this code. New code without a running predecessor gets them before its turn. */
  #isLeading(code: CommandCode): boolean {
    if (this.isWanted(code)) return true
    const isRival = (other: CommandCode): boolean => other.name === code.name && other.isCounted
    const isComing = this.next?.codes.get(code.name) === code && !this.next.isSwitched
    return (
      isComing &&
      !this.isStopping &&
      !this.othersOf(code).some((other) => isRival(other) && this.isWanted(other))
    )
  }

  #age(): void {
    const [lastMs, nowMs] = [this.#agedMs, this.#deps.clock.nowMs()]
    this.#agedMs = nowMs
    const ms = Math.min(nowMs - lastMs, ROUND_MS.settled)
    this.#fronts.age(ms)
    // Under `aries dev`, a silent copy may be stopped in a debugger.
    if (this.#init.isDev) return
    this.#deps.auto?.step(ms, {
      accepted: this.accepted.codes,
      all: this.all,
      isHeld:
        this.isDeploying ||
        this.#replaced.size > 0 ||
        this.isStopping ||
        this.#init.standing() !== 'good',
      trafficOf: (command) => this.#fronts.trafficOf(command),
    })
    for (const code of this.#all) code.watch(ms, this.#init.config())
  }

  #schedule(): void {
    const { clock } = this.#deps
    this.#timer?.cancel()
    const isOver = this.#phase === 'ending' && !this.all.some(({ hasCopies }) => hasCopies)
    const isIdle = isOver || this.#all.size + this.#fronts.count === 0
    const ms = ROUND_MS[this.#isSettled ? 'settled' : 'changing']
    this.#timer = isIdle ? undefined : clock.after(ms, () => this.round())
  }

  get #isDrained(): boolean {
    return this.#phase !== 'running' || this.#init.standing() === 'drained'
  }

  /** Whether the cluster has gone on while this node lacked the store, without which it cannot deploy. */
  get #isOutdated(): boolean {
    if (this.#early === undefined) return false
    const { codeRelease, variables } = this.#init.config()
    return codeRelease !== this.#early.codeRelease || variables?.id !== this.#early.variables?.id
  }

  get #isSettled(): boolean {
    const isSettled = (code: CommandCode): boolean =>
      this.isWanted(code) ? code.seats.every(({ isReady }) => isReady) : !code.hasCopies
    return this.all.every(isSettled)
  }

  get #readyCopies(): Copy[] {
    return this.all.flatMap(({ seats }) =>
      seats.flatMap((seat) => (seat.isReady ? seat.copy! : [])),
    )
  }

  /** Added, removed and scaled commands take effect at once. Another line, or the command of another release, needs a deploy. */
  #followConfig(): void {
    const config = this.#init.config()
    const { codes, generation, codeRelease } = this.accepted
    for (const [name, code] of codes)
      if (!config.commands?.has(name) && codes.delete(name)) this.#removed.set(name, code)
    if (config.codeRelease !== codeRelease) return
    for (const [name, command] of config.commands ?? []) {
      const code = codes.get(name)
      if (
        code &&
        !isDeepStrictEqual(code.config, command) &&
        isSameButForScale(code.config, command)
      )
        this.#scale(code, command)
      const known = code?.config
      const isChanged = this.#init.isDev && !isDeepStrictEqual(known, command)
      const source = { config: command, generation, all: config, isNew: config.isNew === true }
      if ((!known || isChanged) && !command.isRemoved) codes.set(name, this.codeOf(source))
    }
  }

  #scale(code: CommandCode, config: CommandConfig): void {
    code.config = config
    for (const { copy } of code.seats)
      if (copy) this.#deps.claimant?.setNeedsLease(copy.id, code.isSingle)
  }

  /** The last copies of a command stay. Each front sees the drains of two nodes in some order, so one of them stays. */
  #followDrain(): void {
    if (!this.#isDrained) this.#drain = undefined
    if (!this.#drain || !this.#fronts.haveSeen(this.#drain.version)) return
    for (const { name, config, isCounted } of this.#all) {
      if (isCounted) continue
      // A push or a rollback may move a command here, and the copies elsewhere then end.
      if (config.pin?.every((id) => id === this.#init.node)) this.#drain.left.delete(name)
      else if (this.#fronts.isServedElsewhere(name)) this.#drain.left.add(name)
    }
  }

  #advance(code: CommandCode): void {
    const { name, isCounted } = code
    const isWanted = this.isWanted(code)
    const claimed = isCounted && this.#deps.claimant?.indexesOf(name, this.stopsFirst(name))
    code.arrange(claimed || [], code.isAuto ? this.#deps.auto?.copiesOf(code, this.all) : undefined)
    const followsUncounted = code.among(this.accepted.codes)?.isCounted === false
    for (const seat of code.seats) {
      const { copy } = seat
      // A change of the number must cut no download, so its time begins with a push, a stop or a lack of memory.
      if (copy && isWanted && this.#deps.auto?.isPatient(code)) copy.unwantedMs = undefined
      if (!isWanted || !seat.isWanted) this.#close(code, seat)
      else if (copy) copy.unwantedMs = copy.closedMs = copy.countedFrom = undefined
      else if (seat.isDue && !this.#hasPredecessor(code))
        code.start(seat, this.#init.config(), followsUncounted)
    }
    const isInUse = [this.accepted, this.next].some((set) => set?.codes.get(code.name) === code)
    if (!isInUse && !code.hasCopies) this.#all.delete(code)
  }

  #hasPredecessor(code: CommandCode): boolean {
    return this.stopsFirst(code.name) && this.othersOf(code).some(({ hasCopies }) => hasCopies)
  }

  #close(code: CommandCode, seat: Seat): void {
    const { copy } = seat
    const isIdle = copy?.state === 'ready' && code.config.isBackground
    if (copy?.state === 'starting' || isIdle) seat.stop()
    if (copy?.state !== 'ready') return
    const nowMs = this.#deps.clock.nowMs()
    // The time for responses counts from the beginning of a stop, as the limit of a service manager does.
    copy.unwantedMs ??= this.#leftMs ?? nowMs
    const others = this.othersOf(code)
    const isMoving = !seat.isWanted && code.isSingle && seat.index === 0
    const isAwaited =
      isMoving || (this.stopsFirst(code.name) && others.some((other) => this.isWanted(other)))
    const isLast = this.#phase === 'ending' && !this.#drain?.left.has(code.name)
    const isAccepted = this.accepted.codes.get(code.name) === code || this.#replaced.has(code)
    const isUrgent = code.isUrgent() || Number.isFinite(this.#deadlineMs)
    // Its successor cannot start before the copies of earlier deploys have ended.
    const isEarly = others.some((other) => other.hasCopies && !this.isWanted(other))
    if (isAccepted && isAwaited && isEarly && !isUrgent && copy.closedMs === undefined) return
    const isTooOld =
      others.filter((each) => each.generation > code.generation).length > GENERATIONS_MAX
    const isCounted = copy.countedFrom !== undefined && this.#fronts.haveSeen(copy.countedFrom)
    const deadlineMs = this.#deps.finishTime.deadlineOf(copy.unwantedMs) ?? this.#deadlineMs
    const endMs = this.#endOf(copy.unwantedMs)
    const step = closingStep({
      nowMs,
      closedMs: copy.closedMs,
      endMs: isTooOld ? Math.min(endMs, copy.unwantedMs + GRACE_MS) : endMs,
      isDeadline: Number.isFinite(deadlineMs),
      isIrreplaceable: isAccepted ? isAwaited || isLast : isAwaited && isUrgent,
      isUrgent,
      work: isCounted ? this.#fronts.workAt(copy.id) : undefined,
    })
    if (step === 'close' || step === 'reopen') {
      copy.closedMs = step === 'close' ? nowMs : undefined
      copy.countedFrom = undefined
    } else if (step === 'cut') {
      const why = `a copy of the command ${code.name} had to stop after ${Math.round(nowMs - copy.unwantedMs)} ms`
      this.#deps.onCut(this.#fronts.workAt(copy.id).running, why)
    }
    if (step === 'stop' || step === 'cut') seat.stop()
  }

  #endOf(sinceMs: number): number {
    return Math.min(this.#deadlineMs, this.#deps.finishTime.endOf(sinceMs))
  }

  #list(): Omit<CopyList, 'version' | 'network'> {
    const servers = this.all.filter(({ config }) => !config.isBackground)
    const copies = servers.flatMap((code) =>
      code.seats.flatMap((seat) => (seat.isReady ? this.#listed(code, seat) : [])),
    )
    // New code that fails to start is given up, and the accepted code then serves again.
    const hasFailed = ({ failure }: Seat, code: CommandCode): boolean =>
      failure !== undefined && (code.among(this.accepted.codes) ?? code) === code
    const namesWith = (holds: typeof hasFailed): string[] =>
      servers
        .filter((code) => this.isWanted(code) && code.seats.some((seat) => holds(seat, code)))
        .flatMap(({ names }) => names)
    // The node may be restarting, and can return only when its copies have ended.
    const ending =
      this.#phase === 'ending'
        ? servers.flatMap(({ name, hasCopies }) => (hasCopies ? name : []))
        : []
    return {
      relayPort: this.#deps.runner.port,
      copies,
      coming: [...namesWith((seat, code) => !seat.isReady && !hasFailed(seat, code)), ...ending],
      failed: namesWith(hasFailed),
    }
  }

  #listed(code: CommandCode, { copy, index }: Seat): ListedCopy[] {
    const { id, host, port, closedMs, watch } = copy!
    const { name, generation } = code
    const fresh = this.next?.codes.get(name)
    const old = this.accepted.codes.get(name)
    const isCompared = fresh && old && fresh !== old && !this.stopsFirst(name)
    const share = isCompared ? this.next!.shareOf(name) : Number(code === fresh)
    const isOutdated = generation === FIRST_GENERATION && this.#isOutdated
    const isShunned = isOutdated || this.#isDrained || this.#init.standing() !== 'good'
    // A trial needs the requests that its new code does not answer.
    const isSilent = watch.isSilent && !(isCompared && code === fresh)
    return code.names.map((command) => ({
      id,
      command,
      seat: `${this.#init.node}/${generation}/${index}`,
      host,
      port,
      protocol: code.config.protocol,
      weight: isShunned || isSilent ? 0 : code === fresh ? share : 1 - share,
      isNew: Boolean(isCompared) && code === fresh,
      isClosing: closedMs !== undefined,
      ...(isSilent && { isSilent }),
    }))
  }
}
