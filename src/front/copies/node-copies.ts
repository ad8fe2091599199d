/** Learns the copies of commands from the nodes, and tells each node what this process still sends to its copies. */

import { randomUUID } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { isAddress, isLoopback } from '../../base/address.ts'
import { type TlsKey, tlsKeysOf } from '../../base/keys.ts'
import { type Clock, sleep } from '../../base/world.ts'
import { commandUrl } from '../../config/command-line.ts'
import type { Config } from '../../config/schema.ts'
import { isSeen } from '../../gossip/quorum.ts'
import type { KnownMember, Membership } from '../../gossip/types.ts'
import { type CopyList, type CopyWork, ownNetwork } from '../../wire/copies.ts'
import type { Peers } from '../../wire/peers.ts'
import { addTurns, noTurns } from '../../wire/trial.ts'
import { CopyTraffic } from './copy-traffic.ts'
import { type CopyServer, type KnownCopies, NO_COPIES } from './known-copies.ts'
import { sumOfShards } from './shard-counts.ts'

const RETRY_MS = 200
/** More than a node holds a question, and less than the time after which it gives this process up. */
const CALL_TIMEOUT_MS = 3_000
/** How long a start or a stop of the front waits for the nodes. */
const PATIENCE_MS = 500
/** Requests wait for a command whose last copy has ended so recently: its node may be restarting. */
const RETURN_MS = 30_000

export interface NodeCopiesDeps {
  readonly membership: Pick<Membership, 'members' | 'member'>
  readonly peers: Pick<Peers, 'call'>
  readonly clock: Clock
  /** The shards must have the copies before they count again. */
  readonly onChange: (copies: KnownCopies) => void
  /** Asks each shard for its work at these copies. */
  readonly count: (ids: readonly string[]) => Promise<Record<string, CopyWork>>[]
  /** The ids of the copies that fail their checks. */
  readonly unhealthy: () => ReadonlySet<string>
  /** No node can start a copy with a `count` meanwhile. */
  readonly isStoreMoving?: () => boolean
}

export class NodeCopies {
  readonly #deps: NodeCopiesDeps
  readonly #id = randomUUID()
  readonly #network = ownNetwork()
  readonly #lists = new Map<string, CopyList & { readonly isLocal: boolean }>()
  readonly #traffic = new CopyTraffic()
  /** By node: when the last question that it has answered was sent. */
  readonly #askedMs = new Map<string, number>()
  /** By node: resolves when its first question has been answered or has failed. */
  readonly #followed = new Map<string, Promise<void>>()
  /** By command of the configuration: when it last had a copy, or was added. */
  #servedMs = new Map<string, number>()
  #key: TlsKey | undefined
  #known = NO_COPIES
  #isStopped = false

  constructor(deps: NodeCopiesDeps) {
    this.#deps = deps
  }

  /** Resolves when the nodes have named their copies, or after a moment. */
  async setConfig({ commands, keys }: Pick<Config, 'commands' | 'keys'>): Promise<void> {
    const { clock } = this.#deps
    const before = this.#servedMs
    this.#servedMs = new Map(
      Array.from(commands?.keys() ?? [], (name) => [name, before.get(name) ?? clock.nowMs()]),
    )
    this.#key = tlsKeysOf(keys)[0]
    this.onMembersChanged()
    if (before.size === 0 && this.#followed.size > 0)
      await Promise.race([Promise.all(this.#followed.values()), sleep(clock, PATIENCE_MS)])
  }

  onMembersChanged(): void {
    if (this.#isStopped) return
    for (const { id, role } of this.#servedMs.size > 0 ? this.#deps.membership.members() : []) {
      if (role !== 'node' || this.#followed.has(id)) continue
      const first = Promise.withResolvers<void>()
      this.#followed.set(id, first.promise)
      void this.#follow(id, first.resolve)
    }
    this.#publish()
  }

  /** Call it when this process has no requests any more, so that no node waits for it. */
  async stop(): Promise<void> {
    this.#isStopped = true
    const question = { front: this.#id, seen: 0, known: 0, work: {}, elsewhere: [], isOver: true }
    const told = Array.from(this.#lists.keys(), (node) =>
      this.#deps.peers.call(node, 'copies', question, { timeoutMs: PATIENCE_MS }),
    )
    await Promise.allSettled(told)
  }

  /** A removed route may still have responses, so the questions go on while the node has copies. */
  async #follow(node: string, onAsked: () => void): Promise<void> {
    const { membership, clock } = this.#deps
    for (let member = membership.member(node); member; member = membership.member(node)) {
      const list = this.#lists.get(node)
      if (this.#isStopped || (this.#servedMs.size === 0 && !list?.copies.length)) break
      try {
        if (isDead(member)) throw new Error('the node is dead')
        const { work, isComplete } = await this.#count(list?.copies.map(({ id }) => id) ?? [])
        const known = list?.version ?? 0
        this.#traffic.add(node, list?.copies ?? [], work, clock.nowMs())
        if (this.#isStopped) break
        await this.#ask(member, { seen: isComplete ? known : 0, known, work })
      } catch {
        if (!isSeen(member)) this.#lists.delete(node)
        this.#traffic.forget(node)
        onAsked()
        this.#publish()
        await sleep(clock, RETRY_MS)
      }
      onAsked()
    }
    this.#followed.delete(node)
    this.#askedMs.delete(node)
    this.#traffic.forget(node)
    if (!this.#isStopped) this.#lists.delete(node)
    onAsked()
    this.#publish()
  }

  /** A copy that fails its checks gets no requests, so a trial would never see it fail. */
  async #count(ids: readonly string[]): ReturnType<typeof sumOfShards> {
    const counts = await sumOfShards(
      ids.length === 0 ? [] : this.#deps.count(ids),
      this.#deps.clock,
    )
    for (const id of this.#deps.unhealthy()) {
      const { turns } = counts.work[id] ?? {}
      if (turns) addTurns(turns, { ...noTurns(), turns: 1, failed: 1, durations: [1] })
    }
    return counts
  }

  async #ask(
    { id: node, host }: KnownMember,
    counts: { seen: number; known: number; work: Record<string, CopyWork> },
  ): Promise<void> {
    const question = {
      ...counts,
      front: this.#id,
      elsewhere: this.#servedWithout(node),
      traffic: this.#traffic.of(node),
    }
    const askedMs = this.#deps.clock.nowMs()
    const list = await this.#deps.peers.call(node, 'copies', question, {
      timeoutMs: CALL_TIMEOUT_MS,
    })
    this.#askedMs.set(node, askedMs)
    if (list.version !== this.#lists.get(node)?.version) {
      // The clone of a running machine has the same id of its network. Other systems than Linux have none.
      const isNamedHere = !isAddress(host) && list.network !== ''
      const isLocal = list.network === this.#network && (isNamedHere || isOwnAddress(host))
      this.#lists.set(node, { ...list, isLocal })
    }
    this.#publish()
  }

  #servedWithout(node: string): string[] {
    const unhealthy = this.#deps.unhealthy()
    const others = [...this.#lists].filter(([id]) => id !== node && this.#isCurrent(id))
    const serving = others
      .flatMap(([, { copies }]) => copies)
      .filter(({ id, weight, isClosing }) => weight > 0 && !isClosing && !unhealthy.has(id))
    return [...new Set(serving.map(({ command }) => command))]
  }

  /** Whether the node still waits for this process before it ends a copy. */
  #isCurrent(node: string): boolean {
    const { membership, clock } = this.#deps
    const ageMs = clock.nowMs() - this.#askedMs.get(node)!
    return membership.member(node)?.state === 'alive' && ageMs < CALL_TIMEOUT_MS
  }

  #publish(): void {
    if (this.#isStopped) return
    const nowMs = this.#deps.clock.nowMs()
    const servers = Map.groupBy(this.#servers(), ({ copy }) => commandUrl(copy.command))
    const awaited: string[] = []
    for (const [name, servedMs] of this.#servedMs) {
      const has = (part: 'coming' | 'failed'): boolean =>
        [...this.#lists.values()].some((list) => list[part].includes(name))
      const url = commandUrl(name)
      if (servers.has(url) || has('coming') || this.#deps.isStoreMoving?.())
        this.#servedMs.set(name, nowMs)
      if (servers.get(url)?.some(({ copy }) => !copy.isClosing)) continue
      const isRecent = servers.has(url) || nowMs - servedMs < RETURN_MS
      if (has('coming') || (isRecent && !has('failed'))) awaited.push(url)
    }
    const known = { servers, awaited }
    if (isDeepStrictEqual(known, this.#known)) return
    this.#known = known
    this.#deps.onChange(known)
  }

  #servers(): CopyServer[] {
    const key = this.#key
    return [...this.#lists].flatMap(([node, { copies, relayPort, isLocal }]) => {
      const member = this.#deps.membership.member(node)
      if (member === undefined || isDead(member)) return []
      const isRelayed = !isLocal && relayPort > 0 && key !== undefined
      const relay = isRelayed ? { host: member.host, port: relayPort, key } : undefined
      return copies.map(({ host, port, weight, ...copy }) => ({
        host,
        port,
        copy: { ...copy, node, relay, weight: member.state === 'suspect' ? 0 : weight },
      }))
    })
  }
}

/** A node of which gossip has not heard yet is asked, because a front that starts needs its copies at once. */
function isDead({ state, boot }: KnownMember): boolean {
  return state === 'unreachable' && boot !== 0
}

function isOwnAddress(host: string): boolean {
  if (isLoopback(host)) return true
  const own = Object.values(networkInterfaces()).flatMap((addresses = []) => addresses)
  return own.some(({ address }) => address === host)
}
