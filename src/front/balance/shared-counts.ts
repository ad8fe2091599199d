import { hashText } from '../../base/rendezvous.ts'
import type { FrontCounts } from '../../placement/target-loads.ts'
import { SLOTS_MAX } from './board.ts'
import { SharedSlots } from './shared-slots.ts'

/** Cells for the servers of upstreams. Before them, each slot of a node has one. */
const SERVER_CELLS = 16_384
const CELLS = SLOTS_MAX + SERVER_CELLS
/** Cells in which a server can be (set associativity). */
const WAYS = 16
/** Rows before those of the shards: totals, fingerprints, and the times of the last lookup. */
const COMMON_ROWS = 3

export interface CountBuffers {
  readonly requests: SharedArrayBuffer
  readonly slots: SharedArrayBuffer
}

/**
 * The requests in flight at each target, in memory that all shards of a front share. Shards that saw only their own
 * would queue at one server while another is idle. Each shard also keeps a row with its part, so that the successor
 * of a crashed one can take it back.
 */
export class SharedCounts implements FrontCounts {
  readonly totals: Int32Array
  readonly slots: SharedSlots
  readonly #fingerprints: Int32Array
  readonly #lookedUpSeconds: Int32Array
  readonly #own: Int32Array

  static buffer(shards: number): CountBuffers {
    const bytes = (COMMON_ROWS + shards) * CELLS * Int32Array.BYTES_PER_ELEMENT
    return { requests: new SharedArrayBuffer(bytes), slots: SharedSlots.buffer(CELLS, shards) }
  }

  constructor({ requests, slots }: CountBuffers, shard: number) {
    this.slots = new SharedSlots(CELLS, slots, shard)
    const row = (index: number): Int32Array =>
      new Int32Array(requests, index * CELLS * Int32Array.BYTES_PER_ELEMENT, CELLS)
    this.totals = row(0)
    this.#fingerprints = row(1)
    this.#lookedUpSeconds = row(2)
    this.#own = row(COMMON_ROWS + shard)
    for (const [cell, left] of this.#own.entries()) if (left !== 0) this.add(cell, -left)
  }

  add(cell: number, requests: number): void {
    Atomics.add(this.totals, cell, requests)
    this.#own[cell]! += requests
  }

  /**
   * The cell of a server, by `serverId`. A new server takes the cell that was looked up longest ago, so look up the
   * known ones first.
   */
  cellOf(id: string): number {
    const first = SLOTS_MAX + (hashText(id, 1) % (SERVER_CELLS / WAYS)) * WAYS
    // 0 is an empty cell.
    const fingerprint = hashText(id, 2) | 1
    const seconds = this.#lookedUpSeconds
    for (;;) {
      const seen = this.#fingerprints.slice(first, first + WAYS)
      let way = seen.indexOf(fingerprint)
      if (way < 0) way = seen.indexOf(0)
      if (way < 0) {
        const times = seconds.slice(first, first + WAYS)
        way = times.indexOf(Math.min(...times))
      }
      const cell = first + way
      // Another shard may be taking the cell, most likely for the same server.
      if (Atomics.compareExchange(this.#fingerprints, cell, seen[way]!, fingerprint) !== seen[way])
        continue
      seconds[cell] = Number(process.hrtime.bigint() / 1_000_000_000n)
      return cell
    }
  }
}
