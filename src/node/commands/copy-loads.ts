/**
 * Measures the counted copies of this node, and stands between its claims and the rebalancer. Gossip cannot say what a
 * node would use without a copy, or with one more. So each node writes its figures beside the claims, where they add up.
 */
import type { Clock } from '../../base/world.ts'
import type { CopyMove, CopyRound, MovableCopy } from '../../placement/copy-moves.ts'
import { NO_DEMAND } from '../../placement/cost.ts'
import { STARVED_STRETCH, USHER } from '../../placement/limits.ts'
import { isAbove } from '../../placement/memory-limits.ts'
import type { Peer } from '../../placement/types.ts'
import type { ClaimInfo } from '../../wire/copies.ts'
import type { MachineUse } from '../load/load-reporter.ts'
import { costsOf, withCopies } from './claim-taker.ts'
import {
  allows,
  type Claim,
  type Claims,
  copiesMaxOnMachine,
  move,
  NO_CLAIMS,
  placesOf,
  type Self,
  type Use,
  type Wish,
} from './claims.ts'
import type { CopyRunner } from './relay-process.ts'

/** After a start or a move, the figures are ignored for so long. */
const START_MS = 5_000
/** A mean counts from the first time on, and covers about the second. */
const MEAN_MS = { min: 4_000, max: 30_000 }
/** A shortage has to last so long. Time without it counts twice against it, so one that comes and goes never adds up. */
const LASTING_MS = { cpu: 60_000, memory: 3_000 }
/**
 * The node lacks CPU when this part of it is in use, and its copies want so many times what they get. What it has put up
 * with for long has to get clearly worse.
 */
const CROWDED = { used: 0.8, stretch: 1.15, stretchLater: 1.4 }
/** A node is at rest when no copy of its own, and no other node, has come or left for so long. */
const REST_MS = 300_000
/** At rest, a move for CPU has to pay for so long. On a node that is always full, any short job would tip it. */
const PAYING_MS = { min: 120_000, gapMax: 5_000 }
/** How long a copy stays after a move. The short time holds only for CPU, and only if its node has a new reason. */
const STAY_MS = { short: 3_600_000, long: 86_400_000 }
/** Other programs that use this part of the node are such a reason. */
const NEIGHBOUR = 1 / 3
/** `aries restart` drains one node after another. Nothing moves for so long after a drain has begun or ended. */
const AFTER_DRAIN_MS = 120_000
/** Figures are written again when they have changed by this part of the node, and no more often than this. */
const REPORT = { change: 0.05, pauseMs: 4_000 }
/** A round that comes later says nothing about the time in between. */
const STEP_MS_MAX = 3_000

export interface CopyLoadsDeps {
  readonly usageOf: CopyRunner['usageOf']
  /** See `LoadReporter`. */
  readonly machine: () => MachineUse | undefined
  readonly speed: () => number
  readonly machineOf: (node: string) => string
  readonly drainingNodes: () => readonly string[]
  /** False during a deploy or an outage of the store. A late renewal of the lease is none: a node that is short has those. */
  readonly isCalm: () => boolean
  readonly clock: Clock
}

/** What `Copies` has of each generation of a command. */
export interface SeatedCode {
  readonly name: string
  readonly isCounted: boolean
  readonly seats: readonly {
    readonly index: number
    readonly isReady: boolean
    readonly copy: { readonly id: string } | undefined
  }[]
}

class Mean {
  #value = 0
  #ms = 0

  get value(): number | undefined {
    return this.#ms >= MEAN_MS.min ? this.#value : undefined
  }

  add(sample: number, ms: number): void {
    this.#ms = Math.min(MEAN_MS.max, this.#ms + ms)
    if (ms > 0) this.#value += ((sample - this.#value) * ms) / this.#ms
  }
}

interface Meter {
  readonly name: string
  cpu: Mean
  readyMs: number
  memoryBytes: number
  firstBytes: number | undefined
}

const nameOf = ({ command, index }: Pick<Claim, 'command' | 'index'>): string =>
  `${command}/${index}`

export class CopyLoads {
  readonly #deps: CopyLoadsDeps
  readonly #node: string
  #table = NO_CLAIMS
  #wishes: readonly Wish[] = []
  /** By the id of the copy. */
  #meters = new Map<string, Meter>()
  #otherCpu = new Mean()
  /** How many times their use the copies want. */
  readonly #stretch = new Mean()
  readonly #lackedMs = { cpu: 0, memory: 0 }
  /** The memory of copies that are ending. */
  #freedBytes = 0
  #sampledMs: number | undefined
  /** When a copy last came or left. */
  #changedMs = 0
  #joinedMs = 0
  /** When the node last had CPU to spare. */
  #sparedMs = 0
  #paying = { sinceMs: 0, lastMs: Number.NEGATIVE_INFINITY }
  #reportedMs = Number.NEGATIVE_INFINITY
  #drains = { nodes: '', sinceMs: Number.NEGATIVE_INFINITY }
  /** With the places of all copies when it was proposed. */
  #proposed: { readonly move: CopyMove; readonly places: string } | undefined

  constructor(deps: CopyLoadsDeps, node: string) {
    this.#deps = deps
    this.#node = node
  }

  /** Call it whenever the claims have been read. */
  learn(table: Claims, wishes: readonly Wish[], codes: readonly SeatedCode[]): void {
    const { clock, drainingNodes, isCalm } = this.#deps
    const nowMs = clock.nowMs()
    const ms = nowMs - (this.#sampledMs ?? Number.NEGATIVE_INFINITY)
    const nodes = drainingNodes().toSorted().join()
    if (nodes !== this.#drains.nodes) this.#drains = { nodes, sinceMs: nowMs }
    const isUpset = this.#sampledMs === undefined || !isCalm()
    if (isUpset) Object.assign(this.#lackedMs, { cpu: 0, memory: 0 })
    const hasChanged =
      table !== this.#table && placesOf(this.#own(table)) !== placesOf(this.#own(this.#table))
    if (isUpset || hasChanged) {
      this.#changedMs = nowMs
      this.#otherCpu = new Mean()
      for (const meter of this.#meters.values()) meter.cpu = new Mean()
    }
    const isNew = (node: string): boolean => this.#table.otherCpu?.[node] === undefined
    if (Object.keys(table.otherCpu ?? {}).some(isNew)) this.#joinedMs = nowMs
    this.#table = table
    this.#wishes = wishes
    this.#sampledMs = nowMs
    this.#sample(codes, Math.min(STEP_MS_MAX, ms))
  }

  /** What the rebalancer needs. Undefined: no copy has a reason to move now. */
  round(self: Peer, peers: readonly Peer[]): CopyRound | undefined {
    const { clock, machine, machineOf, isCalm } = this.#deps
    const lacks = (['memory', 'cpu'] as const).filter(
      (what) => this.#lackedMs[what] >= LASTING_MS[what],
    )
    if (lacks.length === 0 || !isCalm()) return undefined
    const table = this.#withFigures(this.#table)
    const own = this.#own(table)
    const isSettled = this.#otherCpu.value !== undefined && !own.some(({ next }) => next)
    if (!isSettled || clock.nowMs() - this.#drains.sinceMs < AFTER_DRAIN_MS) return undefined
    const { memoryBytes, memoryBytesMax } = machine()!
    // The event loop of workers means nothing to a copy.
    const loadOf = (peer: Peer) => ({ ...withCopies(peer, table, clock.wallMs()), loop: 0 })
    const memory = { memoryBytes: memoryBytes - this.#freedBytes, memoryBytesMax }
    const ownLoad = loadOf(self)
    const ownOtherCpu = table.otherCpu![self.id]!
    // Programs that fill the node show only with the CPU that they get, but they wait as the copies do.
    if (ownOtherCpu > CROWDED.used * ownLoad.cpuCapacity)
      ownLoad.cpu += ownOtherCpu * ((this.#stretch.value ?? 1) - 1)
    return {
      lacks,
      self: { id: self.id, loadAgeMs: 0, load: { ...ownLoad, ...memory } },
      peers: peers.flatMap((peer) => {
        const { id, isAvoided } = peer
        const otherCpu = table.otherCpu?.[id]
        if (isAvoided || otherCpu === undefined) return []
        const load = loadOf(peer)
        // Other programs, and the copies of a node on the same machine, show only with the CPU that they get.
        const hidden = machineOf(id) === machineOf(self.id) ? load.cpu : otherCpu
        return { id, load, loadAgeMs: 0, isCpuUnclear: hidden > CROWDED.used * load.cpuCapacity }
      }),
      copies: own.flatMap((claim) => this.#movable(claim)),
    }
  }

  /** The move begins with the next write, unless another copy has moved by then. */
  propose(move: CopyMove): void {
    const nowMs = this.#deps.clock.nowMs()
    if (nowMs - this.#paying.lastMs > PAYING_MS.gapMax) this.#paying.sinceMs = nowMs
    this.#paying.lastMs = nowMs
    const isEarly = this.#isAtRest && nowMs - this.#paying.sinceMs < PAYING_MS.min
    if (move.why === 'rebalance' && isEarly) return
    this.#proposed = { move, places: placesOf(this.#table.claims) }
  }

  /** The claims with the figures and the move of this node. `isOpen`: it takes copies, and there is another node. */
  apply(table: Claims, self: Self, isOpen: boolean): Claims {
    const proposed = this.#proposed
    this.#proposed = undefined
    const isCalm = isOpen && this.#deps.isCalm()
    const isVoid = (node: string): boolean => (node === self.node ? !isCalm : self.isGone(node))
    const kept = Object.entries(table.otherCpu ?? {}).filter(([node]) => !isVoid(node))
    const cleared = { ...table, otherCpu: kept.length > 0 ? Object.fromEntries(kept) : undefined }
    if (!isCalm) return cleared
    const fresh = this.#withFigures(cleared)
    if (proposed && proposed.places === placesOf(table.claims))
      return { ...fresh, claims: withMove(fresh.claims, proposed.move, self) }
    const nowMs = this.#deps.clock.nowMs()
    if (nowMs - this.#reportedMs < REPORT.pauseMs || !this.#differ(cleared, fresh)) return cleared
    this.#reportedMs = nowMs
    return fresh
  }

  /** The memory that the counted copies of a node have reported. */
  bytesOn(node: string): number {
    const claims = this.#table.claims.filter((claim) => claim.node === node)
    return claims.reduce((sum, { use }) => sum + (use?.memoryBytes ?? 0), 0)
  }

  /** For `aries explain`. */
  get infos(): ClaimInfo[] {
    const wallMs = this.#deps.clock.wallMs()
    return this.#withFigures(this.#table).claims.flatMap((claim) => {
      const { command, index, node, sinceMs, next, reason, use } = claim
      if (node !== this.#node) return []
      const ageMs = Math.max(0, Math.round(wallMs - sinceMs))
      return { command, index, ageMs, next, reason, use, stays: this.#whyStays(claim) }
    })
  }

  get #isAtRest(): boolean {
    return this.#deps.clock.nowMs() - Math.max(this.#changedMs, this.#joinedMs) > REST_MS
  }

  #own({ claims }: Claims): Claim[] {
    return claims.filter(({ node, next }) => node === this.#node || next === this.#node)
  }

  #sample(codes: readonly SeatedCode[], ms: number): void {
    const { clock, machine, speed, usageOf } = this.#deps
    const whole = machine()
    if (!whole) return
    const isSettled = clock.nowMs() - this.#changedMs >= START_MS
    const claimed = new Set(this.#own(this.#table).map(nameOf))
    const meters = this.#meters
    this.#meters = new Map()
    this.#freedBytes = 0
    let [used, wanted] = [0, 0]
    for (const { name: command, seats } of codes.filter(({ isCounted }) => isCounted)) {
      for (const { index, isReady, copy } of seats) {
        const usage = copy && usageOf(copy.id)
        if (!usage) continue
        const { cpu, wantedCpu = cpu, memoryBytes } = usage
        const name = nameOf({ command, index })
        used += cpu
        wanted += wantedCpu
        if (!claimed.has(name)) this.#freedBytes += memoryBytes
        if (!claimed.has(name) || !isReady) continue
        const meter = meters.get(copy.id) ?? newMeter(name)
        this.#meters.set(copy.id, meter)
        meter.readyMs += ms
        meter.memoryBytes = memoryBytes
        if (meter.readyMs < START_MS) continue
        meter.firstBytes ??= memoryBytes
        // A program with a backlog never sleeps, however little more it needs.
        if (isSettled) meter.cpu.add(speed() * Math.min(wantedCpu, STARVED_STRETCH * cpu), ms)
      }
    }
    // The memory of a copy that has ended, or was killed, is about to be free.
    if (meters.keys().some((id) => !this.#meters.has(id))) this.#lackedMs.memory = 0
    if (!isSettled) return
    this.#otherCpu.add(speed() * (whole.cpu - used), ms)
    this.#stretch.add(used > 0 ? Math.min(STARVED_STRETCH, wanted / used) : 1, ms)
    const isFull = whole.cpu > CROWDED.used * whole.cores
    if (!isFull) this.#sparedMs = clock.nowMs()
    const isOld = this.#isAtRest && clock.nowMs() - this.#sparedMs > REST_MS
    const isLacking = {
      cpu: isFull && wanted > CROWDED[isOld ? 'stretchLater' : 'stretch'] * used,
      memory: isAbove(USHER.above, whole),
    }
    for (const what of ['cpu', 'memory'] as const) {
      const lackedMs = this.#lackedMs[what] + (isLacking[what] ? ms : -2 * ms)
      this.#lackedMs[what] = Math.max(0, Math.min(1.1 * LASTING_MS[what], lackedMs))
    }
  }

  #meterOf(claim: Claim): Meter | undefined {
    return this.#meters.values().find(({ name }) => name === nameOf(claim))
  }

  /** The claims with what this node has measured. */
  #withFigures(table: Claims): Claims {
    const otherCpu = this.#otherCpu.value
    if (otherCpu === undefined) return table
    const claims = table.claims.map((claim) => {
      const meter = claim.node === this.#node ? this.#meterOf(claim) : undefined
      if (meter?.cpu.value === undefined) return claim
      return { ...claim, use: { cpu: rounded(meter.cpu.value), memoryBytes: meter.memoryBytes } }
    })
    return { ...table, claims, otherCpu: { ...table.otherCpu, [this.#node]: rounded(otherCpu) } }
  }

  #differ(old: Claims, fresh: Claims): boolean {
    if (old === fresh) return false
    const { cores, memoryBytesMax } = this.#deps.machine()!
    const changeOf = (a: Use | undefined, b: Use | undefined): number =>
      a && b
        ? Math.abs(a.cpu - b.cpu) / (cores * this.#deps.speed()) +
          Math.abs(a.memoryBytes - b.memoryBytes) / memoryBytesMax
        : Number(a !== b)
    const [before, after] = [old, fresh].map(({ otherCpu }) => {
      const cpu = otherCpu?.[this.#node]
      return cpu === undefined ? undefined : { cpu, memoryBytes: 0 }
    })
    const change = old.claims.reduce(
      (sum, { use }, i) => sum + changeOf(use, fresh.claims[i]!.use),
      changeOf(before, after),
    )
    return change > REPORT.change
  }

  #wishOf({ command }: Claim): Wish | undefined {
    return this.#wishes.find((wish) => wish.command === command)
  }

  /** Why it does not move for CPU. */
  #whyStays(claim: Claim): ClaimInfo['stays'] {
    if (this.#wishOf(claim)?.isSingle) return 'single'
    const { machine, speed } = this.#deps
    const hasNeighbour = (this.#otherCpu.value ?? 0) > NEIGHBOUR * speed() * (machine()?.cores ?? 1)
    const stayMs = STAY_MS[hasNeighbour || !this.#isAtRest ? 'short' : 'long']
    return this.#isWithin(claim.movedMs, stayMs) ? 'moved' : undefined
  }

  #isWithin(sinceMs: number | undefined, ms: number): boolean {
    return sinceMs !== undefined && this.#deps.clock.wallMs() - sinceMs < ms
  }

  #movable(claim: Claim): MovableCopy[] {
    const { machineOf } = this.#deps
    const [wish, meter] = [this.#wishOf(claim), this.#meterOf(claim)]
    if (!wish || claim.isLeaving || meter?.cpu.value === undefined) return []
    const { memoryBytes, firstBytes = memoryBytes, readyMs } = meter
    const siblings = this.#table.claims.filter(({ command }) => command === claim.command)
    const machines = Map.groupBy(siblings, ({ node, next }) => machineOf(next ?? node))
    const whyNot = (node: string) => (allows(wish, node) ? undefined : 'not in its pin')
    const copy = {
      id: nameOf(claim),
      demand: { ...NO_DEMAND, cpu: meter.cpu.value, memoryBytes },
      stateBytes: 0,
      ageMs: readyMs,
      stays: this.#whyStays(claim) !== undefined,
      affinity: { whyNot },
      grownBytes: memoryBytes - firstBytes,
      wasUshered: this.#isWithin(claim.usheredMs, STAY_MS.long),
      crowds: (node: string) =>
        machineOf(node) !== machineOf(this.#node) &&
        (machines.get(machineOf(node))?.length ?? 0) >= copiesMaxOnMachine(wish),
    }
    return [copy]
  }
}

function newMeter(name: string): Meter {
  return { name, cpu: new Mean(), readyMs: 0, memoryBytes: 0, firstBytes: undefined }
}

function withMove(claims: readonly Claim[], proposal: CopyMove, { wallMs }: Self): Claim[] {
  const { worker, to, why, costs } = proposal
  const claim = claims.find((each) => nameOf(each) === worker)!
  const times = { movedMs: wallMs, ...(why === 'usher' && { usheredMs: wallMs }) }
  return move(claims, claim, { why, to, costs: costsOf(costs) }, times)
}

const rounded = (cpu: number): number => Math.max(0, Math.round(1_000 * cpu) / 1_000)
