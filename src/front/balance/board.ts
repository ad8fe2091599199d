/**
 * The board in shared memory. The front's main thread writes the data from gossip, and each shard
 * reads it at each pick, without messages or copies. Each member has one slot: its state, and the
 * cost of one more request there (`RequestPrices`).
 */

import type { Logger } from '../../base/log.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { KnownMember, MemberState, TrialPool } from '../../gossip/types.ts'
import { meanLoad } from '../../placement/cost.ts'
import { CONNECTIONS_PER_LOOP } from '../../placement/limits.ts'
import { RequestPrices } from '../../placement/request-prices.ts'
import { isAway } from '../../sickness/room.ts'

/** After a failed connection, a node costs this many times as much. The factor decays with this time constant. */
const FAILED_COST_FACTOR = 1_000
const FAILED_FADE_MS = 1_000
/** A node is crowded when its workers use more of their event loop than this, and its machine less of its CPU. */
const CROWDED_LOOP_MIN = 0.8
const CROWDED_CPU_MAX = 0.7
/** Two load reports whose times differ by less than this are the same one. */
const SAME_REPORT_MS = 1

/** A node that returns from a sickness gets tasks only for a moment of each period. */
const RETURNING_PERIOD_MS = 2_000
const RETURNING_OPEN_MS = 100

interface Entry {
  readonly slot: number
  /** The time of the last load report, and the number of reports so far. */
  reportedAtMs: number
  reportNumber: number
  /** When a shard last failed to connect to its pool. */
  failedAtMs: number
}

/** Writes the data from gossip to the board. Runs in the main thread of the front. */
export class BoardWriter {
  readonly #board: Board
  readonly #log: Logger
  readonly #entries = new Map<string, Entry>()
  /** Last time at which a node had a pool. */
  #lastPoolMs: number | undefined

  constructor(deps: { board: Board; log: Logger }) {
    this.#board = deps.board
    this.#log = deps.log
  }

  /** A shard could not connect to the node's pool: the node gets fewer new requests for a while. */
  failed(id: string, nowMs: number): void {
    const entry = this.#entries.get(id)
    if (entry !== undefined) entry.failedAtMs = nowMs
  }

  /**
   * Writes the current states and prices. Call this often, because prices change with the age of
   * the load reports. For `poolTimeoutMs` after the last pool has gone, or after the start of the
   * front, a new pool is expected.
   */
  refresh(members: readonly KnownMember[], nowMs: number, poolTimeoutMs = 0): void {
    const nodes = members.filter((member) => member.role === 'node')
    for (const member of nodes) this.#setState(member.id, member.state)
    const known = new Set(nodes.map((member) => member.id))
    for (const id of this.#entries.keys()) if (!known.has(id)) this.#setState(id, 'left')
    const open = openNodes(nodes, nowMs)
    if (open.length > 0 || this.#lastPoolMs === undefined) this.#lastPoolMs = nowMs
    this.#board.awaitsPool =
      nodes.length > 0 && open.length === 0 && nowMs - this.#lastPoolMs < poolTimeoutMs
    const loads = open.flatMap((member) => (member.load === undefined ? [] : [member.load]))
    const mean = meanLoad(loads)
    const slots: number[] = []
    for (const member of open) {
      const entry = this.#entry(member.id)
      if (entry === undefined) continue
      slots.push(entry.slot)
      if (member.load === undefined || mean === undefined) continue
      const { loop, cpu, cpuCapacity } = member.load
      this.#board.setCrowded(
        entry.slot,
        loop > CROWDED_LOOP_MIN && cpu < CROWDED_CPU_MAX * cpuCapacity,
      )
      this.#countReport(entry, nowMs - member.loadAgeMs)
      this.#board.prices.write(entry.slot, member.load, {
        ageMs: member.loadAgeMs,
        mean,
        nMachines: open.length,
        costFactor: 1 + FAILED_COST_FACTOR * Math.exp((entry.failedAtMs - nowMs) / FAILED_FADE_MS),
        reportNumber: entry.reportNumber,
      })
    }
    this.#board.prices.setOpen(slots)
  }

  /** The data about the nodes among `members` that shards need. */
  views(members: readonly KnownMember[]): NodeView[] {
    return members.flatMap((member) => {
      const entry = member.role === 'node' ? this.#entry(member.id) : undefined
      if (entry === undefined) return []
      const { id, host, dataPort, meta } = member
      const { poolPort, hostPorts, release } = meta
      const hasSiblings = (meta.capacity?.connections ?? 0) > CONNECTIONS_PER_LOOP
      return [
        {
          id,
          slot: entry.slot,
          host,
          dataPort,
          poolPort,
          hostPorts,
          ...(hasSiblings && { hasSiblings }),
          ...(isAway(meta.sickness) && { isSick: true }),
          ...(isVacated(member) && { isVacated: true }),
          ...(release?.deploying && { isDeploying: true }),
          ...(release?.trialPool && { trialPool: release.trialPool }),
        },
      ]
    })
  }

  #setState(id: string, state: MemberState): void {
    const entry = this.#entry(id)
    if (entry !== undefined) this.#board.setState(entry.slot, state)
  }

  #countReport(entry: Entry, reportedAtMs: number): void {
    if (Math.abs(reportedAtMs - entry.reportedAtMs) <= SAME_REPORT_MS) return
    entry.reportedAtMs = reportedAtMs
    entry.reportNumber += 1
  }

  #entry(id: string): Entry | undefined {
    const known = this.#entries.get(id)
    if (known !== undefined) return known
    if (this.#entries.size >= SLOTS_MAX) {
      this.#log.warn(
        { node: id, slotsMax: SLOTS_MAX },
        `this front tracks at most ${SLOTS_MAX} nodes, so ${id} gets no requests`,
      )
      return undefined
    }
    const entry: Entry = {
      slot: this.#entries.size,
      reportedAtMs: Number.NEGATIVE_INFINITY,
      reportNumber: 0,
      failedAtMs: Number.NEGATIVE_INFINITY,
    }
    this.#entries.set(id, entry)
    return entry
  }
}

/** Whether a sick node has handed over all workers. Requests must not go there just to be told their new owners. */
export function isVacated({ meta, load }: KnownMember): boolean {
  return meta.sickness === 'out' && load?.workers === 0
}

export function takesTasks({ state, meta }: KnownMember): boolean {
  const isInService = !meta.cordoned && !meta.draining && meta.sickness !== 'out'
  return meta.poolPort > 0 && state === 'alive' && isInService
}

/**
 * Nodes with a pool that may get requests: alive ones that accept new work and whose load is known.
 * When there are none, any that may be alive, because a refusal would not help.
 */
function openNodes(nodes: readonly KnownMember[], nowMs: number): KnownMember[] {
  const pools = nodes.filter((member) => member.meta.poolPort > 0)
  const isReturningOpen = nowMs % RETURNING_PERIOD_MS < RETURNING_OPEN_MS
  const wanted = pools.filter(
    (member) => takesTasks(member) && (isReturningOpen || member.meta.sickness !== 'returning'),
  )
  const priced = wanted.filter((member) => member.load !== undefined)
  if (priced.length > 0) return priced
  if (wanted.length > 0) return wanted
  return pools.filter(isSeen)
}

/** Most members that a front can know since its start. */
export const SLOTS_MAX = 4_096

const STATES: readonly MemberState[] = ['left', 'unreachable', 'suspect', 'alive']
const PRICES_BYTES = Math.ceil(RequestPrices.byteLength(SLOTS_MAX) / 8) * 8

export class Board {
  readonly buffer: SharedArrayBuffer
  readonly prices: RequestPrices
  readonly #states: Int32Array
  readonly #awaited: Int32Array
  readonly #crowded: Uint8Array

  /** `buffer`: of another thread's `Board`, to share it. */
  constructor(buffer = new SharedArrayBuffer(PRICES_BYTES + SLOTS_MAX * 5 + 4)) {
    this.buffer = buffer
    this.prices = new RequestPrices(buffer, SLOTS_MAX)
    this.#states = new Int32Array(buffer, PRICES_BYTES, SLOTS_MAX)
    this.#awaited = new Int32Array(buffer, PRICES_BYTES + SLOTS_MAX * 4, 1)
    this.#crowded = new Uint8Array(buffer, PRICES_BYTES + SLOTS_MAX * 4 + 4, SLOTS_MAX)
  }

  /** No node has a pool now, but one is expected: the only node restarts, or has just started. */
  get awaitsPool(): boolean {
    return Atomics.load(this.#awaited, 0) === 1
  }

  set awaitsPool(awaits: boolean) {
    Atomics.store(this.#awaited, 0, awaits ? 1 : 0)
  }

  state(slot: number): MemberState {
    return STATES[Atomics.load(this.#states, slot)]!
  }

  /** Whether tasks should run in a pool and not beside the workers: their event loop is busy, and other cores are free. */
  isCrowded(slot: number): boolean {
    return this.#crowded[slot] === 1
  }

  setCrowded(slot: number, isCrowded: boolean): void {
    this.#crowded[slot] = isCrowded ? 1 : 0
  }

  setState(slot: number, state: MemberState): void {
    Atomics.store(this.#states, slot, STATES.indexOf(state))
  }
}

/** The main thread sends it for each new node, and again when it changes. */
export interface NodeView {
  readonly id: string
  readonly slot: number
  readonly host: string
  readonly dataPort: number
  /** 0 while the node has no pool. */
  readonly poolPort: number
  /** Ports of its host processes, except those that run a single dedicated worker. */
  readonly hostPorts: readonly number[]
  /** All its hosts take new workers, not only the first. */
  readonly hasSiblings?: boolean
  /** It has left service by itself. */
  readonly isSick?: boolean
  /** See `isVacated`. */
  readonly isVacated?: boolean
  /** Some of its hosts may have newer code than its pool. */
  readonly isDeploying?: boolean
  readonly trialPool?: TrialPool
}
