/** The claims of a shard that has not renewed them for this long are ignored, because it is blocked or has crashed. */
const CLAIM_MS = 1_000

export const NO_CLAIM = 0

/** A time that all threads agree on. */
export function frontNowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

/**
 * The taken slots of the servers that have a `capacity`, in memory that all shards of a front share. A shard whose
 * requests wait for a server claims one slot of it, with the rank of the first of them. Requests of a later rank leave
 * that slot free. Only one is claimed, so that the shards need not take turns at a large server.
 */
export class SharedSlots {
  readonly #shard: number
  readonly #shards: number
  /** Ranks, by cell and then by shard. */
  readonly #claims: Float64Array
  /** By shard. */
  readonly #renewedMs: Float64Array
  readonly #wakeFlags: Int32Array
  /** By cell: for all shards, and for this one. */
  readonly #taken: Int32Array
  readonly #own: Int32Array

  static buffer(cells: number, shards: number): SharedArrayBuffer {
    return new SharedArrayBuffer(12 * shards * (cells + 1) + 4 * cells)
  }

  /** Gives back what a crashed shard of the same number has left. */
  constructor(cells: number, buffer = SharedSlots.buffer(cells, 1), shard = 0) {
    const shards = (buffer.byteLength - 4 * cells) / (12 * (cells + 1))
    const floats = new Float64Array(buffer, 0, shards * (cells + 1))
    const integers = new Int32Array(buffer, floats.byteLength)
    this.#shard = shard
    this.#shards = shards
    this.#renewedMs = floats.subarray(0, shards)
    this.#claims = floats.subarray(shards)
    this.#wakeFlags = integers.subarray(0, shards)
    this.#taken = integers.subarray(shards, shards + cells)
    this.#own = integers.subarray(shards + (1 + shard) * cells).subarray(0, cells)
    for (let cell = 0; cell < cells; cell++) {
      this.claim(cell, NO_CLAIM)
      if (this.#own[cell] !== 0) this.add(cell, -this.#own[cell]!)
    }
  }

  /** Whether a slot is free that no other shard claims with an earlier rank. */
  hasRoom(cell: number, capacity: number, rank: number): boolean {
    let free = capacity - Atomics.load(this.#taken, cell)
    for (let shard = 0; shard < this.#shards && free > 0; shard++) {
      const claim = this.#claims[cell * this.#shards + shard]!
      if (claim === NO_CLAIM || claim >= rank || shard === this.#shard) continue
      if (frontNowMs() - this.#renewedMs[shard]! < CLAIM_MS) free--
    }
    return free > 0
  }

  /** False if another shard has just taken the last slot. */
  take(cell: number, capacity: number): boolean {
    for (;;) {
      const taken = Atomics.load(this.#taken, cell)
      if (taken >= capacity) return false
      if (Atomics.compareExchange(this.#taken, cell, taken, taken + 1) === taken) break
    }
    this.#own[cell]! += 1
    return true
  }

  /** Changes the taken slots, whatever the capacity is. */
  add(cell: number, slots: number): void {
    Atomics.add(this.#taken, cell, slots)
    this.#own[cell]! += slots
    if (slots < 0) this.wakeClaimants(cell)
  }

  /** Returns whether that has changed the claim. Check for room afterwards: a slot may have been freed just before. */
  claim(cell: number, rank: number): boolean {
    const index = cell * this.#shards + this.#shard
    if (this.#claims[index] === rank) return false
    this.#claims[index] = rank
    // Floats have no atomic operations. This one makes the claim visible to whoever frees a slot from now on.
    Atomics.add(this.#taken, cell, 0)
    return true
  }

  renewClaims(): void {
    this.#renewedMs[this.#shard] = frontNowMs()
  }

  /** Wakes the other shards that wait for the server. */
  wakeClaimants(cell: number): void {
    for (let shard = 0; shard < this.#shards; shard++) {
      const claims = this.#claims[cell * this.#shards + shard] !== NO_CLAIM
      if (claims && shard !== this.#shard) this.wake(shard)
    }
  }

  wake(shard = this.#shard): void {
    if (Atomics.exchange(this.#wakeFlags, shard, 1) === 0) Atomics.notify(this.#wakeFlags, shard)
  }

  /** Resolves when this shard has been woken since the last time. */
  async woken(): Promise<void> {
    await Atomics.waitAsync(this.#wakeFlags, this.#shard, 0).value
    Atomics.store(this.#wakeFlags, this.#shard, 0)
  }
}
