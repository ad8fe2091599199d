/** The passages of the area `addresses`: who passes the packets of an address to whom, by the real rules. */
import { dueAfter, type Side, survives } from '../../src/front/addresses/passing.ts'

const LIMITS = {
  handoverTimeoutMs: 10_000,
  handoverSpreadMs: 1_000,
  finishMs: 30_000,
  deadlineMs: undefined,
}
/** Longer than any leaver finishes. A link that is silent closes in the rest of it. */
const LIFE_MS_MAX = 50_000

interface Passage extends Side {
  readonly address: string
  readonly sinceMs: number
  /** The holder that its front saw last. */
  holder: string | undefined
}

export class Passages {
  #all: Passage[] = []
  readonly #reaches: (from: string, to: string) => boolean

  /** `reaches`: whether a message on the link between two fronts arrives now. */
  constructor(reaches: (from: string, to: string) => boolean) {
    this.#reaches = reaches
  }

  moved(address: string, from: string, to: string, sinceMs: number): void {
    for (const self of [from, to]) this.#close(this.#at(self, address))
    this.#all.push(
      { address, self: from, peer: to, role: 'leaver', sinceMs, holder: from },
      { address, self: to, peer: from, role: 'holder', sinceMs, holder: from },
    )
  }

  /** The tables go with the process. */
  killed(front: string): void {
    this.#all = this.#all.filter(({ self }) => self !== front)
  }

  /** What a front does with its view. Returns what is wrong. */
  step(
    front: string,
    view: { peers: readonly string[]; holderOf(address: string): string | undefined },
    nowMs: number,
  ): string | undefined {
    for (const each of this.#all.filter(({ self }) => self === front)) {
      const { address, peer, role, sinceMs } = each
      const holder = view.holderOf(address)
      const isOver = role === 'leaver' && dueAfter(nowMs - sinceMs, LIMITS).cutsResponses
      const isLinked = view.peers.includes(peer) && this.#reaches(front, peer)
      const isOrphan = this.#at(peer, address)?.peer !== front
      // A front that was replaced or has closed its end has another link, or has said so.
      if (isOver || !isLinked || isOrphan || (holder !== each.holder && !survives(each, holder)))
        this.#close(each)
      else if (nowMs - sinceMs > LIFE_MS_MAX) return `${front} passes ${address} on for ever`
      else if (this.#circles(front, address)) return `a packet for ${address} circles`
      each.holder = holder
    }
    return undefined
  }

  /** Whether the connections that the front has at the address get their packets from that holder. */
  serves(front: string, address: string, holder: string): boolean {
    return this.#at(front, address)?.role === 'leaver' && this.#at(holder, address)?.peer === front
  }

  /** Follows a packet of a connection that no front has. */
  #circles(front: string, address: string): boolean {
    let from: string | undefined
    let at = this.#at(front, address)
    for (let passes = 0; passes <= this.#all.length; passes++) {
      if (at === undefined || (at.role === 'holder' && at.peer === from)) return false
      from = at.self
      at = this.#at(at.peer, address)
    }
    return true
  }

  #close(passage: Passage | undefined): void {
    this.#all = this.#all.filter((each) => each !== passage)
  }

  #at(front: string, address: string): Passage | undefined {
    return this.#all.find((each) => each.self === front && each.address === address)
  }
}
