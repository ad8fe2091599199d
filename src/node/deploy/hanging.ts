/** Tells a class that hangs from one that is only slow. Pure. */
import {
  type Aborted,
  type ClassEvidence,
  HUNG_MS,
  type SlowTurns,
  STUCK_WORKERS_MIN,
} from '../../wire/slow-turns.ts'

/** A worker is stuck when its turn has run for this long. So is a host process that is blocked. */
export const STUCK_MS = 10_000
/** A turn is neither stuck nor aborted until it has taken this many times as long as the turns that end. */
const USUAL_FACTOR = 1.5
/** How long a turn that has ended shows what is usual. */
const USUAL_MEMORY_MS = 300_000
/** How long a timeout counts, and how long other nodes are told what a deploy has found. */
const RECENT_MS = 60_000
const ABORTED_NAMES_MAX = 20

/** `all`: what each node knows about one class. Returns the time after which its turns are aborted, if the class hangs. */
export function abortAfterMs(all: readonly ClassEvidence[]): number | undefined {
  const patienceMs = USUAL_FACTOR * Math.max(...all.map(({ usualMs }) => usualMs))
  const stuck = all
    .flatMap(({ runningMs }) => runningMs)
    .filter((ms) => ms >= Math.max(STUCK_MS, patienceMs)).length
  const sumOf = (part: 'tried' | 'all'): number =>
    all.reduce((sum, { share }) => sum + (share?.[part] ?? 0), 0)
  // The first share of a trial is too small to have many stuck workers, but it stands for its class.
  const isShareStuck = stuck >= 2 && 2 * stuck > sumOf('tried') && sumOf('all') >= STUCK_WORKERS_MIN
  const hangs = stuck >= STUCK_WORKERS_MIN || isShareStuck || all.some((each) => each.hangs)
  return hangs ? Math.max(HUNG_MS, patienceMs) : undefined
}

/** What a node remembers of its slow turns. */
export class SlowTurnHistory {
  aborted: Aborted = { turns: 0, workers: [], hosts: 0 }
  /** By class. Each turn is later and shorter than the one before. */
  readonly #ended = new Map<string, { readonly seconds: number; readonly atMs: number }[]>()
  /** The last timeout of each class. */
  readonly #timeouts = new Map<string, { readonly generation: number; readonly atMs: number }>()
  #told: { readonly evidence: readonly ClassEvidence[]; readonly atMs: number } | undefined

  add(generation: number, reports: readonly SlowTurns[], nowMs: number): void {
    for (const { class: name, endedMs, hasTimedOut, aborted } of reports) {
      if (hasTimedOut) this.#timeouts.set(name, { generation, atMs: nowMs })
      if (endedMs > 0) {
        const seconds = Math.ceil(endedMs / 1_000)
        const longer = this.#endedLately(name, nowMs).filter((each) => each.seconds > seconds)
        this.#ended.set(name, [...longer, { seconds, atMs: nowMs }])
      }
      const { turns, workers, hosts } = this.aborted
      const latest = [...workers, ...aborted].slice(-ABORTED_NAMES_MAX)
      this.aborted = { turns: turns + aborted.length, workers: latest, hosts }
    }
  }

  onHostEnded(): void {
    this.aborted = { ...this.aborted, hosts: this.aborted.hosts + 1 }
  }

  /** New code is loaded as `generation`. Code that was refused may have had the same number. */
  begins(generation: number): void {
    this.#told = undefined
    for (const [name, timeout] of this.#timeouts)
      if (timeout.generation === generation) this.#timeouts.delete(name)
  }

  usualMs(name: string, nowMs: number): number {
    return 1_000 * (this.#endedLately(name, nowMs)[0]?.seconds ?? 0)
  }

  /** The generation of the code in which a turn of the class has lately timed out. */
  timedOutIn(name: string, nowMs: number): number | undefined {
    const timeout = this.#timeouts.get(name)
    return timeout && nowMs - timeout.atMs < RECENT_MS ? timeout.generation : undefined
  }

  /** Keeps the evidence for the other nodes, whose deploys may last longer than that of this node. */
  tell(evidence: readonly ClassEvidence[], nowMs: number): void {
    this.#told = { evidence, atMs: nowMs }
  }

  told(nowMs: number): readonly ClassEvidence[] {
    return this.#told && nowMs - this.#told.atMs < RECENT_MS ? this.#told.evidence : []
  }

  #endedLately(name: string, nowMs: number) {
    return (this.#ended.get(name) ?? []).filter(({ atMs }) => nowMs - atMs < USUAL_MEMORY_MS)
  }
}
