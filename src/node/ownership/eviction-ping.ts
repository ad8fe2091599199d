import { sample, sleep, type World } from '../../base/world.ts'
import { isAlone, isMinority, isSeen, quorumOf, votersOf } from '../../gossip/quorum.ts'
import type { Membership } from '../../gossip/types.ts'
import { isRefused, type Peers } from '../../wire/peers.ts'

/** How long a node must leave a ping unanswered before it is evicted. */
export const EVICTION_PING_MS = 500
/** How long an unanswered ping counts. `DOUBT_MS` of the lease heartbeat is longer than both together. */
const USABLE_MS = 1_000

interface EvictionPingInit {
  readonly waitMs: number
  readonly usableMs: number
}

/** How many of the other nodes are pinged to find out whether this node is cut off. */
const WITNESSES_MAX = 10
/** Delay between two tries when a connection fails without proving that the node is dead. */
const RETRY_MS = 50

interface EvictionPingDeps {
  readonly membership: Pick<Membership, 'members' | 'selfId'>
  readonly peers: Pick<Peers, 'call'>
  readonly world: World
}

/** The last ping to a node that may be dead, sent early: the verdict of gossip need not wait for it. */
export class EvictionPing {
  readonly #deps: EvictionPingDeps
  readonly #init: EvictionPingInit
  readonly #pings = new Map<string, Promise<boolean>>()

  constructor(
    deps: EvictionPingDeps,
    init: EvictionPingInit = { waitMs: EVICTION_PING_MS, usableMs: USABLE_MS },
  ) {
    this.#deps = deps
    this.#init = init
  }

  /** False when the port refuses connections, or when the node is silent for `waitMs` while most others answer. */
  async hasAnswered(node: string): Promise<boolean> {
    // A node that reaches no others, or only a few, cannot tell their failure from its own.
    const { membership } = this.#deps
    const isCutOff =
      isAlone(membership, 'node', 'front') || isMinority(quorumOf(membership.members()))
    if (isCutOff) return (await this.#ping(node)) !== 'refusal'
    const known = this.#pings.get(node)
    if (known) return known
    const result = this.#pingUntilTimeout(node)
    this.#pings.set(node, result)
    void result.then((isAnswered) => {
      const keptMs = isAnswered ? 0 : this.#init.usableMs
      this.#deps.world.clock.after(keptMs, () => {
        if (this.#pings.get(node) === result) this.#pings.delete(node)
      })
    })
    return result
  }

  /** The node has been heard since its last ping was sent, so that one says nothing about a later silence. */
  forget(node: string): void {
    this.#pings.delete(node)
  }

  async #pingUntilTimeout(node: string): Promise<boolean> {
    const reachesHalf = this.#reachesHalfWithout(node)
    const { clock } = this.#deps.world
    const { waitMs } = this.#init
    const untilMs = clock.nowMs() + waitMs
    for (let leftMs = waitMs; leftMs > 0; leftMs = untilMs - clock.nowMs()) {
      const outcome = await this.#ping(node, leftMs)
      if (outcome !== 'silence') return outcome === 'answer'
      await sleep(clock, Math.min(RETRY_MS, Math.max(0, untilMs - clock.nowMs())))
    }
    return !(await reachesHalf)
  }

  /**
   * Whether half of the nodes answer this one, `node` not counted. After a partition, gossip
   * reports the silent nodes one after another, so a node that was just cut off still appears to
   * see most of them.
   */
  async #reachesHalfWithout(node: string): Promise<boolean> {
    const { membership, world } = this.#deps
    const voters = votersOf(membership.members())
    const others = voters.filter(
      (member) => isSeen(member) && member.id !== node && member.id !== membership.selfId,
    )
    const witnesses = sample(world.random, others, WITNESSES_MAX)
    const outcomes = await Promise.all(witnesses.map(({ id }) => this.#ping(id)))
    let seen = voters.some(({ id }) => id === membership.selfId) ? 1 : 0
    for (const outcome of outcomes) {
      if (outcome === 'answer') seen += others.length / witnesses.length
    }
    return !isMinority({ seen, of: voters.length })
  }

  async #ping(
    node: string,
    timeoutMs = this.#init.waitMs,
  ): Promise<'answer' | 'refusal' | 'silence'> {
    try {
      await this.#deps.peers.call(node, 'ping', {}, { timeoutMs: Math.ceil(timeoutMs) })
      return 'answer'
    } catch (error) {
      return isRefused(error) ? 'refusal' : 'silence'
    }
  }
}
