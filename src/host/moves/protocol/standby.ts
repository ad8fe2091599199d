/**
 * A standby: a copy of a worker's state on another node. It is kept in sync with the owner, so that
 * a failover does not have to load the state from the store.
 *
 * It receives turns before they are committed, and keeps uncommitted turns separate from the copy.
 * At a failover the store names the last committed turn. The copy is brought to exactly that turn,
 * or it is discarded. A standby never decides anything: it is a cache of the store.
 */
import type { Digest } from './digest.ts'
import type { CopyMessage, ToStandby } from './messages.ts'
import { Replica } from './replica.ts'

/** What the owner sends to a standby that has accepted. */
export type FeedMessage = Extract<ToStandby, { type: 'sections' | 'changes' | 'copied' }>

/** What the owner knows about the worker's turns. */
interface OwnerTurns {
  readonly committedSeq: number
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
}

/**
 * A message of a copy as a standby gets it. No fence will tell a standby what is committed and what its copy must be, so
 * each turn does. `sent`: the digest after the message.
 */
export function feedMessage(
  message: CopyMessage | { readonly type: 'copied'; readonly seq: number },
  stream: number,
  { committedSeq: committed, version }: OwnerTurns,
  { count, value: digest }: Digest,
): FeedMessage {
  const { type, seq } = message
  if (type === 'sections') return { type, stream, seq, set: message.set }
  if (type === 'copied') return { type, stream, seq, committed, version, count, digest }
  const { set, remove } = message
  return { type, stream, seq, committed, set, remove, version, count, digest }
}

export interface StandbyState {
  readonly sections: ReadonlyMap<string, Uint8Array>
  /** Version of the class that wrote the state. 0: nothing was written yet. */
  readonly version: number
}

export class Standby {
  readonly worker: string
  readonly epoch: number
  readonly #replica: Replica
  /** In order of their turns. */
  #pending: Exclude<FeedMessage, { type: 'sections' }>[] = []
  /** The turn that the copy corresponds to. Undefined while the copy is incomplete. */
  #seq: number | undefined
  #receivedSeq: number | undefined
  #version = 0

  /** `sections` collects the copy. */
  constructor(
    init: { readonly worker: string; readonly epoch: number },
    sections?: Map<string, Uint8Array>,
  ) {
    this.worker = init.worker
    this.epoch = init.epoch
    this.#replica = new Replica(sections)
  }

  /** The copy, which may be incomplete. */
  get sections(): ReadonlyMap<string, Uint8Array> {
    return this.#replica.sections
  }

  /** Applies a message of the owner. Returns the reason if the standby has become useless. */
  handle(message: FeedMessage): string | undefined {
    if (message.type === 'sections') {
      this.#replica.apply(message)
      return undefined
    }
    const { seq, committed } = message
    const isCopied = message.type === 'copied'
    const follows =
      this.#receivedSeq === undefined || seq === this.#receivedSeq + (isCopied ? 0 : 1)
    if (!follows)
      return `turn ${seq} came after turn ${this.#receivedSeq} at the standby, which is out of order`
    this.#receivedSeq = seq
    this.#pending.push(message)
    return this.#advance(committed)
  }

  /** The state after turn `seq`, the last one in the store. Undefined if it is not here. */
  stateAt(epoch: number, seq: number): StandbyState | undefined {
    if (epoch !== this.epoch || this.#advance(seq) !== undefined) return undefined
    if (this.#seq !== seq) return undefined
    return { sections: this.#replica.sections, version: this.#version }
  }

  #advance(seq: number): string | undefined {
    let count = 0
    for (const pending of this.#pending) {
      if (pending.seq > seq) break
      count++
      this.#replica.apply(pending)
      this.#version = pending.version
      if (pending.type === 'copied' || this.#seq !== undefined) this.#seq = pending.seq
      // An incomplete copy may already contain sections of later turns.
      if (this.#seq !== undefined && !this.#replica.equals(pending)) {
        return `the copy is not the state after turn ${pending.seq} (digest): the standby differs from its worker`
      }
    }
    this.#pending = this.#pending.slice(count)
    return undefined
  }
}
