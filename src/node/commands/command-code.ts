/** One generation of one command on this node: its seats, and how its copies have fared. */
import { dirname, join } from 'node:path'
import { isRenamed } from '../../config/command-changes.ts'
import { devNodeOf } from '../../config/command-line.ts'
import { type ProbeTerms, probeTermsOf } from '../../config/command-probes.ts'
import { FENCING_TOKEN } from '../../config/running.ts'
import type { CommandConfig } from '../../config/schema/command.ts'
import type { Config } from '../../config/schema.ts'
import { type CopyInfo, withOutput } from '../../wire/copies.ts'
import { addTurns, noTurns, type Tally, type TurnTotals } from '../../wire/trial.ts'
import { commandEnvironment } from './environment.ts'
import { guardOf, openWords } from './guards.ts'
import type { CopyEnd } from './relay/relay-ipc.ts'
import { Seat, type SeatDeps } from './seat.ts'

/** The past of a command is between one and two such periods long. */
const PERIOD_MS = 300_000
const CRASHES_MAX = 20
/** So many recent crashes get a warning. */
const CRASHES_WARNED = 3
/** After so many failed starts in a row, the fault may be that of the machine. For a time, other nodes then get the copies. */
const UNFIT = { failedStarts: 6, forMs: 60_000 }

export interface CommandPlace {
  readonly node: string
  /** Under `aries dev`, one node runs one copy. */
  readonly isDev: boolean
}

export interface CodeSource {
  readonly config: CommandConfig
  readonly generation: number
  readonly all: Config
  /** A push or a deploy brings it, and may be refused. Otherwise it has to serve, as after a start or in a rollback. */
  readonly isNew: boolean
}

export class CommandCode {
  /** Only the number of its copies changes. */
  config: CommandConfig
  readonly generation: number
  /** Empty if the command does not run on this node. */
  seats: readonly Seat[] = []
  /** Whether the code is being taken back, or is replaced by a rollback. */
  isUrgent = (): boolean => false
  /** Whether its copies start at a low priority, because others serve meanwhile. */
  startsLow = false
  /** The name of the program before or after a rename. Routes of that name reach its copies, too. */
  otherName: string | undefined
  readonly #deps: SeatDeps
  readonly #node: string
  readonly #isDev: boolean
  readonly #source: CodeSource
  /** Why its first copies must not be open to other machines. */
  readonly #guard: string | undefined
  readonly #crashes: (CopyEnd & {
    readonly atMs: number
    readonly seat: number
    readonly hasHung: boolean
  })[] = []
  readonly #isNew: boolean
  #probe: ProbeTerms
  /** The configuration of the node when `#probe` was last renewed. */
  #seen: Config
  #periods = [noTurns(), noTurns()] as const
  #periodMs: number
  #unfitMs = Number.NEGATIVE_INFINITY

  constructor(deps: SeatDeps, { node, isDev }: CommandPlace, source: CodeSource) {
    const { config, generation, all, isNew } = source
    this.#deps = { ...deps, log: deps.log.child({ command: config.name, generation }) }
    this.#node = node
    this.#isDev = isDev
    this.#source = source
    this.#guard = isNew && !isDev ? guardOf(all, config.name) : undefined
    this.#isNew = isNew && !isDev
    this.#probe = probeTermsOf(all, config)
    this.#seen = all
    this.#periodMs = deps.clock.nowMs()
    this.config = config
    this.generation = generation
    this.arrange([])
  }

  /** Whether the node chooses the number of its copies. */
  get isAuto(): boolean {
    return this.config.copies === 'auto' && !this.#isDev
  }

  get probe(): ProbeTerms {
    return this.#probe
  }

  /** What the names of the node's files about the command begin with. */
  get file(): string {
    return join(dirname(this.#source.all.jobs.output), 'commands', `${this.#node}-${this.name}`)
  }

  /** Whether its seats follow the claims of the node. */
  get isCounted(): boolean {
    return this.config.count !== undefined && !this.#isDev
  }

  /** Whether two of its copies must never run at once in the cluster. */
  get isSingle(): boolean {
    return this.isCounted && this.config.count === 1 && this.config.lifecycle === 'stop-first'
  }

  /** Whether each copy that it wants here has been ready. */
  get hasStarted(): boolean {
    return this.seats.every(({ hasBeenReady, isWanted }) => hasBeenReady || !isWanted)
  }

  /** Whether its copies do not start on this node. */
  get isUnfit(): boolean {
    const isRecent = this.#deps.clock.nowMs() - this.#unfitMs < UNFIT.forMs
    return isRecent && !this.seats.some(({ isReady }) => isReady)
  }

  /** For the same code with new copies. */
  get source(): CodeSource {
    return { ...this.#source, config: this.config, isNew: false }
  }

  /** Adds the missing seats, and removes those that are no longer wanted and empty. `claimed`: the indexes that the node has. `auto`: the number for `copies: auto`. */
  arrange(claimed: readonly number[], auto = 1): void {
    if (this.seats.some(({ failedStarts }) => failedStarts >= UNFIT.failedStarts))
      this.#unfitMs = this.#deps.clock.nowMs()
    const indexes = new Set(this.#indexes(claimed, auto))
    for (const seat of this.seats) seat.isWanted = indexes.delete(seat.index)
    const added = Array.from(
      indexes,
      (seat) =>
        new Seat(this.#deps, seat, (end, hasHung) => {
          this.#crashes.push({ ...end, seat, hasHung, atMs: this.#deps.clock.nowMs() })
          if (this.#crashes.length > CRASHES_MAX) this.#crashes.shift()
        }),
    )
    this.seats = [...this.seats.filter(({ isWanted, copy }) => isWanted || copy), ...added]
  }

  #indexes(claimed: readonly number[], auto: number): readonly number[] {
    const { pin, copies, count = copies === 'auto' ? auto : copies } = this.config
    if (this.#isDev)
      return count > 0 && devNodeOf(this.config, this.#source.all.map) === this.#node ? [0] : []
    if (pin && !pin.includes(this.#node)) return []
    if (this.isCounted) return claimed.filter((index) => index < count)
    const indexes = Array.from({ length: count }, (_, index) => index)
    if (copies !== 'auto') return indexes
    // The copy that serves must not end in place of one that does not start.
    const wanted = this.seats.filter(({ isWanted }) => isWanted)
    const kept = wanted.toSorted((a, b) => Number(b.isReady) - Number(a.isReady))
    return [...new Set([...kept.map(({ index }) => index), ...indexes])].slice(0, count)
  }

  get name(): string {
    return this.config.name
  }

  get names(): string[] {
    return this.otherName === undefined ? [this.name] : [this.name, this.otherName]
  }

  /** Finds out whether it is the earlier code under a new name. */
  follow(earlier: CommandCode): void {
    if (isRenamed(this.#source, earlier.#source))
      [this.otherName, earlier.otherName] = [earlier.name, this.name]
    else if (earlier.otherName === this.name) earlier.otherName = undefined
  }

  /** The code of its program among these. */
  among(codes: ReadonlyMap<string, CommandCode> | undefined): CommandCode | undefined {
    return this.names.map((name) => codes?.get(name)).find(Boolean)
  }

  get hasCopies(): boolean {
    return this.seats.some(({ copy }) => copy !== undefined)
  }

  /** Why a copy has not started, with its last output. */
  get failure(): string | undefined {
    const end = this.seats.find(({ failure }) => failure)?.failure
    return end && this.#describe(end)
  }

  /** How its copies have crashed lately. */
  get crashes(): string[] {
    return this.#recentCrashes.map((end) => this.#describe(end))
  }

  /** For `aries status`: a recent hang, or repeated crashes. */
  get warning(): string | undefined {
    const crashes = this.#recentCrashes
    const hang = crashes.findLast(({ hasHung }) => hasHung)
    if (crashes.length < CRASHES_WARNED) return hang && this.#describe(hang)
    return `the command ${this.name} keeps crashing: at least ${crashes.length} times in ten minutes; the last copy ${crashes.at(-1)!.how}; \`aries logs --command ${this.name}\` has its output`
  }

  infoOf({ info, index }: Seat): CopyInfo {
    const crash = this.#recentCrashes.findLast(({ seat }) => seat === index)
    return {
      command: this.name,
      generation: this.generation,
      release: this.#seen.release,
      ...(crash && { lastEnd: crash.how }),
      ...info,
    }
  }

  /** `ms` have passed. `current`: the configuration that the node has now, whose routes may differ. */
  watch(ms: number, current: Config): void {
    const isOwn = current.codeRelease === this.#seen.codeRelease && current.commands?.has(this.name)
    if (isOwn && current !== this.#seen)
      [this.#probe, this.#seen] = [probeTermsOf(current, this.config), current]
    for (const seat of this.seats) seat.watch(ms, this.#probe)
  }

  /** Its recent requests. */
  get past(): Tally {
    const sum = noTurns()
    for (const period of this.#periods) addTurns(sum, period)
    return this.#tallyOf(sum)
  }

  /** `current`: the configuration that the node has now, which may name further secrets. See `CopyStart` for the rest. */
  start(seat: Seat, current: Pick<Config, 'secretVariables'>, followsUncounted: boolean): void {
    const { config } = this
    const { all } = this.#source
    const { release } = all
    const secretVariables = [all, current].flatMap((each) => each.secretVariables ?? [])
    // Elsewhere, the store gives the token.
    const token = this.#isDev && config.count === 1 && { [FENCING_TOKEN]: String(Date.now()) }
    seat.start({
      config,
      env: { ...commandEnvironment({ ...all, secretVariables }, config), ...token },
      ...(this.isSingle && {
        needsLease: true,
        otherName: this.otherName,
        knownNames: [...all.commands!.keys()],
        followsUncounted,
      }),
      openFailure: this.#guard && !seat.hasBeenReady ? openWords(this.#guard) : undefined,
      probe: this.#probe,
      startsLow: this.startsLow && !seat.hasBeenReady,
      isNew: this.#isNew && !seat.hasBeenReady,
      isPushed: release !== undefined,
      groupFile: config.lifecycle === 'stop-first' ? `${this.file}-${seat.index}` : undefined,
    })
  }

  /** Adds what a front has counted, and returns it for a trial. */
  count(turns: TurnTotals): Tally {
    const nowMs = this.#deps.clock.nowMs()
    if (nowMs - this.#periodMs > PERIOD_MS) {
      this.#periods = [noTurns(), this.#periods[0]]
      this.#periodMs = nowMs
    }
    addTurns(this.#periods[0], turns)
    return this.#tallyOf(turns)
  }

  #tallyOf(turns: TurnTotals): Tally {
    return { ...turns, name: this.name, kind: 'command' }
  }

  get #recentCrashes() {
    return this.#crashes.filter(({ atMs }) => atMs > this.#deps.clock.nowMs() - 2 * PERIOD_MS)
  }

  #describe({ how, output }: CopyEnd): string {
    return withOutput(`a copy of the command ${this.name} ${how}`, output)
  }
}
