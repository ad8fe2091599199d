/**
 * Checks whether moves narrowed the difference in work as they promised. They do not where two nodes share a machine
 * without knowing it, or where the difference was noise. After each disappointment the node asks for twice the
 * difference before it moves work again.
 */
import type { LoadVector } from '../gossip/types.ts'
import { demandOn, scaleOf, totalDemand, withDemand } from './cost.ts'
import { levelOf } from './shares.ts'
import type { Caution, Demand, MoveProposal, Peer } from './types.ts'

/** By then the reports show the moves. */
const CHECKED_AFTER_MS = 4_000
/** A smaller change, as a fraction of a node, cannot be told from noise. Smaller promises add up until they reach it. */
const PROMISED_MIN = 0.04
/** Moves have kept their promise if they brought this part of it. */
const KEPT_PART = 1 / 3
/** With the default hysteresis that is half a node, so a full node still relieves itself on an idle one. */
const TIMES_MAX = 8
/** Caution is halved after this time without a disappointment. */
const FADES_MS = 120_000
/** It ends when the node's own utilisation differs by this much from that at the disappointment. */
const CHANGED = 0.3

export interface Loads {
  readonly self: Peer
  readonly peers: readonly Peer[]
  readonly nMachines: number
}

interface Promised {
  /** The lead of each target before the first move. */
  readonly leads: Map<string, number>
  /** The mix of CPU and event loop that the leads are priced for. */
  readonly mix: Demand
  readonly nMachines: number
  /** The work of the moved workers, and by how much they should narrow the leads, in the mean. */
  loop: number
  narrowing: number
  dueMs: number
}

interface Disappointment extends Omit<Caution, 'ageMs'> {
  readonly atMs: number
  readonly self: Peer
  readonly nMachines: number
}

export class Promises {
  #open: Promised | undefined
  #last: Disappointment | undefined

  /** Undefined: the node is as bold as usual. */
  caution(nowMs: number): Caution | undefined {
    if (!this.#last) return undefined
    const { peers, promised, brought, atMs } = this.#last
    const ageMs = Math.round(nowMs - atMs)
    const times = this.#last.times / 2 ** Math.floor(ageMs / FADES_MS)
    return times > 1 ? { times, peers, ageMs, promised, brought } : undefined
  }

  /** Notes what the moves of a round promise. `loads`: those before the moves. */
  made(moves: readonly MoveProposal[], loads: Loads, nowMs: number): void {
    const total = totalDemand(moves.map(({ demand }) => demand))
    if (total.loop === 0) return
    const { self, peers, nMachines } = loads
    const open = this.#open ?? {
      leads: new Map(),
      mix: total,
      nMachines,
      loop: 0,
      narrowing: 0,
      dueMs: 0,
    }
    const relieved = withDemand(self.load, total, -1)
    const byTarget = Map.groupBy(moves, ({ to }) => to)
    let narrowing = 0
    for (const [to, some] of byTarget) {
      const peer = peers.find(({ id }) => id === to)!
      const before = leadOf(self.load, peer, open)
      const sent = demandOn(peer, totalDemand(some.map(({ demand }) => demand)))
      const burdened = { ...peer, load: withDemand(peer.load, sent) }
      // A move for another reason than work promises no relief.
      if (before <= 0) continue
      narrowing += (before - leadOf(relieved, burdened, open)) / byTarget.size
      if (!open.leads.has(to)) open.leads.set(to, before)
    }
    if (narrowing === 0) return
    if (open.narrowing < PROMISED_MIN) open.dueMs = nowMs + CHECKED_AFTER_MS
    open.loop += total.loop
    open.narrowing += narrowing
    this.#open = open
  }

  /** Moves that did not happen promise nothing. */
  withdraw(moves: readonly MoveProposal[]): void {
    const open = this.#open
    if (!open) return
    const loop = Math.max(0, open.loop - totalDemand(moves.map(({ demand }) => demand)).loop)
    this.#open =
      loop > 0 ? { ...open, loop, narrowing: (open.narrowing * loop) / open.loop } : undefined
  }

  /** Call it once a round, with loads that have no moves under way. */
  check(loads: Loads, nowMs: number): void {
    if (this.#last && hasChanged(this.#last, loads)) this.#last = undefined
    const open = this.#open
    if (!open || nowMs < open.dueMs) return
    if (open.narrowing < PROMISED_MIN && nowMs < open.dueMs + CHECKED_AFTER_MS) return
    this.#open = undefined
    const targets = loads.peers.filter(({ id }) => open.leads.has(id))
    if (open.narrowing < PROMISED_MIN || targets.length === 0) return
    let brought = 0
    for (const peer of targets) {
      // A lead that has turned round is as bad as one that has stayed.
      const left = Math.abs(leadOf(loads.self.load, peer, open))
      brought += (open.leads.get(peer.id)! - left) / targets.length
    }
    const times = this.caution(nowMs)?.times ?? 1
    if (brought >= KEPT_PART * open.narrowing) {
      this.#last &&= { ...this.#last, times: this.#last.times / 2 }
      return
    }
    this.#last = {
      times: Math.min(TIMES_MAX, 2 * times),
      peers: targets.map(({ id }) => id),
      promised: open.narrowing,
      brought,
      atMs: nowMs,
      self: loads.self,
      nMachines: loads.nMachines,
    }
  }
}

/** How much less work costs on the peer, as a fraction of a node. */
function leadOf(self: LoadVector, peer: Peer, { mix, nMachines }: Promised): number {
  const pricing = { nMachines, scale: scaleOf([]) }
  return (
    levelOf('work', self, mix, pricing).height -
    levelOf('work', peer.load, demandOn(peer, mix), pricing).height
  )
}

/** Whether a node has come or gone, or this one has a very different load. */
function hasChanged(then: Disappointment, { self, nMachines }: Loads): boolean {
  const cpu = ({ load }: Peer): number => Math.min(1, load.cpu / load.cpuCapacity)
  const change = Math.max(
    // It fluctuates more, because it counts waiting.
    Math.abs(cpu(self) - cpu(then.self)) / 2,
    Math.abs(self.load.loop - then.self.load.loop),
  )
  return nMachines !== then.nMachines || change > CHANGED
}
