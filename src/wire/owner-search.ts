/**
 * Which owner gets the next attempt, after one did not accept a request, a session or a call: the cached
 * owner may be outdated, and the actual one may be dead. `repeating.ts` decides whether a request
 * may be sent again at all.
 */
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { OwnerAddress } from './headers.ts'
import type { Owners } from './owners.ts'
import { STORE_OUTAGE_MS_MAX } from './repeating.ts'

export interface FailedAttempt {
  /** The owner that was tried. Undefined: the worker seemed to be in this process. */
  readonly owner: OwnerAddress | undefined
  /**
   * `unsent`: the owner was not reached. `not-owner`: it answered that it does not own the worker.
   * `lost`: it failed after it was reached.
   */
  readonly how: 'unsent' | 'not-owner' | 'lost'
  /** The owner that a `not-owner` answer named. */
  readonly namedOwner?: OwnerAddress | undefined
}

type SearchedOwners = Pick<Owners, 'clock' | 'learn' | 'resolve' | 'pause'>

/**
 * Before the second question: the members disagree about the owner, or its process is restarting.
 */
const PAUSE_FIRST_MS = 25
const PAUSE_MAX_MS = 500

/** The search of one request. It begins with the first failure, so most requests have none. */
export class OwnerSearch {
  readonly #owners: SearchedOwners
  readonly #id: WorkerId
  /** The newest epoch that was tried. */
  #epoch = 0
  /** How often the nodes were asked since the last owner. */
  #questions = 0
  /** Since when the request has had no owner. Undefined while an owner has it. */
  #sinceMs: number | undefined
  #storeAwaySinceMs: number | undefined

  constructor(owners: SearchedOwners, id: WorkerId) {
    this.#owners = owners
    this.#id = id
  }

  /**
   * The owner for the next attempt. Undefined: the request has had none for longer than `timeoutMs`. For `isOpen` and
   * rejections, see `Owners.resolve`.
   */
  next(
    { owner, how, namedOwner }: FailedAttempt,
    timeoutMs: number,
    isOpen = false,
  ): Promise<OwnerAddress> | undefined {
    this.#epoch = Math.max(this.#epoch, owner?.epoch ?? 0)
    // Only a newer epoch is followed. Otherwise two hosts that name each other could bounce a request for ever.
    if (namedOwner !== undefined && namedOwner.epoch > this.#epoch) {
      return this.#follow(namedOwner, isOpen)
    }
    const nowMs = this.#owners.clock.nowMs()
    if (how === 'lost' || this.#sinceMs === undefined) this.#sinceMs = nowMs
    return nowMs - this.#sinceMs > timeoutMs ? undefined : this.#ask(owner, isOpen)
  }

  /** No worker gets an owner without the store, so the time limit begins again. */
  onStoreAway(): void {
    const nowMs = this.#owners.clock.nowMs()
    this.#storeAwaySinceMs ??= nowMs
    if (nowMs - this.#storeAwaySinceMs > STORE_OUTAGE_MS_MAX) return
    this.#sinceMs = nowMs
    this.#questions = 1
  }

  #follow(owner: OwnerAddress, isOpen: boolean): Promise<OwnerAddress> {
    this.#epoch = owner.epoch
    this.#questions = 0
    this.#sinceMs = undefined
    this.#owners.learn(formatWorkerId(this.#id), owner)
    return this.#owners.resolve(this.#id, undefined, isOpen)
  }

  /** The nodes check `suspect` before they return it again. */
  async #ask(suspect: OwnerAddress | undefined, isOpen: boolean): Promise<OwnerAddress> {
    const earlier = this.#questions++
    if (earlier > 0) {
      await this.#owners.pause(Math.min(PAUSE_MAX_MS, PAUSE_FIRST_MS * 2 ** (earlier - 1)))
    }
    return this.#owners.resolve(this.#id, suspect, isOpen)
  }
}
