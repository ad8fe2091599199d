import { PRIORITIES, type Priority } from '../../route/step.ts'
import { frontNowMs, NO_CLAIM, type SharedSlots } from './shared-slots.ts'

/** Longer than a machine runs, so that priority counts before age. */
const PRIORITY_MS = 1e12

/** The place of a request in the order of the whole front. It keeps it for its retries. */
export class Turn {
  /** Lower ranks go first. */
  readonly rank: number
  /** The servers that had no room at its last choice. */
  wanted: readonly number[] = []
  /** Set while it waits. Chooses again, and returns whether the wait is over. */
  offer: (() => boolean) | undefined

  constructor(priority: Priority) {
    this.rank = PRIORITIES.indexOf(priority) * PRIORITY_MS + frontNowMs()
  }
}

/**
 * Keeps the requests of a shard within the `capacity` of each server, and gives free slots to the waiting requests of
 * all routes by rank. The queues of the routes limit their number and their time. A server has its number in the chooser.
 */
export class Capacities {
  /** Whether any server has had a capacity. Until then, requests need no `Turn`. */
  isUsed = false
  readonly #shared: SharedSlots
  /** By server. 0: it has none. */
  readonly #capacities: Int32Array
  readonly #cells: Int32Array
  /** Also counted without a capacity, because a reload may set one. */
  readonly #taken: Int32Array
  /** Sorted by rank. */
  readonly #waiting: Turn[] = []
  /** The rank of the first request that waits for each server. */
  #claims = new Map<number, number>()
  /** The rank of the request that is choosing, and the servers that have no room for it. */
  #rank = 0
  readonly #full = new Set<number>()
  #lastWanted: readonly number[] = []
  #isListening = false
  #isServing = false

  constructor(servers: number, shared: SharedSlots) {
    this.#shared = shared
    this.#capacities = new Int32Array(servers)
    this.#cells = new Int32Array(servers)
    this.#taken = new Int32Array(servers)
  }

  /** `cell`: where all shards count the server. */
  set(server: number, cell: number, capacity = 0): void {
    const taken = this.#taken[server]!
    const oldCell = this.#cells[server]!
    // Adding comes first, so that other shards never see too few.
    if (capacity > 0) this.#shared.add(cell, taken)
    if (this.#capacities[server]! > 0) this.#shared.add(oldCell, -taken)
    if (cell !== oldCell && this.#claims.delete(server)) this.#shared.claim(oldCell, NO_CLAIM)
    this.#cells[server] = cell
    this.#capacities[server] = capacity
    this.isUsed ||= capacity > 0
    this.#shared.wake()
  }

  /** Makes a choice, during which `isFull` speaks for that request. */
  chooseFor(turn: Turn, choose: () => number): number {
    const full = this.#full
    this.#rank = turn.rank
    if (full.size > 0) full.clear()
    const server = choose()
    if (server >= 0) return server
    // Requests that want the same share one list, which `serve` has to check only once.
    const last = this.#lastWanted
    if (last.length !== full.size || !last.every((one) => full.has(one)))
      this.#lastWanted = [...full]
    turn.wanted = this.#lastWanted
    return server
  }

  /** Only for a server that has a capacity. */
  isFull(server: number): boolean {
    const rank = this.#rank
    if (rank <= (this.#claims.get(server) ?? rank) && this.#hasRoom(server, rank)) return false
    this.#full.add(server)
    return true
  }

  /** False if another shard was faster. Otherwise `release` must follow. */
  take(server: number): boolean {
    const capacity = this.#capacities[server]!
    if (capacity > 0 && !this.#shared.take(this.#cells[server]!, capacity)) return false
    this.#taken[server]! += 1
    return true
  }

  /** Wakes the other shards. Call `serve` for this one. */
  release(server: number): void {
    this.#taken[server]! -= 1
    if (this.#capacities[server]! > 0) this.#shared.add(this.#cells[server]!, -1)
  }

  join(turn: Turn, offer: () => boolean): void {
    turn.offer = offer
    this.#waiting.splice(this.#waiting.findLastIndex(({ rank }) => rank <= turn.rank) + 1, 0, turn)
    this.#shared.wake()
    if (!this.#isListening) void this.#listen()
  }

  leave(turn: Turn): void {
    if (turn.offer === undefined) return
    turn.offer = undefined
    this.#waiting.splice(this.#waiting.indexOf(turn), 1)
    if (!this.#isServing) this.#shared.wake()
  }

  /** Gives out the free slots. A request that waits for one server does not hold up those that can use another. */
  serve(): void {
    const before = this.#claims
    if (this.#waiting.length === 0 && before.size === 0) return
    const claims = new Map<number, number>()
    this.#claims = claims
    this.#isServing = true
    let claimed: readonly number[] | undefined
    for (const turn of this.#waiting.slice()) {
      const { wanted, rank } = turn
      if (wanted === claimed) continue
      const isBehind = wanted.length > 0 && wanted.every((server) => claims.has(server))
      if (!isBehind && turn.offer!()) this.leave(turn)
      else {
        claimed = turn.wanted
        for (const server of claimed) if (!claims.has(server)) claims.set(server, rank)
      }
    }
    this.#isServing = false
    this.#shared.renewClaims()
    for (const server of before.keys()) if (!claims.has(server)) this.#publish(server, NO_CLAIM)
    for (const [server, rank] of claims) this.#publish(server, rank)
  }

  #publish(server: number, rank: number): void {
    const cell = this.#cells[server]!
    if (!this.#shared.claim(cell, rank) || !this.#hasRoom(server, 0)) return
    // The slot was freed before the claim could be seen, or other shards have left it free for the last claim.
    this.#shared.wakeClaimants(cell)
    if (rank !== NO_CLAIM) this.#shared.wake()
  }

  #hasRoom(server: number, rank: number): boolean {
    return this.#shared.hasRoom(this.#cells[server]!, this.#capacities[server]!, rank)
  }

  async #listen(): Promise<void> {
    this.#isListening = true
    while (this.#waiting.length > 0) {
      await this.#shared.woken()
      this.serve()
    }
    this.#isListening = false
  }
}
