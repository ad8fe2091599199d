/** An experiment that tells whether new code is to blame for bad turns. It counts only turns after its start. Pure. */
import {
  CONVICTING_SURPRISE,
  failsByItself,
  isWorse,
  Share,
  toleratedRate,
} from '../../base/evidence.ts'
import type { Side } from '../../wire/trial.ts'

/** The `surprise` that convicts when workers are counted, because the turns of one worker often fail together. */
const WORKERS_SURPRISE = 8
const BAD_WORKERS_MIN = 3
/** Fewer bad turns never convict, nor do those of a shorter time. */
export const BAD_TURNS_MIN = 10
const LASTING_MS = 5_000
const BAD_ROUNDS_MIN = 5
/** How often a group of suspects must do as its code predicts: well with the old code, badly with the new. */
const MATCHES_MIN = 6
/** Workers that cannot return are stuck either way, so doubtful trouble gets this long to pass. */
const ONE_WAY_MS = 60_000
const PERIOD_MS_MIN = 1_500
/** A probe ends after this time without a bad turn, and at the latest after the second. */
const QUIET_MS = 15_000
const PROBE_MS_MAX = 90_000
/** After a conviction that was put off, the new code needs so many good turns in a row. */
const RECOVERED_TURNS_MIN = 3
/** Most workers that are remembered of one kind of turn. */
export const WORKERS_MAX = 5_000

type Shares = Record<Side, Share>
const noShares = (): Shares => ({ old: new Share(), new: new Share() })

/**
 * Half of the suspects run the old code and half the new, and then they swap, again and again. A key that has always
 * failed, a sick machine and a failed dependency are as bad with the old code. Trouble that ends by itself does not
 * come back with the new code.
 */
class Crossover {
  readonly suspects: string[] = []
  readonly totals = noShares()
  matches = 0
  readonly #isOneWay: boolean
  /** The turns that made them suspects. */
  readonly #before = new Share()
  #period = 0
  #shares = noShares()
  #periodMs: number
  #activeMs: number

  constructor(isOneWay: boolean, nowMs: number) {
    this.#isOneWay = isOneWay
    this.#periodMs = nowMs
    this.#activeMs = nowMs
  }

  /** A second suspect halves the time to a verdict, so workers may join later. */
  join(worker: string, { bad, all }: Share): void {
    this.suspects.push(worker)
    this.#before.add(bad, all)
  }

  sideOf(worker: string): Side | undefined {
    const index = this.suspects.indexOf(worker)
    if (index === -1) return undefined
    return this.#isOneWay || (index + this.#period) % 2 === 1 ? 'new' : 'old'
  }

  add(worker: string, side: Side, bad: number, all: number, nowMs: number): void {
    const wanted = this.sideOf(worker)
    if (wanted !== undefined && bad > 0) this.#activeMs = nowMs
    if (side !== wanted) return
    this.#shares[side].add(bad, all)
    this.totals[side].add(bad, all)
  }

  /** `excused`: the suspects are as bad with the old code. `recovered`: they are no longer bad with the new. */
  round(nowMs: number): 'excused' | 'recovered' | undefined {
    const { old, new: fresh } = this.#shares
    const { rate } = new Share()
      .add(this.#before.bad, this.#before.all)
      .add(this.totals.new.bad, this.totals.new.all)
    const isOldBetter = rate > toleratedRate(old.rate)
    if (old.bad >= 2 && !isOldBetter) return 'excused'
    const isNewBad = fresh.bad >= 2 && toleratedRate(fresh.rate) >= rate
    const hasRecovered = !isNewBad && fresh.all * rate >= 6
    if (hasRecovered || nowMs - this.#activeMs > QUIET_MS) return 'recovered'
    const matched = { old: isOldBetter && old.all * rate >= 2, new: isNewBad }
    const sides = new Set(this.suspects.map((worker) => this.sideOf(worker)!))
    if (nowMs - this.#periodMs < PERIOD_MS_MIN || ![...sides].every((side) => matched[side]))
      return undefined
    this.matches += sides.size
    this.#period++
    this.#shares = noShares()
    this.#periodMs = nowMs
    this.#activeMs = nowMs
    return undefined
  }
}

/** Where some turns have run. */
export interface Origin {
  readonly worker: string | undefined
  readonly node: string
  readonly side: Side
}

interface ProbeInit {
  /** Each request for a task draws its code by chance, so the requests count as independent. */
  readonly isStateless: boolean
  /** The workers cannot return to the old code. */
  readonly isOneWay: boolean
  /** The old code does not run meanwhile, so only its past can be compared. */
  readonly isAlone?: boolean
  /** A machine or a dependency is slow far more often than it fails, so latency needs more evidence. */
  readonly isLatency: boolean
  /** The new code has been bad from its first turns on. */
  readonly isFromStart: boolean
  /** The old code has had no such turns, and may be unable to run them, so the new code is judged by itself. */
  readonly isOfNewWork: boolean
  /** The turns that raised the suspicion, and all turns of the old code before. */
  readonly suspicious: Share
  readonly history: Share
  /** New code with a lower rate of bad turns is not convicted. */
  readonly rateMin: number
  /** An earlier probe has found the new code worse, so a lack of turns does not acquit it. */
  readonly isRepeated?: boolean
}

export class Probe {
  readonly beganMs: number
  crossover: Crossover | undefined
  readonly #init: ProbeInit
  /** Since both codes have had turns. */
  readonly #totals = noShares()
  /** The same by worker. */
  readonly #workers = { old: new Map<string, Share>(), new: new Map<string, Share>() }
  readonly #oldByNode = new Map<string, Share>()
  readonly #suspectNodes = new Set<string>()
  /** The turns of the new code, with those that raised the suspicion. */
  readonly #fresh = new Share()
  /** The turns of the new code after its trouble has had time to pass. */
  readonly #late = new Share()
  #badRounds = 0
  #turnsSinceBad = 0
  #lastBadMs: number

  constructor(init: ProbeInit, nowMs: number) {
    this.#init = init
    this.beganMs = nowMs
    this.#lastBadMs = nowMs
    this.#fresh.add(init.suspicious.bad, init.suspicious.all)
  }

  get isOfNewWork(): boolean {
    return this.#init.isOfNewWork
  }

  get isRepeated(): boolean {
    return this.#init.isRepeated === true
  }

  /** The same experiment, without the turns so far. */
  repeated(nowMs: number): Probe {
    return new Probe({ ...this.#init, isRepeated: true }, nowMs)
  }

  suspect(worker: string, turns: Share, nowMs: number): void {
    this.crossover ??= new Crossover(this.#init.isOneWay, nowMs)
    this.crossover.join(worker, turns)
  }

  add({ worker, node, side }: Origin, bad: number, all: number, nowMs: number): void {
    if (side === 'old')
      this.#oldByNode.set(node, (this.#oldByNode.get(node) ?? new Share()).add(bad, all))
    else if (bad > 0) this.#suspectNodes.add(node)
    if (worker !== undefined) this.crossover?.add(worker, side, bad, all, nowMs)
    if (side === 'new' && bad > 0) {
      if (nowMs > this.#lastBadMs) this.#badRounds++
      this.#lastBadMs = nowMs
    }
    if (side === 'new') this.#turnsSinceBad = bad > 0 ? 0 : this.#turnsSinceBad + all
    if (side === 'new') this.#fresh.add(bad, all)
    if (side === 'new' && nowMs - this.beganMs >= this.#passingMs) this.#late.add(bad, all)
    if (side === 'new' && this.#totals.old.all === 0) return
    this.#totals[side].add(bad, all)
    const workers = this.#workers[side]
    if (worker === undefined || (workers.size >= WORKERS_MAX && !workers.has(worker))) return
    workers.set(worker, (workers.get(worker) ?? new Share()).add(bad, all))
  }

  /** Undefined: the probe goes on. */
  round(nowMs: number): 'worse' | 'acquitted' | undefined {
    const outcome = this.crossover?.round(nowMs)
    if (outcome === 'excused') return 'acquitted'
    if (outcome === 'recovered') this.crossover = undefined
    const lasts = this.#fresh.bad >= BAD_TURNS_MIN && this.#lastBadMs - this.beganMs >= LASTING_MS
    if (lasts && this.#convicts(nowMs)) return 'worse'
    if (this.isOfNewWork && !failsByItself(this.#fresh, 0)) return 'acquitted'
    const { old, new: fresh } = this.#totals
    const isShared =
      !this.crossover && old.bad >= BAD_TURNS_MIN && fresh.rate <= toleratedRate(old.rate)
    const isQuiet = nowMs - this.#lastBadMs > QUIET_MS
    if (isQuiet && this.#init.isRepeated && this.#turnsSinceBad < RECOVERED_TURNS_MIN)
      return 'worse'
    const isOver = isQuiet || nowMs - this.beganMs > PROBE_MS_MAX
    return isShared || isOver ? 'acquitted' : undefined
  }

  #convicts(nowMs: number): boolean {
    // Alarms that fail are tried again ever more rarely, so they may have only a few bad rounds.
    if (this.isOfNewWork) return failsByItself(this.#fresh, CONVICTING_SURPRISE)
    if (this.#badRounds < BAD_ROUNDS_MIN) return false
    if (this.#init.isAlone) return this.#isWorse(this.#late, this.#init.history)
    return this.#followsCode(nowMs) || (this.#lastBadMs === nowMs && this.#isWidespread())
  }

  /** Slowness, and failures that begin later, may come from a dependency, so they get longer to pass. */
  get #passingMs(): number {
    const { isFromStart, isLatency } = this.#init
    return isFromStart && !isLatency ? LASTING_MS : ONE_WAY_MS
  }

  /** Whether the same workers are bad with the new code, and good with the old. */
  #followsCode(nowMs: number): boolean {
    if (!this.crossover || this.crossover.matches < MATCHES_MIN) return false
    const { old, new: fresh } = this.crossover.totals
    if (!this.#init.isOneWay) return this.#isWorse(fresh, old)
    // Other workers have to stand in for the suspects: those of the worst machine that has any, which may be sick.
    const byNode = Array.from(
      this.#suspectNodes,
      (node) => this.#oldByNode.get(node) ?? new Share(),
    )
    const neighbours = byNode.reduce(
      (a, b) => (a.all === 0 || b.rate > a.rate ? b : a),
      new Share(),
    )
    const { isFromStart, isLatency, history } = this.#init
    const hasLasted = nowMs - this.beganMs >= ONE_WAY_MS
    if (!isFromStart) return !isLatency && hasLasted && this.#isWorse(fresh, neighbours)
    return (
      (!isLatency || hasLasted) && this.#isWorse(fresh, neighbours.all > 0 ? neighbours : history)
    )
  }

  /** Whether more of the workers with the new code are bad than of those with the old, in the same time. */
  #isWidespread(): boolean {
    if (!this.#isWorse(this.#totals.new, this.#totals.old)) return false
    if (this.#init.isStateless) return true
    // A stray bad turn does not make a worker bad.
    const isBad = ({ rate }: Share): boolean => toleratedRate(rate) >= this.#totals.new.rate
    const shareOf = (workers: ReadonlyMap<string, Share>): Share =>
      new Share().add([...workers.values()].filter(isBad).length, workers.size)
    const fresh = shareOf(this.#workers.new)
    return (
      fresh.bad >= BAD_WORKERS_MIN && isWorse(fresh, shareOf(this.#workers.old), WORKERS_SURPRISE)
    )
  }

  #isWorse(fresh: Share, old: Share): boolean {
    return fresh.rate >= this.#init.rateMin && isWorse(fresh, old, CONVICTING_SURPRISE)
  }
}
