/** The paths to nodes that are bad, although the networks of both ends are well. They are only named. */
import type { Finding } from './compare.ts'
import type { Probes } from './probes.ts'
import type { Other } from './room.ts'

/** The warning of a bad path outlasts its evidence by this time. */
const PATH_MS = 10_000
/** Between nodes, probes must be slow for this long, in which a machine that is dead or sick is seen as such. */
const LASTING_MS = 5_000

/** What the member knows in this round. */
export interface PathRound {
  /** The nodes on other machines for a node, and all nodes for a front. */
  readonly nodes: readonly Other[]
  /** Of a front: how its requests fare at each target, beside those of the other fronts. */
  readonly findings: ReadonlyMap<string, Finding>
  /** Its probes to several machines are slow. */
  readonly isImplicated: boolean
  readonly isSick: boolean
}

export class Paths {
  /** The evidence for each node to which only the path from this member is bad. */
  readonly bad = new Map<string, { readonly words: string; readonly atMs: number }>()
  readonly #role: Other['role']
  readonly #probes: Probes

  constructor(role: Other['role'], probes: Probes) {
    this.#role = role
    this.#probes = probes
  }

  /** Returns the nodes whose paths are worth further probes. */
  round(round: PathRound, nowMs: number): Other[] {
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
    const isOwnFault = round.isImplicated || (round.isSick && this.#role === 'front')
    for (const [id, { atMs }] of this.bad) {
      const isOver = nowMs - atMs > PATH_MS || !nodes.some((node) => node.id === id)
      if (isOwnFault || isOver) this.bad.delete(id)
    }
    return suspects
  }

  /** Calls over a bad path can make both of its nodes sick, so a sick node does not blame the sickness of the other. */
  #isExplained(node: Other, { isSick }: PathRound): boolean {
    if (!node.isInService || !node.answersProbes || node.isLate) return true
    return node.sickness !== undefined && !(isSick && this.#role === 'node')
  }

  #evidenceOf(id: string, { findings }: PathRound): string | undefined {
    if (!this.#probes.isPathSlow(id)) return undefined
    if (this.#role === 'front') return findings.get(id)!.words
    const slow = this.#probes.slowTo(id)
    return slow.at(-1)!.atMs - slow[0]!.atMs >= LASTING_MS ? this.#probes.describe(id) : undefined
  }
}
