/** The target's side of planned moves. `address-move.ts` is the other, and has the rule that both keep. */
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Port } from '../../base/port.ts'
import type { Room } from './departure.ts'
import type { Holder } from './holder.ts'
import { callAll, type ShardPort } from './shard-calls.ts'

/** What the source may take beyond the time that it has named. Its link may be dead without having closed. */
const SLACK_MS = 15_000

export type TargetMethods = ReturnType<Arrivals['methodsFor']>

interface ArrivalsDeps {
  readonly shards: () => readonly ShardPort[]
  readonly holder: () => Port<Holder['methods']>
  /** Why this front takes the address from nobody now. */
  readonly refusal: (address: string) => string | undefined
  readonly queueBytesMax: () => Room['queueBytesMax']
  /** The address is here. `left`: the keys of the connections that have not moved. */
  readonly onArrived: (address: string, left: readonly string[]) => void
}

interface At {
  readonly address: string
}

interface Offer {
  readonly link: object
  /** They get its connections in turn. */
  readonly shards: readonly ShardPort[]
  next: number
  readonly expiry: NodeJS.Timeout
}

export class Arrivals {
  readonly #deps: ArrivalsDeps
  /** One for each address: sockets of an earlier attempt must never be resumed. */
  readonly #offers = new Map<string, Offer>()
  #committing = 0

  constructor(deps: ArrivalsDeps) {
    this.#deps = deps
  }

  get isCommitting(): boolean {
    return this.#committing > 0
  }

  /** What the front at the other end of the link may call. */
  methodsFor(link: object) {
    const offerOf = (address: string): Offer | undefined => {
      const offer = this.#offers.get(address)
      return offer?.link === link ? offer : undefined
    }
    return {
      offer: ({ address, waitMs }: At & { waitMs: number }): Room => {
        this.discard(address)
        const why = this.#deps.refusal(address)
        if (why !== undefined) throw new AriesError('ARIES_E_MOVE_REFUSED', why)
        const expiry = setTimeout(() => this.discard(address), waitMs + SLACK_MS).unref()
        this.#offers.set(address, { link, shards: this.#deps.shards(), next: 0, expiry })
        return { queueBytesMax: this.#deps.queueBytesMax() }
      },
      restore: ({ address, packed }: At & { packed: Uint8Array }): Promise<number> => {
        const offer = offerOf(address)
        if (offer === undefined) throw new AriesError('ARIES_E_MOVE_REFUSED', EXPIRED)
        const shard = offer.shards[offer.next++ % offer.shards.length]!
        // A copy, because it is a part of the link's buffer.
        return shard.call('restore', { address, packed: new Uint8Array(packed) })
      },
      /** Null: the connections go on here. A text: why not, and nothing new was sent to any client. */
      commit: async (params: At & { term: number; left: string[] }): Promise<string | null> => {
        const offer = offerOf(params.address)
        if (offer === undefined) return EXPIRED
        // From here on, the end of the link changes nothing.
        clearTimeout(offer.expiry)
        this.#offers.delete(params.address)
        this.#committing++
        return this.#commit(offer, params).finally(() => this.#committing--)
      },
      withdraw: ({ address }: At): void => {
        if (offerOf(address)) this.discard(address)
      },
    }
  }

  async #commit(
    { shards }: Offer,
    { address, term, left }: At & { term: number; left: string[] },
  ): Promise<string | null> {
    try {
      const running = this.#deps.shards()
      if (shards.some((shard) => !running.includes(shard)))
        throw new Error('a shard has ended on the front that was to receive the moved connections')
      await this.#deps.holder().call('handedHere', { address, term })
    } catch (thrown) {
      for (const shard of shards) shard.tell('discard', { address })
      return toAriesError(thrown).message
    }
    this.#deps.onArrived(address, left)
    await callAll(shards)('arrive', { address }).catch(() => {})
    return null
  }

  /** Closes the sockets that were restored, without a packet. */
  discard(address: string): void {
    const offer = this.#offers.get(address)
    this.#offers.delete(address)
    clearTimeout(offer?.expiry)
    for (const shard of offer?.shards ?? []) shard.tell('discard', { address })
  }

  linkClosed(link: object): void {
    for (const [address, offer] of this.#offers) if (offer.link === link) this.discard(address)
  }
}

const EXPIRED = 'the receiving front no longer expects the move'
