/** Judges new code by the reports of the nodes: see docs/adr/0060-trials.md. Pure. */
import {
  addTurns,
  type Comparison,
  type EventKind,
  type Finding,
  type MemoryUse,
  type NodeReport,
  noTurns,
  type Placements,
  type Side,
  type Tally,
  type TurnTotals,
} from '../../wire/trial.ts'
import { isWorse, Share } from './evidence.ts'
import { WORKERS_MAX } from './probe.ts'
import { Suspicion } from './suspicion.ts'

/** Latency does not count for this long after workers or tasks have changed their code, or after a surge. */
const WARM_UP_MS = 5_000
/** Traffic of this multiple of the usual one is a surge. An idle old process would then look better than it is. */
const SURGE_FACTOR = 1.25
const RATE_MEAN_MS = 3_000
/** Most probes end sooner, and need no further workers on the old code. */
const COMPARED_AFTER_MS = 2_000
/** The new processes leak if they have grown this often in a row, to twice the memory of the old ones and the margin. */
const GROWTHS_MIN = 3
const GROWTH_INTERVAL_MS = 2_000
const MEBIBYTE = 2 ** 20
export const MEMORY_MARGIN_BYTES = 64 * MEBIBYTE
/** With fewer turns, the new code counts as hardly tried. */
const SEEN_TURNS_MIN = 10
const LISTED_MAX = 50
const RELAPSE_SURPRISE = 7

const NOUNS: Readonly<Record<EventKind, string>> = {
  request: 'requests to',
  call: 'calls of',
  message: 'messages to',
  session: 'openings and closings of sessions of',
  alarm: 'alarms of',
  task: 'requests to the task',
  other: 'other turns of',
}

/** The turns of one kind of a class or task. */
class Group implements Comparison {
  readonly name: string
  readonly kind: EventKind
  readonly old = noTurns()
  readonly new = noTurns()
  readonly oldByWorker = new Map<string, TurnTotals>()
  readonly suspicions: readonly Suspicion[]
  /** The turns of the old code after an undo, and their first error. */
  readonly after: TurnTotals & { error?: string | undefined } = noTurns()

  constructor({ name, kind }: Tally) {
    this.name = name
    this.kind = kind
    const yardstick = { totals: this.old, byWorker: this.oldByWorker }
    this.suspicions = [new Suspicion('failures', yardstick), new Suspicion('latency', yardstick)]
  }

  get text(): string {
    return `${NOUNS[this.kind]} ${this.name}`
  }

  count(tally: Tally, side: Side): void {
    addTurns(this[side], tally)
    const { worker } = tally
    if (side === 'new' || worker === undefined) return
    const own = this.oldByWorker.get(worker) ?? noTurns()
    addTurns(own, tally)
    this.oldByWorker.delete(worker)
    this.oldByWorker.set(worker, own)
    if (this.oldByWorker.size > WORKERS_MAX)
      this.oldByWorker.delete(this.oldByWorker.keys().next().value!)
  }
}

/** The memory of the hosts or of the pools of one node. */
class MemoryCurve {
  #old: MemoryUse = { bytes: 0, workers: 1 }
  #last = { bytes: Number.POSITIVE_INFINITY, atMs: Number.NEGATIVE_INFINITY }
  #growths = 0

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
    const usualBytes = this.#old.bytes * Math.max(1, fresh.workers / this.#old.workers)
    if (this.#growths < GROWTHS_MIN || fresh.bytes < 2 * usualBytes + MEMORY_MARGIN_BYTES)
      return undefined
    const [now, before] = [fresh, this.#old].map(({ bytes }) => Math.round(bytes / MEBIBYTE))
    return `by ${now} MiB so far; the old code needed ${before} MiB`
  }
}

export interface Circumstances {
  /** The old code has most of the workers. */
  readonly isFirstShare: boolean
  /** Workers or tasks are changing their code for the next stage. */
  readonly isChanging: boolean
  readonly mayProbe: boolean
  /** Classes whose workers cannot return to the old code. */
  readonly oneWay: readonly string[]
}

export class Verdict {
  readonly #groups = new Map<string, Group>()
  readonly #memory = new Map<string, MemoryCurve>()
  readonly #crashes = new Map<string, NodeReport['crashes']>()
  /** Turns per millisecond: the recent mean, and the sums of the time before all workers had the new code. */
  readonly #traffic = { recent: 0, usualTurns: 0, usualMs: 0 }
  #lastMs: number | undefined
  #warmMs = 0

  /** Returns a finding if the new code is clearly worse. */
  round(
    reports: readonly NodeReport[],
    circumstances: Circumstances,
    nowMs: number,
  ): Finding | undefined {
    const { isFirstShare, isChanging, mayProbe, oneWay } = circumstances
    if (this.#isSurge(reports, isFirstShare, nowMs) || isChanging) this.#warmMs = nowMs + WARM_UP_MS
    for (const side of ['old', 'new'] as const) {
      for (const { node, tallies } of reports)
        for (const tally of tallies[side]) this.#add(tally, node, side, nowMs)
    }
    const taken = (worker: string): boolean =>
      this.#crossovers.some(({ suspects }) => suspects.includes(worker))
    for (const group of this.#groups.values()) {
      const isOneWay = group.kind !== 'task' && oneWay.includes(group.name)
      // Such workers have all been migrated by now, and no old code is left to compare them with.
      if (isOneWay && !isFirstShare) continue
      const how = { isTask: group.kind === 'task', isOneWay, mayProbe, taken }
      const convicting = group.suspicions.find((suspicion) => suspicion.round(nowMs, how))
      if (convicting) return findingOf(group, convicting)
    }
    return this.#crash(reports) ?? this.#leak(reports, nowMs)
  }

  /** What is being probed. */
  get doubt(): string | undefined {
    return [...this.#groups.values()].find(({ suspicions }) =>
      suspicions.some(({ probe }) => probe),
    )?.text
  }

  placements(nowMs: number): Placements {
    const on = (side: Side): string[] =>
      this.#crossovers.flatMap((each) =>
        each.suspects.filter((worker) => each.sideOf(worker) === side),
      )
    const compared = [...this.#groups.values()].filter(({ suspicions }) =>
      suspicions.some(({ probe }) => probe && nowMs - probe.beganMs >= COMPARED_AFTER_MS),
    )
    return { onOld: on('old'), onNew: on('new'), compared: compared.map(({ name }) => name) }
  }

  /** For each kind of turn that only the old code has met, a worker that has such turns and does well. */
  get missingWorkers(): string[] {
    return [...this.#groups.values()].flatMap((group) => {
      if (group.new.turns > 0) return []
      const healthy = [...group.oldByWorker].filter(([, totals]) => failuresOf(totals).bad === 0)
      return healthy.sort(([, a], [, b]) => b.turns - a.turns)[0]?.[0] ?? []
    })
  }

  get comparisons(): Comparison[] {
    const groups = [...this.#groups.values()].sort(
      (a, b) => failuresOf(b.new).bad - failuresOf(a.new).bad || a.text.localeCompare(b.text),
    )
    return groups
      .slice(0, LISTED_MAX)
      .map(({ name, kind, old, new: fresh }) => ({ name, kind, old, new: fresh }))
  }

  /** What the new code has not met often enough to be judged. `names`: all classes and tasks. */
  unseen(names: readonly string[]): string[] {
    const groups = [...this.#groups.values()]
    const silent = names.filter((name) => !groups.some((group) => group.name === name))
    const rare = groups.filter((group) => group.new.turns < SEEN_TURNS_MIN)
    const texts = [
      ...silent.map((name) => `no event for ${name}`),
      ...rare.map(
        ({ new: { turns }, text }) => `${turns === 0 ? 'none' : `only ${turns}`} of the ${text}`,
      ),
    ]
    return texts.slice(0, LISTED_MAX)
  }

  /** Counts turns after an undo. Returns a finding if the old code fails more often than it did. */
  relapse(reports: readonly NodeReport[]): Finding | undefined {
    for (const tally of reports.flatMap(({ tallies }) => tallies.old)) {
      const after = this.#groupOf(tally)?.after
      if (!after) continue
      addTurns(after, tally)
      after.error ??= tally.error
    }
    for (const { after, old, text } of this.#groups.values()) {
      const [now, before] = [failuresOf(after), failuresOf(old)]
      if (now.bad < 2 || !isWorse(now, before, RELAPSE_SURPRISE)) continue
      const reason = `${now.bad} of ${now.all} ${text} have failed since the undo, and ${before.bad} of ${before.all} failed with the old code before that`
      return { reason, ...(after.error !== undefined && { error: after.error }) }
    }
    return undefined
  }

  #add(tally: Tally, node: string, side: Side, nowMs: number): void {
    const group = this.#groupOf(tally)
    for (const suspicion of group?.suspicions ?? []) {
      if (suspicion.measure === 'failures' || nowMs >= this.#warmMs)
        suspicion.add(tally, node, side, nowMs)
    }
    group?.count(tally, side)
  }

  get #crossovers() {
    const suspicions = [...this.#groups.values()].flatMap((group) => group.suspicions)
    return suspicions.flatMap(({ probe }) => probe?.crossover ?? [])
  }

  /** A `start` that fails also fails the event that follows it, so other turns are left out. */
  #groupOf(tally: Tally): Group | undefined {
    if (tally.kind === 'other') return undefined
    const key = `${tally.kind} ${tally.name}`
    if (!this.#groups.has(key)) this.#groups.set(key, new Group(tally))
    return this.#groups.get(key)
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
    for (const { node, memory } of reports) {
      for (const role of ['host', 'pool'] as const) {
        const name = `the new ${role} process on ${node}`
        if (!this.#memory.has(name)) this.#memory.set(name, new MemoryCurve())
        const figures = this.#memory.get(name)!.add(memory[role], nowMs)
        if (figures) return { reason: `the memory of ${name} keeps growing, ${figures}` }
      }
    }
    return undefined
  }
}

function failuresOf({ failed, serverErrors, turns }: TurnTotals): Share {
  return new Share().add(failed + serverErrors, turns)
}

function findingOf(
  { text, old, new: fresh }: Group,
  { measure, error, slowMs }: Suspicion,
): Finding {
  if (measure === 'latency') {
    return {
      reason: `${text} hang or take over ${slowMs} ms with the new code, and not with the old`,
    }
  }
  const [now, before] = [failuresOf(fresh), failuresOf(old)]
  const reason = `${now.bad} of ${now.all} ${text} have failed with the new code, and ${before.bad} of ${before.all} with the old`
  return { reason, ...(error !== undefined && { error }) }
}
