/** Judges new code by the reports of the nodes: see docs/adr/0060-trials.md. Pure. */

import {
  CONVICTING_SURPRISE,
  failsLess,
  isWorse,
  Share,
  SUSPICIOUS_SURPRISE,
} from '../../base/evidence.ts'
import {
  addTurns,
  type CommandFacts,
  type Comparison,
  type EventKind,
  type Finding,
  type MemoryUse,
  type NodeReport,
  type Placements,
  type Side,
  type Tally,
} from '../../wire/trial.ts'
import { Group } from './group.ts'
import { HandledErrors } from './handled-errors.ts'
import { failuresOf, unservedOf } from './measures.ts'
import { isSuspect, missingWorkersOf, placementsOf } from './placements.ts'
import { comparisonsOf, findingOf, relapseOf, silenceOf, textOf, unseenOf } from './report.ts'

/** Latency does not count for this long after workers or tasks have changed their code, or after a surge. */
const WARM_UP_MS = 5_000
/** Traffic of this multiple of the usual one is a surge. An idle old process would then look better than it is. */
const SURGE_FACTOR = 1.25
const RATE_MEAN_MS = 3_000
/** The new processes leak if they have grown this often in a row, to twice the memory of the old ones and the margin. */
const GROWTHS_MIN = 3
const GROWTH_INTERVAL_MS = 2_000
/** A copy may jump this often, as when it starts, loads a model, or runs another program. A leak takes many like steps. */
const JUMPS_MAX = 3
/** A new copy may be slow at first, as when it compiles its pages. */
const SILENT_MS = 10_000
const REQUEST_KINDS: readonly EventKind[] = ['request', 'task', 'command']
const MEBIBYTE = 2 ** 20
export const MEMORY_MARGIN_BYTES = 64 * MEBIBYTE

/** The memory of the hosts, of the pools, or of the copies of a command on one node. */
class MemoryCurve {
  #old: MemoryUse = { bytes: 0, workers: 1 }
  #last = { bytes: Number.POSITIVE_INFINITY, atMs: Number.NEGATIVE_INFINITY }
  #growths = 0
  /** The largest growths of a copy, with its first size, in falling order. */
  #stepsBytes: number[] = []
  readonly #isOfCopy: boolean

  constructor(isOfCopy: boolean) {
    this.#isOfCopy = isOfCopy
  }

  /** Returns the figures if the new code leaks. */
  add({ old, new: fresh }: Record<Side, MemoryUse>, nowMs: number): string | undefined {
    this.#old = {
      bytes: Math.max(this.#old.bytes, old.bytes),
      workers: Math.max(this.#old.workers, old.workers),
    }
    const grownBytes = fresh.bytes - this.#last.bytes
    if (nowMs - this.#last.atMs < GROWTH_INTERVAL_MS || Math.abs(grownBytes) < MEBIBYTE)
      return undefined
    this.#growths = grownBytes > 0 ? this.#growths + 1 : 0
    this.#last = { bytes: fresh.bytes, atMs: nowMs }
    const usualBytes = Math.max(
      this.#old.bytes * Math.max(1, fresh.workers / this.#old.workers),
      this.#isOfCopy ? this.#addStep(Number.isFinite(grownBytes) ? grownBytes : fresh.bytes) : 0,
    )
    if (this.#growths < GROWTHS_MIN || fresh.bytes < 2 * usualBytes + MEMORY_MARGIN_BYTES)
      return undefined
    const [now, before] = [fresh, this.#old].map(({ bytes }) => Math.round(bytes / MEBIBYTE))
    return `by ${now} MiB so far; the old code needed ${before} MiB`
  }

  /** Returns the memory that the copy has taken in jumps. */
  #addStep(bytes: number): number {
    this.#stepsBytes = [...this.#stepsBytes, bytes].sort((a, b) => b - a).slice(0, JUMPS_MAX + 1)
    const jumpBytesMin = 2 * Math.max(0, this.#stepsBytes.at(-1)!)
    return this.#stepsBytes.reduce((sum, step) => sum + (step > jumpBytesMin ? step : 0), 0)
  }
}

export interface Circumstances {
  /** The old code has most of the workers. */
  readonly isFirstShare: boolean
  /** Workers or tasks are changing their code for the next stage. */
  readonly isChanging: boolean
  readonly mayProbe: boolean
  /** No later stage gives the new code more requests. */
  readonly isLastStage?: boolean
  /** Classes whose workers cannot return to the old code. */
  readonly oneWay: readonly string[]
  readonly applications?: readonly string[]
  readonly commands?: readonly CommandFacts[]
  /** Classes and tasks that the old release lacks. An old process that gets their work loads the new code for it. */
  readonly added?: readonly string[]
}

export class Verdict {
  readonly #groups = new Map<string, Group>()
  readonly #handled = new HandledErrors()
  readonly #memory = new Map<string, MemoryCurve>()
  readonly #crashes = new Map<string, NodeReport['crashes']>()
  /** Turns per millisecond: the recent mean, and the sums of the time before all workers had the new code. */
  readonly #traffic = { recent: 0, usualTurns: 0, usualMs: 0 }
  readonly #silentSinceMs = new Map<Group, number>()
  /** The groups that hold the last stage, because the new code has failed all their requests so far. */
  readonly #outages = new Map<Group, { readonly isAlone: boolean }>()
  #lastMs: number | undefined
  #warmMs = 0
  #hasServed = false

  /** Returns a finding if the new code is clearly worse. */
  round(
    reports: readonly NodeReport[],
    circumstances: Circumstances,
    nowMs: number,
  ): Finding | undefined {
    const {
      isFirstShare,
      isChanging,
      mayProbe,
      oneWay,
      added = [],
      applications = [],
      commands = [],
    } = circumstances
    const commandOf = ({ kind, name }: Tally | Group): CommandFacts | undefined =>
      kind === 'command' ? commands.find((each) => each.name === name) : undefined
    const isAdded = (work: Tally | Group): boolean =>
      work.kind === 'command' ? commandOf(work)?.isAdded === true : added.includes(work.name)
    if (this.#isSurge(reports, isFirstShare, nowMs) || isChanging) this.#warmMs = nowMs + WARM_UP_MS
    this.#handled.add(reports, nowMs)
    for (const side of ['old', 'new'] as const) {
      for (const { node, tallies } of reports)
        for (const tally of tallies[side])
          this.#add(this.#handled.excuse(tally), node, isAdded(tally) ? 'new' : side, nowMs)
    }
    const groups = this.#all
    // Work that the new code has not met yet may be repaired. A migration cannot wait to find that out.
    const oldRateOf = (group: Group): number =>
      oneWay.length > 0 && isFirstShare ? group.metOldRate : group.lastingOldRate
    const isRepair = repairs(groups, oldRateOf)
    const taken = (worker: string): boolean => isSuspect(groups, worker)
    for (const group of groups) {
      this.#noteSilence(group, nowMs)
      if (nowMs - (this.#silentSinceMs.get(group) ?? nowMs) >= SILENT_MS) return silenceOf(group)
    }
    this.#outages.clear()
    const isBusy = reports.some((report) => report.isBusy)
    for (const group of groups) {
      const isStateless = group.kind === 'task' || group.kind === 'command'
      const isOneWay = !isStateless && oneWay.includes(group.name)
      // Such workers have all been migrated by now, and no old code is left to compare them with.
      if (isOneWay && !isFirstShare) continue
      if (isRepair || repairs([group], oldRateOf)) {
        // A probe would send clients back to the code that fails more.
        for (const suspicion of group.suspicions) suspicion.probe = undefined
        continue
      }
      // Every task and class can take requests, but the old class may have no handler for other events.
      const isAlone = commandOf(group)?.stopsFirst === true
      const mayBeNew = isAdded(group) || isAlone || (!isStateless && group.kind !== 'request')
      const isApplication = !isStateless && applications.includes(group.name)
      const how = { isStateless, isOneWay, isApplication, isAlone, mayBeNew, mayProbe, taken }
      const mayBeCold = isBusy && group.mayBeCold
      const convicting = group.suspicions.find((each) => each.round(nowMs, { ...how, mayBeCold }))
      if (convicting) return findingOf(group, convicting)
      if (isOneWay || !REQUEST_KINDS.includes(group.kind)) continue
      const hasNoRival = isAlone || isApplication || isAdded(group)
      const outage = group.outage.judge(failuresOf(group.old), hasNoRival, nowMs)
      if (outage === 'worse') return findingOf(group, group.suspicions[0]!)
      if (outage && circumstances.isLastStage) this.#outages.set(group, { isAlone: hasNoRival })
    }
    const leak = this.#leak(reports, nowMs)
    // The turns that a crash ends are not counted, so code that crashes only seems to fail less.
    return this.#crash(reports) ?? (isRepair ? undefined : leak)
  }

  /** What is being probed. */
  get doubt(): string | undefined {
    const probed = this.#all.find(
      (group) =>
        this.#silentSinceMs.has(group) ||
        this.#outages.has(group) ||
        group.suspicions.some(({ probe }) => probe),
    )
    return probed && textOf(probed)
  }

  placements(nowMs: number): Placements {
    const failing = [...this.#outages].flatMap(([group, { isAlone }]) =>
      !isAlone && group.outage.awaitedSide === 'old' ? group : [],
    )
    // A probe would take half of the few requests away from the new code.
    const probed = this.#all.filter(
      (group) => !this.#outages.has(group) || group.outage.awaitedSide !== 'new',
    )
    return placementsOf(probed, failing, nowMs)
  }

  get missingWorkers(): string[] {
    return missingWorkersOf(this.#all)
  }

  get comparisons(): Comparison[] {
    return comparisonsOf(this.#all)
  }

  unseen(facts: Parameters<typeof unseenOf>[1]): string[] {
    return unseenOf(this.#all, facts)
  }

  /** Counts turns after an undo. Returns a finding if the old code fails more often than it did. */
  relapse(reports: readonly NodeReport[]): Finding | undefined {
    for (const tally of reports
      .flatMap(({ tallies }) => tallies.old)
      .map((each) => this.#handled.excuse(each))) {
      const after = this.#groupOf(tally)?.after
      if (!after) continue
      addTurns(after, tally)
      after.error ??= tally.error
    }
    const relapsed = this.#all.find(({ after, old }) => {
      const now = failuresOf(after)
      return now.bad >= 2 && isWorse(now, failuresOf(old), SUSPICIOUS_SURPRISE)
    })
    return relapsed && relapseOf(relapsed)
  }

  #add(tally: Tally, node: string, side: Side, nowMs: number): void {
    const group = this.#groupOf(tally)
    for (const suspicion of group?.suspicions ?? []) {
      // Without its quick turns, a repeated probe would convict.
      if (suspicion.measure === 'failures' || nowMs >= this.#warmMs || suspicion.probe?.isRepeated)
        suspicion.add(tally, node, side, nowMs)
    }
    group?.outage.add(tally, side, nowMs)
    this.#hasServed ||= side === 'new'
    group?.count(tally, side, !this.#hasServed)
  }

  get #all(): Group[] {
    return [...this.#groups.values()]
  }

  /** A `start` that fails also fails the event that follows it, so other turns are left out. */
  #groupOf(tally: Tally): Group | undefined {
    if (tally.kind === 'other') return undefined
    const key = `${tally.kind} ${tally.name}`
    if (!this.#groups.has(key)) this.#groups.set(key, new Group(tally))
    return this.#groups.get(key)
  }

  /** Nothing ends the requests to a copy that hangs. A few clients then all wait for it, and a probe would get no more turns. */
  #noteSilence(group: Group, nowMs: number): void {
    const { turns, overdue = 0, overdueEnded = 0 } = group.new
    const hanging = new Share().add(overdue, turns)
    const usual = new Share().add(group.old.overdue ?? 0, failuresOf(group.old).all)
    const hasAnswered = overdue < turns || overdueEnded > 0
    if (group.kind !== 'command' || hasAnswered) this.#silentSinceMs.delete(group)
    else if (!this.#silentSinceMs.has(group) && isWorse(hanging, usual, CONVICTING_SURPRISE))
      this.#silentSinceMs.set(group, nowMs)
  }

  #isSurge(reports: readonly NodeReport[], isFirstShare: boolean, nowMs: number): boolean {
    const traffic = this.#traffic
    const elapsedMs = Math.max(1, nowMs - (this.#lastMs ?? nowMs))
    this.#lastMs = nowMs
    const tallies = reports.flatMap((report) => [...report.tallies.old, ...report.tallies.new])
    const turns = tallies.reduce((sum, tally) => sum + tally.turns, 0)
    traffic.recent +=
      (turns / elapsedMs - traffic.recent) * (1 - Math.exp(-elapsedMs / RATE_MEAN_MS))
    if (isFirstShare) {
      traffic.usualTurns += turns
      traffic.usualMs += elapsedMs
    }
    return !isFirstShare && traffic.recent * traffic.usualMs > SURGE_FACTOR * traffic.usualTurns
  }

  /** One crash convicts, unless the old code crashes too. */
  #crash(reports: readonly NodeReport[]): Finding | undefined {
    for (const { node, crashes } of reports) this.#crashes.set(node, crashes)
    const all = (side: Side): string[] =>
      [...this.#crashes].flatMap(([node, crashes]) =>
        crashes[side].map((how) => `on ${node}, ${how}`),
      )
    const fresh = all('new')
    return fresh.length > 2 * all('old').length ? { reason: fresh[0]! } : undefined
  }

  #leak(reports: readonly NodeReport[], nowMs: number): Finding | undefined {
    for (const { node, memory, copyMemory = [] } of reports) {
      const uses = [
        ...(['host', 'pool'] as const).map(
          (role) => [`the new ${role} process`, memory[role]] as const,
        ),
        ...copyMemory.map((use) => [`a new copy of the command ${use.command}`, use] as const),
      ]
      for (const [what, use] of uses) {
        const name = `${what} on ${node}`
        const figures = this.#memory
          .getOrInsertComputed(name, () => new MemoryCurve('command' in use))
          .add(use, nowMs)
        if (figures) return { reason: `the memory of ${name} keeps growing, ${figures}` }
      }
    }
    return undefined
  }
}

/** Whether the new code would fail less than the old code if each had all the turns of these groups. */
function repairs(groups: readonly Group[], oldRateOf: (group: Group) => number): boolean {
  const unservedAt = (rateOf: (group: Group) => number): Share =>
    groups.reduce((share, group) => {
      const turns = failuresOf(group.old).all + failuresOf(group.new).all
      return share.add(rateOf(group) * turns, turns)
    }, new Share())
  return failsLess(
    unservedAt((group) => unservedOf(group.new).rate),
    unservedAt(oldRateOf),
  )
}
