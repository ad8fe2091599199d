/** What nodes and fronts compare, and how their findings become evidence against the member itself. */
import { hashText } from '../base/rendezvous.ts'
import { BroughtTrouble } from './brought-trouble.ts'
import {
  type Comparison,
  compare,
  compareNode,
  type Doubt,
  type Finding,
  joined,
  worstOf,
} from './compare.ts'
import { type Figures, WINDOW_MS, type Window, Windows } from './figures.ts'
import type { Report } from './report.ts'
import { COMMITS, FIRST_TURNS, type Outcome } from './sampler.ts'
import type { Evidence } from './verdict.ts'

/** A node is compared with at most so many others, so that the effort grows linearly with the cluster. */
const PEERS_MAX = 8
/** No more figures than these fit into a report. */
const REPORTED_MAX = 8
/**
 * A front measures one round trip of its bad network, to the target. Its clients also connect and send through that
 * network, and each further loss doubles their wait. So a single retransmission, of 200 ms, has to count as late.
 */
const FRONT_WEIGHT = 4

/** The work that a member measures itself, and compares with what its peers report. */
export class OwnWork {
  readonly #role: 'node' | 'front'
  /** Of a node by kind, and of a front by target. */
  readonly #windows = new Windows()
  /** Of a front: the figures of ten to twenty seconds ago, and the newer ones that will replace them. */
  #past: readonly ReadonlyMap<string, Figures>[] = []
  #pastMs = Number.NEGATIVE_INFINITY

  constructor(role: 'node' | 'front') {
    this.#role = role
  }

  add(name: string, outcome: Outcome): void {
    this.#windows.add(name, outcome)
  }

  /** `isTroubled`: these figures must not become the yardstick. */
  endRound(nowMs: number, isTroubled: boolean): void {
    this.#windows.endRound(nowMs)
    if (this.#role === 'node' || isTroubled || nowMs - this.#pastMs < WINDOW_MS) return
    const now = new Map(this.#reported().map(([name, { figures }]) => [name, figures]))
    this.#past = [...this.#past.slice(-1), now]
    this.#pastMs = nowMs
  }

  get isEmpty(): boolean {
    return this.#windows.used.length === 0
  }

  /** What has failed so far is no evidence later. */
  endStreaks(): void {
    for (const { streak } of this.#windows.byName.values()) streak.end()
  }

  /** Whether the last round has had work. */
  get isWorking(): boolean {
    return [...this.#windows.byName.values()].some(({ hasNewWork }) => hasNewWork)
  }

  /** Of a node: see `Evidence.events`. */
  get events(): Evidence['events'] {
    const events = [...this.#windows.byName.values()]
      .flatMap(({ newest }) => newest)
      .filter(({ kind, isIncidental }) => kind !== COMMITS && !isIncidental)
    if (events.length === 0) return undefined
    return events.some(({ result }) => result === 'done') ? 'served' : 'unserved'
  }

  /** Undefined: there were none in the last seconds. */
  get commits(): Figures | undefined {
    const window = this.#windows.byName.get(COMMITS)
    return window?.isEmpty === false ? window.figures : undefined
  }

  get report(): NonNullable<Report['figures']> {
    return this.#reported().map(([name, { figures }]) => {
      const { rounds, units, typicalMs, leftOut } = figures
      return [hashText(name), { rounds, units, typicalMs, ...(leftOut && { leftOut }) }]
    })
  }

  /** By name. A front whose peers only stand by compares with its own past. */
  findings(peers: readonly Report[]): Map<string, Finding> {
    const findings = new Map<string, Finding>()
    for (const [name, window] of this.#reported()) {
      const hash = hashText(name)
      const theirs = peers.flatMap(({ figures = [] }) =>
        figures.flatMap(([of, each]) => (of === hash ? [each] : [])),
      )
      const past = theirs.length === 0 ? this.#past[0]?.get(name) : undefined
      const rule = this.#role === 'node' ? compareNode : compare
      const finding = rule(window, () => (past ? [past] : theirs), this.#how(name, past))
      if (finding) findings.set(name, finding)
    }
    return findings
  }

  #how(name: string, past: Figures | undefined): Comparison {
    const others = past ? 'before' : `on the other ${this.#role}s`
    if (this.#role === 'node') return { work: name, others, weight: 1 }
    return { work: `requests to ${name}`, others, weight: FRONT_WEIGHT }
  }

  /** Peers choose the same names, as far as they have the same work. */
  #reported(): [string, Window][] {
    const order = (name: string): number =>
      name === COMMITS ? -1 : (hashText(name) >>> 0) + (name.startsWith(FIRST_TURNS) ? 2 ** 32 : 0)
    const all = this.#windows.used.sort(([a], [b]) => order(a) - order(b))
    return all.slice(0, REPORTED_MAX)
  }
}

/** The requests and messages of a front at each node, by kind. */
export class NodeWork {
  readonly #byKind = new Map<string, { windows: Windows; trouble: BroughtTrouble }>()
  #roundMs = 0

  add(node: string, outcome: Outcome): void {
    let work = this.#byKind.get(outcome.kind)
    if (work === undefined) {
      work = { windows: new Windows(), trouble: new BroughtTrouble() }
      this.#byKind.set(outcome.kind, work)
    }
    if (work.trouble.counts(node, outcome, this.#roundMs)) work.windows.add(node, outcome)
  }

  /** `isOut`: whether the node has left service, after which it gets a new chance. */
  endRound(nowMs: number, isOut: (node: string) => boolean): void {
    this.#roundMs = nowMs
    for (const [kind, { windows, trouble }] of this.#byKind) {
      windows.endRound(nowMs)
      trouble.endRound(nowMs)
      for (const [node, { streak }] of windows.byName) if (isOut(node)) streak.end()
      if (windows.byName.size === 0 && trouble.isEmpty) this.#byKind.delete(kind)
    }
  }

  /** The worst finding for each node. `isPeer`: whether the second node is a yardstick for the first. */
  findings(isPeer: (node: string, other: string) => boolean): Map<string, Finding> {
    const findings = new Map<string, Finding>()
    for (const [kind, { windows }] of this.#byKind) {
      const { used } = windows
      const how = { work: kind.split('\t')[0]!, others: 'on the other nodes', weight: 1 }
      for (const [node, window] of used) {
        const peersOf = (): Figures[] => {
          const peers: Figures[] = []
          for (const [other, theirs] of used) {
            if (other !== node && isPeer(node, other)) peers.push(theirs.figures)
            if (peers.length === PEERS_MAX) break
          }
          return peers
        }
        const both = [findings.get(node), compareNode(window, peersOf, how)]
        const [worst, slowness] = [worstOf(both), joined(both.map((each) => each?.slowness))]
        if (worst) findings.set(node, slowness === undefined ? worst : { ...worst, slowness })
      }
    }
    return findings
  }
}

/**
 * Witnesses are the fronts that use a node, or the targets of a front. Those that accuse must outnumber those that find
 * the member well: a single witness may be at fault itself, or its path.
 */
export function vote(findings: readonly Finding[]): Evidence {
  const count = (...levels: Finding['level'][]): number =>
    findings.filter(({ level }) => levels.includes(level)).length
  const worst = worstOf(findings)
  return {
    level: count('worse', 'clear') > count('well') ? worst!.level : 'well',
    excess: findings.length === 0 ? undefined : excessOf(findings),
    words: worst?.words ?? '',
  }
}

/** What a node measures itself needs no second witness. Slow commits come first, because they slow all else. */
export function evidenceOfNode(own: ReadonlyMap<string, Finding>, voted: Evidence): Evidence {
  const commits = own.get(COMMITS)
  const asFinding = { ...voted, excess: voted.excess ?? 0 }
  const worst = commits?.level === 'clear' ? commits : worstOf([asFinding, ...own.values()])!
  const hasWork = own.size > 0 || voted.excess !== undefined
  return { ...worst, excess: hasWork ? excessOf([asFinding, ...own.values()]) : undefined }
}

/** The evidence that the workers of a node are slow: its own, or that of most fronts that use the node. */
export function slownessOfNode(
  own: ReadonlyMap<string, Finding>,
  ofFronts: readonly Finding[],
): Doubt | undefined {
  const accusing = ofFronts.filter(({ slowness }) => slowness !== undefined)
  const counted = 2 * accusing.length > ofFronts.length ? accusing : []
  return joined([...counted, ...own.values()].map(({ slowness }) => slowness))
}

function excessOf(findings: readonly Finding[]): number {
  return findings.reduce((sum, { excess }) => sum + Math.max(0, excess), 0)
}
