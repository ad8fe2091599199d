/** A member with the production `Follower`. Its gossip, its configuration and the traffic of a front are models. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError } from '../../../src/base/errors.ts'
import type { Logger } from '../../../src/base/log.ts'
import type { Config } from '../../../src/config/schema.ts'
import { operationHandlers } from '../../../src/node/operations.ts'
import { Follower } from '../../../src/releases/machine/follower.ts'
import type { Ledger } from '../../../src/releases/shared/ledger.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import { type Disk, loaderOf } from './disk.ts'
import { Node } from './node.ts'
import { KEYS, type PushWorld } from './world.ts'

/** Gossip notices after this time that a member is away. */
const NOTICE_MS = 4_000
const ASK_PEERS_MS = 2_000
const CALL_TIMEOUT_MS = 10_000

// biome-ignore lint/suspicious/noExplicitAny: each call has other parameters
type Params = any

/** See `Machine`. */
interface Home {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly disk: Disk
  readonly member: Member | undefined
  readonly lacksSecret: boolean
  downSinceMs: number | undefined
}

export class Member {
  readonly id: string
  readonly machine: Home
  readonly process: VirtualProcess
  readonly boot: number
  readonly follower: Follower
  readonly log: Logger
  /** Undefined: it does not serve yet. */
  config: Config | undefined
  node: Node | undefined
  readonly peers = {
    call: (to: string, name: string, params: Params, { timeoutMs = CALL_TIMEOUT_MS } = {}) =>
      this.#world.network.call(
        to,
        () => this.#world.machines.get(to)!.member!.#answer(name, structuredClone(params)),
        timeoutMs,
      ),
  }
  readonly #world: PushWorld<Home>
  readonly #counts = { requests: 0, errors: 0, slow: 0 }
  #refreshes: Promise<unknown> = Promise.resolve()
  #refusal: string | undefined

  constructor(world: PushWorld<Home>, machine: Home, process: VirtualProcess, boot: number) {
    const { id, role, disk } = machine
    this.#world = world
    this.id = id
    this.machine = machine
    this.process = process
    this.boot = boot
    const write = (...args: unknown[]): void => {
      world.say(`${id}: ${args.at(-1)}`)
      const { err } = args[0] as { err?: unknown }
      if (err instanceof TypeError) world.violate(`a fault of the code or a model: ${err.stack}`)
    }
    this.log = { info: write, warn: write, error: write } as unknown as Logger
    const record = { ...disk.saved, inUse: [] }
    const loader = loaderOf(world, disk)
    this.follower = new Follower({ id, role, loader, folder: disk as never, record, log: this.log })
    void this.#start()
  }

  /** Loads and applies the configuration. */
  refresh(): Promise<void> {
    const done = this.#refreshes.then(async () => {
      try {
        const config = await this.follower.load()
        if (config.release !== this.config?.release)
          this.#world.say(`${this.id} serves ${Number(config.release)}`)
        this.config = config
        this.#refusal = undefined
        this.node?.onConfig()
      } catch (error) {
        this.#refusal = (error as Error).message
      }
    })
    this.#refreshes = done
    return done
  }

  gossiped() {
    const { machines, network, clock } = this.#world
    return Array.from(machines.values(), ({ id, role, downSinceMs, member }) => {
      const sinceMs = Math.min(downSinceMs ?? Infinity, network.cutSinceMs(this.id, id) ?? Infinity)
      const state = clock.nowMs() - sinceMs > NOTICE_MS ? 'dead' : 'alive'
      return { id, role, state, host: id, adminPort: 1, meta: { release: member?.node?.announced } }
    })
  }

  /** An operation of the admin API. */
  async operate(name: string, params: Params): Promise<unknown> {
    const members = this.gossiped()
    if (params?.id) return this.peers.call(params.id, name, params, { timeoutMs: 0 })
    const answers = members
      .filter(({ role, state }) => role === 'node' && state === 'alive')
      .map(({ id }) => this.peers.call(id, name, params, { timeoutMs: 2_000 }).catch(() => []))
    return (await Promise.all(answers)).flat()
  }

  /** See `startFollower`. */
  async #start(): Promise<void> {
    const { follower, machine } = this
    await follower.catchUp()
    if (!follower.hasRelease) this.#world.network.listen(this.process)
    for (let ms = 50; !follower.hasRelease; ms += 50) {
      await sleep(50)
      if (ms % ASK_PEERS_MS === 0) await follower.catchUp()
    }
    await this.refresh()
    if (!this.config) return this.#world.violate(`P1 ${this.id} cannot start: ${this.#refusal}`)
    if (machine.role === 'node') this.node = new Node(this.#world, this)
    else setInterval(() => this.#countRequests(), 500)
    const refusal = () => this.#refusal
    const config = () => this.config
    const { node } = this
    follower.attach({
      member: {
        get config() {
          return config()
        },
        get refusal() {
          return refusal()
        },
        keyRing: { keys: KEYS },
        peers: this.peers,
      },
      view: {
        self: { ready: true },
        cluster: () => ({ members: this.gossiped() }),
        ask: (name: string, params: Params) => this.#answer(name, params),
      },
      code: node && (() => node.code()),
      traffic: () => {
        const routes = { '/*': { ...this.#counts } }
        return { routes, latest: routes, targets: {}, recent: ['/*'] }
      },
    } as never)
    follower.start(() => this.refresh())
    machine.downSinceMs = undefined
    this.#world.network.listen(this.process)
  }

  #store(text: string): void {
    const { version, accepted, migrations, history } = JSON.parse(text) as Ledger
    const { outcome, isFinal } = history.at(-1)!
    this.#world.store.ledger = text
    this.#world.say(`ledger ${JSON.stringify({ version, accepted, outcome, isFinal, migrations })}`)
  }

  #countRequests(): void {
    this.#counts.requests += 20
    if (this.#world.catalog.get(this.config!.release).hasBadRoutes) this.#counts.errors += 20
  }

  /** See `operationHandlers` and `rpcHandlers`. */
  async #answer(name: string, params: Params): Promise<unknown> {
    if (!this.node) throw new AriesError('ARIES_E_NODE_UNREACHABLE', `${this.id} is starting`)
    const { runs, workers, hosts, pools } = this.node
    const { store } = this.#world
    switch (name) {
      case 'frontnotes':
        return workers.atStore(() => ({ changed: { releases: store.ledger } }))
      case 'frontnote':
        return workers.atStore(() => {
          const written = store.ledger === params.before
          if (written) this.#store(params.text)
          return { written }
        })
      case 'status': {
        const processes = [...hosts.all, ...pools.all].map(({ generation }) => ({ generation }))
        return { id: this.id, notes: [], processes, copies: this.node.copies.infos }
      }
      case 'deploy':
        return operationHandlers({ runs } as never).deploy(params)
      case 'forcedeploy':
        return runs.force()
      case 'starttrial': {
        const { id: _, ...plan } = params
        return runs.start(plan)
      }
      case 'trialround':
        return { report: runs.follow(params) }
      case 'trials':
        return runs.infos
      case 'canceltrial':
        return runs.cancel()
      default:
        throw new AriesError('ARIES_E_NO_ENDPOINT', `the model has no ${name}`)
    }
  }
}
