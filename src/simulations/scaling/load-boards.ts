import type { VirtualClock } from '../../base/virtual-clock.ts'
import { type Random, randomInt } from '../../base/world.ts'
import { PAYLOAD_BYTES_MAX } from '../../gossip/envelope.ts'
import { PacketWriter } from '../../gossip/packet.ts'
import { type GossipTimes, PRESETS } from '../../gossip/presets.ts'
import type { LoadVector } from '../../gossip/types.ts'

export const PUBLISH_MS = 250
/** Number of past loads kept for each node, because a board may still refer to them. */
const KEPT = 128

interface LoadBoardsInit {
  readonly nodes: number
  /** Members without a load that only take part in gossip: fronts. */
  readonly fronts: number
  readonly loadOf: (node: number) => LoadVector
  readonly times?: GossipTimes
}

/**
 * The load boards of all members. Each sends its freshest rows to a few random others, as many as fit into a
 * datagram, like `gossip/board.ts`. Nodes have the first numbers, then fronts.
 */
export class LoadBoards {
  readonly rowsPerPacket: number
  readonly #clock: VirtualClock
  readonly #random: Random
  readonly #init: LoadBoardsInit
  readonly #times: GossipTimes
  readonly #members: number
  /** Sequence number of the newest load received, by member and node. 0: none. */
  readonly #newest: Uint32Array
  /** Time of the first published load, by node. */
  readonly #firstPublishedMs: Float64Array
  readonly #published: Uint32Array
  readonly #loads: (LoadVector | undefined)[]

  constructor(deps: { clock: VirtualClock; random: Random }, init: LoadBoardsInit) {
    const { nodes, fronts } = init
    this.#clock = deps.clock
    this.#random = deps.random
    this.#init = init
    this.#times = init.times ?? PRESETS.lan
    this.#members = nodes + fronts
    this.#newest = new Uint32Array(this.#members * nodes)
    this.#firstPublishedMs = new Float64Array(nodes)
    this.#published = new Uint32Array(nodes)
    this.#loads = Array.from({ length: nodes * KEPT })
    this.rowsPerPacket = rowsThatFit(init.loadOf(0))
    for (let node = 0; node < nodes; node++) {
      this.#firstPublishedMs[node] = this.#random.next() * PUBLISH_MS
      this.#clock.after(this.#firstPublishedMs[node]!, () => this.#publish(node))
    }
    for (let member = 0; member < this.#members; member++) {
      const phaseMs = this.#random.next() * this.#times.gossipIntervalMs
      this.#clock.after(phaseMs, () => this.#gossip(member))
    }
  }

  /** Number of the newest load of `node` that `member` has received. 0: none. */
  number(member: number, node: number): number {
    return this.#newest[member * this.#init.nodes + node]!
  }

  load(member: number, node: number): LoadVector | undefined {
    const number = this.number(member, node)
    return number === 0 ? undefined : this.#loads[node * KEPT + (number % KEPT)]
  }

  /** Milliseconds since the load was measured. Infinity when none was received. */
  ageMs(member: number, node: number): number {
    const number = this.number(member, node)
    if (number === 0) return Number.POSITIVE_INFINITY
    return this.#clock.nowMs() - this.#measuredAtMs(node, number)
  }

  #measuredAtMs(node: number, number: number): number {
    return this.#firstPublishedMs[node]! + (number - 1) * PUBLISH_MS
  }

  #publish(node: number): void {
    const number = this.#published[node]! + 1
    this.#published[node] = number
    this.#loads[node * KEPT + (number % KEPT)] = this.#init.loadOf(node)
    this.#newest[node * this.#init.nodes + node] = number
    this.#clock.after(PUBLISH_MS, () => this.#publish(node))
  }

  #gossip(member: number): void {
    const { gossipFanout, gossipIntervalMs } = this.#times
    const window = this.#freshestNodes(member)
    for (let i = 0; i < Math.min(gossipFanout, this.#members - 1); i++) {
      const drawn = randomInt(this.#random, this.#members - 1)
      const other = drawn < member ? drawn : drawn + 1
      for (const node of window) this.#receive(other, node, this.number(member, node))
    }
    this.#clock.after(gossipIntervalMs, () => this.#gossip(member))
  }

  #receive(member: number, node: number, number: number): void {
    const at = member * this.#init.nodes + node
    if (this.#newest[at]! < number) this.#newest[at] = number
  }

  /** Its own row, then the freshest ones. */
  #freshestNodes(member: number): number[] {
    const { nodes } = this.#init
    const best: number[] = []
    const born: number[] = []
    const most = Math.min(nodes, this.rowsPerPacket)
    for (let node = 0; node < nodes; node++) {
      const number = this.number(member, node)
      if (number === 0) continue
      const measuredAtMs =
        node === member ? Number.POSITIVE_INFINITY : this.#measuredAtMs(node, number)
      if (best.length === most && measuredAtMs <= born[most - 1]!) continue
      let at = Math.min(best.length, most - 1)
      while (at > 0 && born[at - 1]! < measuredAtMs) {
        best[at] = best[at - 1]!
        born[at] = born[at - 1]!
        at--
      }
      best[at] = node
      born[at] = measuredAtMs
    }
    return best
  }
}

/** Number of such rows that fit into one datagram beside the sender's own claim. */
function rowsThatFit(load: LoadVector): number {
  const writer = new PacketWriter(PAYLOAD_BYTES_MAX)
  const id = 'n1000'
  const boot = 1_700_000_000_000
  writer.begin({}, PAYLOAD_BYTES_MAX)
  const meta = {
    incarnation: 1,
    poolPort: 40_000,
    hostPorts: [40_001],
    cordoned: false,
    draining: false,
  }
  writer.claim({ id, state: 'alive', boot, version: 1, meta, accusers: [] })
  let rows = 0
  while (writer.load({ id, boot, seq: 10_000, ageMs: 1_000, urgency: 0, load })) rows++
  return rows
}
