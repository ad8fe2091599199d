/** Tells the bad paths to single nodes, which are only named, from a fault of the member's own network. */
import type { Finding } from './compare.ts'
import { LATE_MS_MIN } from './figures.ts'
import { PARTNERS_MAX, type Probe, Probes, SLOW_ON_PATH_MIN, SLOWER_FACTOR } from './probes.ts'
import type { Other } from './room.ts'

/** The warning of a bad path outlasts its evidence by this time. */
const PATH_MS = 10_000
/** Between nodes, probes must be slow for this long, so that a single stall names no path. */
const LASTING_MS = 5_000
/** A node of which no member has brought news for so long is probably dead or stands still, although gossip may not say so yet. */
const SILENT_MS = 4_000

/** Slow probes that do not come in a row must recur for this long. */
const LOSSY_MS = 8_000
/** So many slow probes to one machine are no accident. */
const REPEATED_MIN = 2

/** What the member knows in this round. */
export interface PathRound {
  /** The nodes on other machines for a node, and all nodes for a front. */
  readonly nodes: readonly Other[]
  /** Of a front: how its requests fare at each target, beside those of the other fronts. */
  readonly findings: ReadonlyMap<string, Finding>
  /** The other machines that can be probed. */
  readonly places: ReadonlySet<string>
  readonly isSick: boolean
}

export class Paths {
  /** The evidence for each node to which only the path from this member is bad. */
  readonly bad = new Map<string, { readonly words: string; readonly atMs: number }>()
  /** Of a node: the paths to the machines of three nodes, or of both others, have become slow and stay so. */
  isOwnNetworkSlow = false
  /** The same for a longer time, in which some probes may have been quick. */
  isOwnNetworkLossy = false
  /** See `Report.hasSlowProbes`. */
  hasSlowProbes = false
  readonly #role: Other['role']
  readonly #probes = new Probes()
  /** Of a node: the time of the quickest probe to each machine that has a node. */
  readonly #quickestMs = new Map<string, number>()
  /** Since when `areSeveralSlow` holds. */
  #slowSinceMs: number | undefined

  constructor(role: Other['role']) {
    this.#role = role
  }

  probed(probe: Probe): void {
    const { place, ms } = probe
    if (this.#role === 'node' && Number.isFinite(ms)) {
      const quickestMs = Math.min(ms, this.#quickestMs.get(place) ?? ms)
      this.#quickestMs.set(place, quickestMs)
      if (ms > LATE_MS_MIN && ms < SLOWER_FACTOR * quickestMs) return
    }
    this.#probes.add(probe)
  }

  /** Whether recent probes to more than one machine were slow, which the bad link of one other machine does not explain. */
  get areSeveralSlow(): boolean {
    return new Set(this.#probes.slow.map(({ place }) => place)).size > 1
  }

  get losesPackets(): boolean {
    return this.#probes.showLoss
  }

  /** Holds long before the path is named, and also if all paths are slow. */
  isSlow(id: string): boolean {
    return this.bad.has(id) || this.#probes.slowTo(id).length >= REPEATED_MIN
  }

  /** Returns the nodes whose paths are worth further probes. */
  round(round: PathRound, nowMs: number): Other[] {
    const hosts = new Set(round.nodes.map(({ host }) => host))
    for (const place of this.#quickestMs.keys())
      if (!hosts.has(place)) this.#quickestMs.delete(place)
    for (const { id, silentMs = 0 } of round.nodes)
      if (silentMs >= SILENT_MS) this.#probes.forget(id)
    const isImplicated = this.#probes.implicate(round.places)
    this.#probes.endRound(nowMs)
    const nodes = round.nodes.filter((node) => !this.#isExplained(node, round))
    const suspects = nodes.filter(({ id }) =>
      this.#role === 'front'
        ? round.findings.get(id)?.level === 'clear'
        : this.#probes.slowTo(id).length > 0,
    )
    for (const { id } of suspects) {
      const words = this.#evidenceOf(id, round)
      if (words !== undefined) this.bad.set(id, { words, atMs: nowMs })
    }
    const holdsForAll = (isSlow: (host: string) => boolean): boolean => {
      const { size } = new Set(nodes.map(({ host }) => host).filter(isSlow))
      return isImplicated && size > 1 && size >= Math.min(PARTNERS_MAX, hosts.size)
    }
    this.isOwnNetworkSlow = holdsForAll((host) => areLasting(this.#probes.slowInRowAt(host)))
    this.#slowSinceMs = this.areSeveralSlow ? (this.#slowSinceMs ?? nowMs) : undefined
    this.isOwnNetworkLossy =
      holdsForAll((host) => this.#probes.slowAt(host).length >= REPEATED_MIN) &&
      this.#probes.slow.at(-1)!.atMs - this.#slowSinceMs! >= LOSSY_MS
    this.hasSlowProbes = isImplicated && this.#role === 'node'
    const isOwnFault = isImplicated || (round.isSick && this.#role === 'front')
    for (const [id, { atMs }] of this.bad) {
      const isOver = nowMs - atMs > PATH_MS || !nodes.some((node) => node.id === id)
      if (isOwnFault || isOver) this.bad.delete(id)
    }
    return suspects
  }

  /**
   * Whether the state of the node explains slow probes to it. Calls over a bad path can make both of its nodes sick, so
   * for a sick node the sickness of the other node is no explanation.
   */
  #isExplained(node: Other, { isSick }: PathRound): boolean {
    if (!node.isInService || !node.answersProbes || node.isLate) return true
    return node.sickness !== undefined && !(isSick && this.#role === 'node')
  }

  #evidenceOf(id: string, { findings }: PathRound): string | undefined {
    if (!this.#probes.isPathSlow(id)) return undefined
    if (this.#role === 'front') return findings.get(id)!.words
    return areLasting(this.#probes.slowTo(id)) ? this.#probes.describe(id) : undefined
  }
}

function areLasting(slow: readonly Probe[]): boolean {
  return slow.length >= SLOW_ON_PATH_MIN && slow.at(-1)!.atMs - slow[0]!.atMs >= LASTING_MS
}
