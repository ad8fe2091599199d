import type { Clock, Random } from '../../src/base/world.ts'

/** The faults of a link, for each message. Probabilities are in [0, 1]. */
export interface LinkFaults {
  readonly loss: number
  readonly duplicate: number
  readonly delayMsMin: number
  readonly delayMsMax: number
  /** Fraction of the messages that take up to `lateMs` longer, so that later ones overtake them. */
  readonly late: number
  readonly lateMs: number
}

export const PERFECT_LINK: LinkFaults = {
  loss: 0,
  duplicate: 0,
  delayMsMin: 0.1,
  delayMsMax: 0.5,
  late: 0,
  lateMs: 0,
}

interface Endpoint<P> {
  receive: (from: string, message: P) => void
  paused: boolean
  /** Messages that arrived during a pause, as in a socket's receive buffer. */
  readonly buffer: { from: string; message: P }[]
}

/** Most messages that are buffered for a paused endpoint. Further ones are lost. */
const BUFFER_MAX = 1_000

/**
 * A network between named endpoints on a virtual clock. Messages are lost, delayed, duplicated and
 * reordered according to `faults`. With `ordered` they are only delayed, as on one TCP connection.
 * A message goes to the endpoint that is attached under the name when it arrives.
 */
export class VirtualNetwork<P> {
  faults: LinkFaults
  readonly stats = { sent: 0, delivered: 0, lost: 0, doubled: 0 }
  readonly #clock: Clock
  readonly #random: Random
  readonly #ordered: boolean
  readonly #endpoints = new Map<string, Endpoint<P>>()
  /** By receiver: the senders whose messages are blocked. */
  readonly #blocked = new Map<string, Set<string>>()
  readonly #losing = new Map<string, number>()
  readonly #arrivals = new Map<string, number>()

  constructor(
    deps: { clock: Clock; random: Random },
    init: { faults: LinkFaults; ordered?: boolean },
  ) {
    this.#clock = deps.clock
    this.#random = deps.random
    this.faults = init.faults
    this.#ordered = init.ordered ?? false
  }

  attach(name: string, receive: (from: string, message: P) => void): void {
    this.#endpoints.set(name, { receive, paused: false, buffer: [] })
  }

  detach(name: string): void {
    this.#endpoints.delete(name)
  }

  /** Buffers messages for `name` until `resume`. */
  pause(name: string): void {
    const endpoint = this.#endpoints.get(name)
    if (endpoint) endpoint.paused = true
  }

  resume(name: string): void {
    const endpoint = this.#endpoints.get(name)
    if (!endpoint) return
    endpoint.paused = false
    for (const { from, message } of endpoint.buffer.splice(0)) endpoint.receive(from, message)
  }

  /** Drops this fraction of the member's messages, in addition to other losses. */
  loseFrom(name: string, part: number): void {
    this.#losing.set(name, part)
  }

  /** Replies on the connection of an `exchange` message. */
  reply(from: string, to: string, message: P): void {
    this.stats.sent++
    this.#deliver(from, to, message, this.#delayMs())
  }

  #lossOf(from: string): number {
    return 1 - (1 - this.faults.loss) * (1 - (this.#losing.get(from) ?? 0))
  }

  /** Blocks one direction. */
  block(from: string, to: string): void {
    const blocked = this.#blocked.get(to)
    if (blocked) blocked.add(from)
    else this.#blocked.set(to, new Set([from]))
  }

  /** Blocks both directions between names of different groups. */
  partition(groups: readonly (readonly string[])[]): void {
    for (const a of groups) {
      for (const b of groups) {
        if (a === b) continue
        for (const from of a) for (const to of b) this.block(from, to)
      }
    }
  }

  /** Removes all blocks. */
  heal(): void {
    this.#blocked.clear()
  }

  send(from: string, to: string, message: P): void {
    this.stats.sent++
    const { faults } = this
    if (this.#ordered) {
      this.#deliverInOrder(from, to, message)
      return
    }
    if (this.#random.next() < this.#lossOf(from)) {
      this.stats.lost++
      return
    }
    this.#deliver(from, to, message, this.#delayMs())
    if (this.#random.next() < faults.duplicate) {
      this.stats.doubled++
      this.#deliver(from, to, message, this.#delayMs())
    }
  }

  /**
   * Sends a message on its own connection, within the time of a probe. Both directions must work,
   * because TCP would retransmit lost packets too late. `closed`: nothing listens at `to`.
   */
  exchange(from: string, to: string, message: P): 'lost' | 'closed' | 'accepted' {
    this.stats.sent++
    const cut = this.#isBlocked(from, to) || this.#isBlocked(to, from)
    const passes = (this.#lossOf(from) - 1) ** 2 * (this.#lossOf(to) - 1) ** 2
    if (cut || this.#random.next() >= passes) {
      this.stats.lost++
      return 'lost'
    }
    if (!this.#endpoints.has(to)) return 'closed'
    this.#deliver(from, to, message, 3 * this.#delayMs())
    return 'accepted'
  }

  #isBlocked(from: string, to: string): boolean {
    return this.#blocked.get(to)?.has(from) ?? false
  }

  #delayMs(): number {
    const { delayMsMin, delayMsMax, late, lateMs } = this.faults
    const extraMs = this.#random.next() < late ? this.#random.next() * lateMs : 0
    return delayMsMin + this.#random.next() * (delayMsMax - delayMsMin) + extraMs
  }

  #deliverInOrder(from: string, to: string, message: P): void {
    const link = `${from}>${to}`
    const nowMs = this.#clock.nowMs()
    const atMs = Math.max(nowMs + this.#delayMs(), this.#arrivals.get(link) ?? 0)
    this.#arrivals.set(link, atMs)
    this.#deliver(from, to, message, atMs - nowMs)
  }

  #deliver(from: string, to: string, message: P, delayMs: number): void {
    this.#clock.after(delayMs, () => {
      const endpoint = this.#endpoints.get(to)
      if (!endpoint || this.#isBlocked(from, to)) {
        this.stats.lost++
      } else if (endpoint.paused) {
        if (endpoint.buffer.length < BUFFER_MAX) endpoint.buffer.push({ from, message })
        else this.stats.lost++
      } else {
        this.stats.delivered++
        endpoint.receive(from, message)
      }
    })
  }
}
