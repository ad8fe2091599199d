import type { AdminServer } from '../admin/server.ts'
import { type AriesError, toAriesError } from '../base/errors.ts'
import { VERSION } from '../base/version.ts'
import { realWorld } from '../base/world.ts'
import { ownEntry } from '../config/own-entry.ts'
import { DEV_CODE, RESTART, type Running, type RunOptions } from '../config/running.ts'
import type { Config, NodeEntry } from '../config/schema.ts'
import { storeAtStart, storeWarnings } from '../config/store.ts'
import { adminBindOf } from '../config/text/places.ts'
import {
  createAdminServer,
  createMember,
  type ProcessMember,
  passOnMoving,
} from '../member/process-parts.ts'
import { raiseOwnSession } from '../programs/session-priority.ts'
import { openStore } from '../store/drivers/open.ts'
import type { Store } from '../store/store.ts'
import { NODE_METRICS } from './metrics.ts'
import { Node } from './node.ts'
import { enterStore, markAddress } from './ownership/enter-store.ts'
import { findOtherStore, newStoreRefusal, StoreCheck } from './ownership/one-store.ts'
import { finishMove, storeInUse } from './ownership/store-move.ts'
import { StoreWait } from './ownership/store-wait.ts'
import { CodeImages, openFile } from './processes/code-images.ts'

/** Carries the count through a restart, because nobody could ask for what the stop itself has cut. */
const CUT_RESPONSES = 'ARIES_CUT_RESPONSES'
const MUST_END = 'must-end'
/** How often a node of `aries dev` looks at an SQLite store for its eviction. */
const DEV_POLL_MS = 500
/** A node that has not reached its store by then starts the commands that need none. */
const STORE_AWAY_MS = 1_000

/** Builds and starts a node that the map declares or that joins. */
export async function runNode(given: RunOptions): Promise<Running> {
  const own = ownEntry('node', given)
  raiseOwnSession(process.pid)
  await finishMove(given.config, given.log).catch((error: unknown) => {
    given.log.error(
      { err: error },
      'the move of the store to PostgreSQL has failed; correct the cause in `err`, and run `aries setup` again',
    )
  })
  const options = { ...given, config: { ...given.config, store: await storeInUse(given.config) } }
  const { config, log, id, isDev } = options
  for (const warning of storeWarnings(config.store)) log.warn(warning)
  const store = await openStore(
    {
      log: log.child({ component: 'store' }),
      pollMs: isDev ? DEV_POLL_MS : undefined,
      // `aries dev` reports the reason and ends.
      connectsLater: !isDev,
    },
    config.store,
    () => newStoreRefusal(config.map, id),
  )
  try {
    // Only now: to get the key, it opens its data port, which tells the other nodes that this one has its store.
    const member = await createMember('node', options, own)
    const running = new RunningNode(member, { ...options, entry: own.entry, store })
    await running.start()
    return running
  } catch (error) {
    await store.close()
    throw error
  }
}

interface RunningNodeInit extends RunOptions {
  readonly entry: NodeEntry
  readonly store: Store
}

/** The process of a node: its store, control loop and admin API. */
class RunningNode implements Running {
  readonly #member: ProcessMember
  readonly #init: RunningNodeInit
  readonly #wait: StoreWait
  readonly #storeCheck: StoreCheck | undefined
  readonly #node: Node
  readonly #admin: AdminServer
  readonly #stopped = Promise.withResolvers<number | typeof RESTART>()
  serving: Promise<void> = Promise.resolve()
  #stopping = false
  #wasRefused = false

  constructor(member: ProcessMember, init: RunningNodeInit) {
    this.#member = member
    this.#init = init
    this.#wait = new StoreWait({ log: init.log.child({ component: 'store' }), world: realWorld })
    this.#storeCheck = init.isDev
      ? undefined
      : new StoreCheck({ gossip: member.gossip, store: init.store, world: realWorld })
    this.#node = this.#makeNode()
    this.#admin = createAdminServer(member, init.log, {
      status: () => this.#node.status(),
      checkCode: () => this.#node.checkCode(),
      code: () => this.#node.code(),
      metrics: NODE_METRICS,
      figures: () => this.#node.figures(),
    })
  }

  get stopped(): Promise<number | typeof RESTART> {
    return this.#stopped.promise
  }

  /** Resolves when the node serves, or waits for its store. Then it follows the configuration and can be stopped. */
  async start(): Promise<void> {
    const { entry, config, store } = this.#init
    const { gossip, clusterKeys, peers } = this.#member
    try {
      await this.#admin.start(adminBindOf(entry), entry.admin)
    } catch (error) {
      await peers.close()
      throw error
    }
    const otherStore = findOtherStore(
      { gossip, store, world: realWorld },
      { leaseMs: config.host.leaseMs },
    )
    this.serving = this.#serve(otherStore)
    await Promise.race([this.serving, this.#wait.failedOnce])
    const mustEnd = (error: unknown): Promise<void> => this.#mustEnd(error)
    this.serving.then(() => otherStore.then(mustEnd), mustEnd)
    clusterKeys.watch(gossip, (changed) => this.#apply(changed))
  }

  async #serve(otherStore: Promise<AriesError>): Promise<void> {
    try {
      await Promise.race([this.#node.start(), otherStore.then((error) => Promise.reject(error))])
    } catch (error) {
      this.#wait.stop()
      await this.#node.stop()
      await this.#admin.stop()
      throw error
    }
    const { data, admin } = this.#init.entry
    this.#init.log.info({ version: VERSION, data, admin }, 'node is up')
  }

  async stop(reason: string, end: number | typeof RESTART = 0): Promise<void> {
    if (this.#stopping) return
    this.#stopping = true
    this.#member.stopPhase = this.#node.isAlone ? 'serving' : 'finishing'
    this.#init.log.info({ reason }, 'node is stopping')
    await this.#member.clusterKeys.stop()
    // When all members stop, or the others use another store, no node can take the workers.
    const planned = reason !== 'cluster-stops' && reason !== MUST_END
    this.#node.isStopPlanned = planned
    this.#wait.stop()
    const hasStarted = await this.serving.then(
      () => true,
      () => false,
    )
    if (hasStarted) {
      if (planned) await this.#node.prepareStop()
      await this.#node.stop(planned)
      if (end === RESTART) {
        process.env[CUT_RESPONSES] = String(this.#node.cutResponses)
        passOnMoving(this.#member)
      }
      await this.#admin.stop()
    }
    this.#stopped.resolve(end)
  }

  async #mustEnd(thrown: unknown): Promise<void> {
    if (this.#stopping) return
    this.#init.log.fatal(
      { err: toAriesError(thrown) },
      'this node must stop because of an error; the field `err` has the cause',
    )
    await this.stop(MUST_END, 1)
  }

  setConfig(changed: Config): Promise<void> {
    return this.#apply(this.#member.clusterKeys.setConfig(changed))
  }

  async #apply(changed: Config): Promise<void> {
    void this.#member.setConfig(changed)
    const isOtherStore = storeAtStart(changed.store) !== storeAtStart(this.#init.config.store)
    if (this.#wait.reason !== undefined && isOtherStore) {
      this.#init.log.info(
        'the configuration names another store, so the waiting node restarts to use it',
      )
      await this.stop(RESTART, RESTART)
      return
    }
    if (this.#member.mayStay(changed)) this.#node.setConfig(changed)
    else await this.stop('removed-from-map')
  }

  setRefusal(note: string | undefined): void {
    this.#member.refusal = note
  }

  reportEnded(id: string): void {
    this.#member.gossip.reportRefused(id, true)
  }

  #makeNode(): Node {
    const { store, log, entry, isDev, checkRestart, refresh } = this.#init
    const shared = Number(process.env[DEV_CODE]) || undefined
    delete process.env[DEV_CODE]
    const cutResponses = Number(process.env[CUT_RESPONSES]) || 0
    delete process.env[CUT_RESPONSES]
    const images = new CodeImages((flags) => openFile(log, flags), shared)
    return new Node(
      { member: this.#member, store, storeCheck: this.#storeCheck, images, log, world: realWorld },
      {
        // The nodes of `aries dev` share the cores of one machine, so there is nothing to measure.
        entry: isDev ? { ...entry, speed: entry.speed ?? 1 } : entry,
        isDev,
        cutResponses,
        checkRestart,
        restart: async () => {
          await checkRestart()
          void this.stop(RESTART, RESTART)
        },
        refreshConfig: refresh,
        entersStore: (register, onAway) =>
          isDev ? this.#enterStore(register) : this.#waitForStore(register, onAway),
        waitsFor: () => this.#wait.reason,
        onNodeReplaced: (error) => void this.#mustEnd(error),
      },
    )
  }

  /** A store that refuses this node is not away: the node may be a copy of one that runs elsewhere. */
  async #waitForStore(register: () => Promise<void>, onAway: () => void): Promise<void> {
    const silence = realWorld.clock.after(STORE_AWAY_MS, () => {
      if (this.#init.store.id === 0) onAway()
    })
    const enter = (): Promise<void> =>
      this.#enterStore(register).catch((error: unknown) => {
        if (toAriesError(error).code === 'ARIES_E_STORE') onAway()
        throw error
      })
    await this.#wait.until(enter).finally(() => silence.cancel())
  }

  async #enterStore(register: () => Promise<void>): Promise<void> {
    const { log, store, config, entry, id } = this.#init
    const { gossip } = this.#member
    await finishMove(config, log)
    await store.connect?.()
    if (config.hasMachineStore && store.checkMoved) {
      await markAddress(store, config.map.cluster, config.store)
      await this.#storeCheck?.untilIdIsKnown()
    }
    await this.#storeCheck?.confirm()
    await enterStore(
      { store, gossip, log: log.child({ component: 'store' }), world: realWorld },
      {
        map: config.map,
        // The store knows a node by its place in the map, which all members have.
        self: config.map.nodes.find((declared) => declared.id === id) ?? entry,
        leaseMs: config.host.leaseMs,
        wasRefused: this.#wasRefused,
      },
    ).catch((error: unknown) => {
      this.#wasRefused ||= toAriesError(error).code === 'ARIES_E_STORE_OTHER'
      throw error
    })
    await register()
  }
}
