/**
 * The cluster keys of this member: from its configuration, or from other members, which give them
 * to a member with a certificate. Such keys are only in memory. See ADR 47.
 */
import type { Server as HttpServer } from 'node:http'
import { isDeepStrictEqual } from 'node:util'
import { isLoopback } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { reasonOf } from '../../base/files.ts'
import { KEYS_MAX, keyId } from '../../base/keys.ts'
import { closeNow, listenOn } from '../../base/listen.ts'
import type { Logger } from '../../base/log.ts'
import { makeKey, prevailing } from '../../base/made-key.ts'
import { createServer } from '../../base/node-http.ts'
import { sample, sleep, type TimerHandle, type World } from '../../base/world.ts'
import { createKeyFile, hasKeys, writeKeyFile } from '../../config/keys.ts'
import type { Config, FrontEntry, NodeEntry } from '../../config/schema.ts'
import { adminBindOf, adminHostOf, bindOf } from '../../config/text/places.ts'
import type { Membership } from '../../gossip/types.ts'
import { MemberCertificate } from '../../net/member-certificate.ts'
import { exchangeKeys, KeyExchangeServer, type KeyMessage } from './key-exchange.ts'
import {
  type Answer,
  exchangeWithHolders,
  holdersFor,
  type KeyHolder,
  searchKeys,
} from './key-search.ts'

/** How long a front waits for a node to create the key before it creates one. */
const NODES_WAIT_MS = 5_000
const JOIN_TIMEOUT_MS = 30_000
/** How long a member with a key file waits at its start for newer keys. */
const START_COMPARE_MS = 500
const COMPARE_INTERVAL_MS = 2_000
/** Time in which gossip between connected members has spread a new key to all of them. */
const SETTLE_MS = 4_000
const WARN_AGAIN_MS = 3_600_000
const EXCHANGES_MAX = 3

interface ClusterKeysInit {
  readonly config: Config
  readonly role: 'front' | 'node'
  readonly entry: FrontEntry | NodeEntry
  /** The map does not declare the member. */
  readonly joins: boolean
}

export class ClusterKeys {
  readonly #log: Logger
  readonly #world: World
  readonly #init: ClusterKeysInit
  readonly #exchangeServer: KeyExchangeServer
  /** The configuration without the keys that are only in memory. */
  #config: Config
  #keys: readonly string[]
  /** The keys at the end of `start`. */
  #initialKeys: readonly string[] = []
  #certificate: MemberCertificate | undefined
  /** Exchanges keys on this member's port until the member opens the port itself. */
  #earlyServer: HttpServer | undefined
  #timer: TimerHandle | undefined
  #onChange: ((config: Config) => Promise<void>) | undefined
  #gossip: Membership | undefined
  /** The key of another part of the cluster, while this part switches to it. */
  #incomingKey: string | undefined
  /**
   * When each warning was last logged. Bounded, because the texts name only files and members of
   * the map.
   */
  readonly #warned = new Map<string, number>()

  constructor(deps: { readonly log: Logger; readonly world: World }, init: ClusterKeysInit) {
    this.#log = deps.log
    this.#world = deps.world
    this.#init = init
    this.#config = init.config
    this.#keys = init.config.keys
    this.#certificate = certificateOf(init.config)
    this.#exchangeServer = new KeyExchangeServer(
      () => this.#certificate,
      (received) => this.#answer(received),
    )
  }

  /**
   * Resolves when the member has keys, or needs none. Rejects with `ARIES_E_CONFIG` if its
   * certificate cannot be used, and with `ARIES_E_CERTIFICATE` if the others refuse it.
   */
  async start(): Promise<Config> {
    if (this.#certificate !== undefined) {
      await this.#certificate.current()
      if (!this.#hasKeys) await this.#getOrCreateKeys()
      else if (this.#config.keyFile !== undefined) {
        const some = sample(this.#world.random, this.#others(), EXCHANGES_MAX)
        await Promise.race([
          this.#exchangeWithSome(some),
          sleep(this.#world.clock, START_COMPARE_MS),
        ])
      }
    }
    this.#initialKeys = this.#keys
    return this.#effectiveConfig()
  }

  /** Also exchanges keys on the port of this server. */
  attach(server: HttpServer): void {
    this.#exchangeServer.attach(server)
  }

  /** Closes the early server, so that the member can open the port. */
  async release(): Promise<void> {
    const early = this.#earlyServer
    this.#earlyServer = undefined
    if (early) await closeNow(early)
  }

  #effectiveConfig(): Config {
    return { ...this.#config, keys: this.#keys, areKeysOnlyInMemory: this.areOnlyInMemory }
  }

  /** Returns the changed configuration with the keys in force. */
  setConfig(config: Config): Config {
    const isOther = !isDeepStrictEqual(config.certificate, this.#config.certificate)
    this.#config = config
    // Members need a restart to do without keys.
    if (config.keys.length > 0 && !isDeepStrictEqual(config.keys, this.#keys)) {
      this.#keys = config.keys
      this.#incomingKey = undefined
    }
    if (isOther) {
      this.#certificate = certificateOf(config)
      this.#scheduleComparison()
    }
    return this.#effectiveConfig()
  }

  /** Whether the keys are only in memory. `aries keys` can then change them. */
  get areOnlyInMemory(): boolean {
    return this.#config.keys.length === 0 && this.#config.certificate !== undefined
  }

  set(keys: readonly string[]): void {
    this.#incomingKey = undefined
    this.#activate(keys)
  }

  #activate(keys: readonly string[]): void {
    this.#keys = keys
    this.#onChange?.(this.#effectiveConfig()).catch((error: unknown) => {
      this.#log.error(
        { err: error },
        'the changed cluster keys did not take effect, so this member may still use the old keys; `aries keys status` shows the keys of each member',
      )
    })
  }

  /** When the certificate of this member expires. Undefined: it has none. */
  get untilMs(): number | undefined {
    return this.#certificate?.untilMs
  }

  notes(): string[] {
    const note = this.#certificate?.note
    if (note !== undefined) return [`${note}; this member needs it to get the cluster key`]
    return this.#hasKeys && !hasKeys(this.#config)
      ? [
          'the configuration has no key any more; this member keeps using its old cluster key until it is restarted',
        ]
      : []
  }

  /**
   * Regularly compares the keys with members that gossip cannot reach: they may have others.
   * `changed` applies a configuration with other keys.
   */
  watch(gossip: Membership, changed: (config: Config) => Promise<void>): void {
    this.#gossip = gossip
    this.#onChange = changed
    if (this.#keys !== this.#initialKeys) this.#activate(this.#keys)
    this.#scheduleComparison()
  }

  #scheduleComparison(): void {
    this.#timer?.cancel()
    if (this.#onChange === undefined || this.#certificate === undefined) return
    this.#timer = this.#world.clock.after(COMPARE_INTERVAL_MS, () => {
      void this.#compareKeys().finally(() => this.#scheduleComparison())
    })
  }

  async stop(): Promise<void> {
    this.#onChange = undefined
    this.#timer?.cancel()
    await this.release()
  }

  async #compareKeys(): Promise<void> {
    try {
      await this.#certificate?.current()
    } catch (thrown) {
      this.#warn(toAriesError(thrown))
      return
    }
    const unreachable = this.#others().filter(
      ({ id }) => this.#gossip?.member(id)?.state !== 'alive',
    )
    const some = sample(this.#world.random, unreachable, EXCHANGES_MAX)
    // No member can connect to this one to announce new keys, so it asks.
    if (!this.#isReachable) some.push(...sample(this.#world.random, this.#aliveMembers(), 1))
    const answers = await this.#exchangeWithSome(some)
    for (const { failure, error } of answers) if (failure === 'refused') this.#warn(error!)
  }

  #warn({ code, message }: AriesError): void {
    const nowMs = this.#world.clock.nowMs()
    if (nowMs - (this.#warned.get(message) ?? Number.NEGATIVE_INFINITY) < WARN_AGAIN_MS) return
    this.#warned.set(message, nowMs)
    this.#log.warn({ code }, message)
  }

  #answer({ cluster, keys }: KeyMessage): KeyMessage {
    const own = this.#config.map.cluster
    if (cluster !== undefined && cluster !== own) {
      const message = `it is a member of the cluster ${own}, not of ${cluster}; check the addresses in the cluster file`
      throw new AriesError('ARIES_E_CONFIG', message)
    }
    const before = this.#keys
    this.#merge(keys)
    return { cluster: own, keys: before }
  }

  /** Adopts the keys of another member if they take precedence over this member's keys. */
  #merge(received: readonly string[]): void {
    const [own] = this.#keys
    const key = prevailing(this.#keys, received)
    if (key === undefined) return
    const why = 'the other members have a different cluster key than this member'
    if (!this.areOnlyInMemory && this.#config.keyFile === undefined) {
      this.#warn(
        new AriesError(
          'ARIES_E_KEYS',
          `${why}; this member cannot adopt their key, because its configuration sets \`key\`; give all members the same key`,
        ),
      )
      return
    }
    const keyIds = received.map(keyId)
    if (own === undefined)
      this.#log.info({ keyIds }, 'this member has received the cluster key from another member')
    else this.#log.warn({ keyIds }, `${why}, so this member now uses their key`)
    const alive = this.#aliveMembers()
    if (own === undefined || alive.length === 0) {
      this.#activateAndSave(received)
      return
    }
    this.#switchTo(key)
    // The sender is in another part of the cluster, so this member must pass the key on in its own.
    if (!received.includes(own)) void this.#exchangeWithSome(alive)
  }

  /**
   * Switches to `key` in three steps, like any key rotation: accept it, use it, drop the others. All members accept
   * the key before one uses it, so they stay connected.
   */
  #switchTo(key: string): void {
    const { clock } = this.#world
    const others = (): string[] => this.#keys.filter((each) => each !== key)
    this.#incomingKey = key
    this.#activateAndSave([...others().slice(0, KEYS_MAX - 1), key])
    clock.after(SETTLE_MS, () => {
      if (this.#incomingKey !== key) return
      this.#activateAndSave([key, ...others()])
      clock.after(SETTLE_MS, () => {
        if (this.#incomingKey === key) this.#activateAndSave([key])
      })
    })
  }

  #activateAndSave(keys: readonly string[]): void {
    const { keyFile } = this.#config
    this.#activate(keys)
    if (this.areOnlyInMemory || keyFile === undefined) return
    writeKeyFile(keyFile, keys).catch((error: unknown) => {
      this.#warn(
        new AriesError(
          'ARIES_E_KEYS',
          `the key file ${keyFile} could not be updated: ${reasonOf(error)}`,
        ),
      )
    })
  }

  #aliveMembers(): KeyHolder[] {
    const members = this.#gossip?.members() ?? []
    return members
      .filter(({ id, state }) => id !== this.#init.entry.id && state === 'alive')
      .map((member) => {
        const isNode = member.role === 'node'
        const host = isNode ? member.host : adminHostOf(member)
        return { id: member.id, host, port: isNode ? member.dataPort : member.adminPort }
      })
  }

  async #getOrCreateKeys(): Promise<void> {
    await this.#search()
    const { keyFile } = this.#config
    if (keyFile === undefined) return
    try {
      await createKeyFile(keyFile, this.#keys)
    } catch (error) {
      this.#warn(
        new AriesError(
          'ARIES_E_KEYS',
          `the key file ${keyFile} could not be written: ${reasonOf(error)}`,
        ),
      )
    }
  }

  async #search(): Promise<void> {
    const { role, entry, joins } = this.#init
    const { clock, random } = this.#world
    const waitsForNodes = role === 'front' && this.#config.map.nodes.length > 0
    const waiting = await searchKeys({
      id: entry.id,
      holders: this.#holders(),
      random,
      hasKeys: () => this.#hasKeys,
      ask: (holder) => this.#exchangeWith(holder),
      listen: () => this.#listen(),
      patienceMs: joins ? JOIN_TIMEOUT_MS : waitsForNodes ? NODES_WAIT_MS : 0,
    })
    if (waiting === undefined) return
    if (joins) {
      const message =
        'no member that is in the cluster file and has the cluster key answers; start such a member, or check the network'
      throw new AriesError('ARIES_E_NO_NODE', message)
    }
    this.#keys = [makeKey(clock.wallMs())]
    this.#log.info(
      { keyIds: this.#keys.map(keyId) },
      'no member has a cluster key: this one made it, and gives it to the other members',
    )
    void this.#exchangeWithSome(waiting)
  }

  get #hasKeys(): boolean {
    return this.#keys.length > 0
  }

  async #listen(): Promise<void> {
    const { role, entry, joins } = this.#init
    if (joins) return
    const early = createServer((_, response) => response.writeHead(503).end())
    this.#exchangeServer.attach(early)
    const host = role === 'node' ? bindOf(entry) : adminBindOf(entry)
    const port = 'data' in entry && role === 'node' ? entry.data : entry.admin
    await listenOn(early, { host, port }, role === 'node' ? 'data port' : 'admin port')
    this.#earlyServer = early.unref()
  }

  #exchangeWithSome(holders: readonly KeyHolder[]): Promise<Answer[]> {
    return exchangeWithHolders(holders, (to) => this.#exchangeWith(to), this.#world.random)
  }

  async #exchangeWith(holder: KeyHolder): Promise<void> {
    const sent = { cluster: this.#config.map.cluster, keys: this.#keys }
    this.#merge((await exchangeKeys(holder, this.#certificate!, sent)).keys)
  }

  #holders(): KeyHolder[] {
    return holdersFor(this.#init.entry, this.#config.map, this.#init.joins)
  }

  /** Whether others can reach the port on which this member exchanges keys. */
  get #isReachable(): boolean {
    const { role, entry } = this.#init
    return role === 'node' || !isLoopback(adminHostOf(entry)) || isLoopback(entry.host)
  }

  #others(): KeyHolder[] {
    return this.#holders().filter(({ id }) => id !== this.#init.entry.id)
  }
}

function certificateOf({ certificate }: Config): MemberCertificate | undefined {
  return certificate && new MemberCertificate(certificate)
}
