import { promises } from 'node:dns'
import { type Address, parseAddress, plainHost } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import { sample, sleep, type TimerHandle, type World } from '../base/world.ts'
import type { ClusterMap, NodeEntry } from '../config/schema.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { GossipDriver, KnownMember } from '../gossip/types.ts'
import type { Peers } from '../wire/peers.ts'
import type { Rpc } from '../wire/rpc.ts'

const JOIN_TIMEOUT_MS = 30_000
const CALL_TIMEOUT_MS = 2_000
const RETRY_MS = 500
const CHECK_INTERVAL_MS = 5_000

type Components = { peers: Peers; gossip: GossipDriver; log: Logger; world: World }
type JoinRequest = Omit<Rpc['join']['params'], 'boot'>

interface JoinerInit {
  readonly map: ClusterMap
  /** Address and ports of the member. That of a front has the same port for `data` and `admin`. */
  readonly entry: NodeEntry
}

/**
 * Brings a member into the cluster that the map does not declare. It sends its address to a node of
 * the map or at an address in `join.seeds`, which announces it to all. If the cluster forgets the
 * member after a long partition, it joins again.
 */
export class Joiner {
  readonly #peers: Peers
  readonly #gossip: GossipDriver
  readonly #log: Logger
  readonly #world: World
  readonly #params: JoinRequest
  readonly #addresses: readonly string[]
  #timer: TimerHandle | undefined
  #stopped = false

  constructor(deps: Components, { map, entry }: JoinerInit) {
    this.#peers = deps.peers
    this.#gossip = deps.gossip
    this.#log = deps.log
    this.#world = deps.world
    const { id, host, gossip, data, admin } = entry
    this.#params = { id, host, gossip, data, admin, cluster: map.cluster }
    this.#addresses = map.join?.seeds ?? []
  }

  /**
   * Rejects with `ARIES_E_JOIN_REFUSED` when a seed refuses, and with `ARIES_E_NO_NODE` when none
   * answers in 30 s.
   */
  async start(): Promise<void> {
    const { clock } = this.#world
    const untilMs = clock.nowMs() + JOIN_TIMEOUT_MS
    while (!(await this.#join()) && !this.#stopped) {
      if (clock.nowMs() > untilMs) {
        const seeds = [...this.#seeds().map(({ id }) => id), ...this.#addresses]
        const words = `no seed answers: ${seeds.join(', ')}; ${this.#params.id} cannot join; check that a node of the cluster file runs and can be reached`
        throw new AriesError('ARIES_E_NO_NODE', words)
      }
      await sleep(clock, RETRY_MS)
    }
    this.watch()
  }

  /** Joins again whenever no node of the map is reachable. */
  watch(): void {
    if (this.#stopped) return
    this.#timer = this.#world.clock.after(CHECK_INTERVAL_MS, () => void this.#checkSeeds())
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  async #checkSeeds(): Promise<void> {
    const isKnown = this.#seeds().some(isSeen)
    try {
      if (!isKnown && (await this.#join()))
        this.#log.warn(
          'no node of the cluster file was reachable, so this member has joined the cluster again; if this repeats, check the network to those nodes',
        )
    } catch (error) {
      this.#log.warn(
        { err: error },
        'no node of the cluster file is reachable, and joining again failed; check that those nodes run and can be reached',
      )
    }
    this.watch()
  }

  /** False when no seed answers. */
  async #join(): Promise<boolean> {
    const seeds = this.#seeds().map(({ id }) => id)
    if (await this.#joinAt(seeds)) return true
    const found = (await Promise.all(this.#addresses.map(addressesOf))).flat()
    const { host, data } = this.#params
    return this.#joinAt(found.filter((seed) => seed.host !== host || seed.port !== data))
  }

  /** `seeds`: ids of nodes or addresses of data ports. */
  async #joinAt(seeds: readonly (string | Address)[]): Promise<boolean> {
    const boot = this.#gossip.member(this.#gossip.selfId)?.boot ?? 0
    for (const seed of sample(this.#world.random, seeds, seeds.length)) {
      try {
        const params = { ...this.#params, boot }
        const answer = await this.#peers.call(seed, 'join', params, { timeoutMs: CALL_TIMEOUT_MS })
        for (const node of answer.joined ?? []) this.#gossip.join(node)
        this.#log.info({ seed }, 'joined')
        return true
      } catch (error) {
        const { code } = error as AriesError
        if (code !== 'ARIES_E_NODE_UNREACHABLE') throw error
      }
      if (this.#stopped) return true
    }
    return false
  }

  #seeds(): KnownMember[] {
    return this.#gossip.members().filter(({ role, joined }) => role === 'node' && !joined)
  }
}

/** All addresses of a seed's name. None if the lookup fails: the name may not exist yet. */
async function addressesOf(seed: string): Promise<Address[]> {
  const { host, port } = parseAddress(seed)!
  const found = await promises.lookup(host, { all: true }).catch(() => [])
  return found.map(({ address }) => ({ host: plainHost(address), port }))
}
