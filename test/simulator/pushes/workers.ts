/** A model of the open workers of a node, their claims and their moves. Code migrates a state as soon as it gets the worker. */
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, toAriesError } from '../../../src/base/errors.ts'
import type { WorkerId } from '../../../src/base/identity.ts'
import type { Hosts, Process } from './processes.ts'
import { type PushWorld, STORE, type StoredWorker } from './world.ts'

const STORE_TIMEOUT_MS = 5_000

interface Entry {
  readonly id: WorkerId
  readonly host: Process
}

export class Workers {
  /** The moves that are done. */
  readonly counts = { done: 0 }
  hasStoreTrouble = false
  /** See `NewerCode.hostFor`. */
  hostWithNewerCode: (id: WorkerId) => Promise<Process | undefined> = async () => undefined
  readonly #world: PushWorld
  readonly #node: string
  readonly #incarnation: number
  readonly #hosts: () => Hosts
  readonly #open = new Map<string, Entry>()
  readonly #busy = new Set<string>()

  constructor(world: PushWorld, node: string, incarnation: number, hosts: () => Hosts) {
    this.#world = world
    this.#node = node
    this.#incarnation = incarnation
    this.#hosts = hosts
  }

  all(): Iterable<Entry> {
    return this.#open.values()
  }

  get({ key }: WorkerId): Entry | undefined {
    return this.#open.get(key)
  }

  has({ key }: WorkerId): boolean {
    return this.#open.has(key)
  }

  openIn(host: Process): Entry[] {
    return [...this.all()].filter((entry) => entry.host === host)
  }

  isMoving({ key }: WorkerId): boolean {
    return this.#busy.has(key)
  }

  onHostEnded(host: Process): void {
    for (const { id } of this.openIn(host)) this.#open.delete(id.key)
  }

  async atStore<T>(work: () => T): Promise<T> {
    try {
      const result = await this.#world.network.call(STORE, work, STORE_TIMEOUT_MS)
      this.hasStoreTrouble = false
      return result
    } catch (error) {
      this.hasStoreTrouble = toAriesError(error).code === 'ARIES_E_ADMIN_UNREACHABLE'
      throw error
    }
  }

  /** See `Store.workers`. */
  listed({ prefix = '' }: { prefix?: string }) {
    return this.atStore(() =>
      [...this.#world.store.workers.values()]
        .filter(({ id }) => id.key.startsWith(prefix))
        .map((each) => ({ ...each, ownerActive: isOwned(this.#world, each), epoch: 1, host: 0 })),
    )
  }

  /** See `Ownership.activate`. */
  async activate(id: WorkerId): Promise<void> {
    if (this.has(id)) return
    await this.#alone(id, async () => {
      const hosts = this.#hosts()
      await this.#enter(hosts.chooseHost(id) ?? hosts.current, id).catch(async (error: unknown) => {
        const isOlder = toAriesError(error).code === 'ARIES_E_CLASS_OLDER'
        const host = isOlder && (await this.hostWithNewerCode(id))
        if (!host) throw error
        await this.#enter(host, id)
      })
    })
  }

  /** The next request opens the worker on any node, as after a move, a failover or a long sleep. */
  release(id: WorkerId): Promise<void> {
    return this.#alone(id, async () => {
      this.#open.delete(id.key)
      await this.atStore(() => {
        const stored = this.#world.store.workers.get(id.key)
        if (stored?.node === this.#node) Object.assign(stored, { node: '', incarnation: 0 })
      })
    })
  }

  async closeUndeclared(): Promise<boolean> {
    return false
  }

  async moveInto(host: Process, id: WorkerId): Promise<{ stallMs: number }> {
    const stallMs = this.#world.random.next() * 300
    await this.#alone(id, async () => {
      await sleep(stallMs)
      await this.#enter(host, id)
      this.counts.done++
    })
    return { stallMs }
  }

  async tryInto(host: Process, id: WorkerId): Promise<AriesError | undefined> {
    await this.moveInto(host, id)
    if (host.release.fault === 'start') return new AriesError('ARIES_E_WORKER_FAILED', 'a bug')
    return undefined
  }

  async #alone(id: WorkerId, work: () => Promise<void>): Promise<void> {
    if (this.isMoving(id)) throw new AriesError('ARIES_E_NOT_OWNER', 'the worker is moving')
    this.#busy.add(id.key)
    await work().finally(() => this.#busy.delete(id.key))
  }

  async #enter(host: Process | undefined, id: WorkerId): Promise<void> {
    const mustRun = (): Process => {
      if (host?.port) return host
      throw new AriesError('ARIES_E_NO_TARGET', 'the host has ended')
    }
    const { version, name, fault } = mustRun().release
    await this.atStore(() => {
      const { workers } = this.#world.store
      const stored = workers.get(id.key)
      const isOwn = stored?.node === this.#node && stored.incarnation === this.#incarnation
      if (stored && !isOwn && isOwned(this.#world, stored))
        throw new AriesError('ARIES_E_NOT_OWNER', `${stored.node} has the worker`)
      if (stored && stored.version > version)
        throw new AriesError('ARIES_E_CLASS_OLDER', `its state has version ${stored.version}`)
      if (stored && stored.version < version) {
        host!.mustMigrate()
        if (fault !== 'start') this.#world.migrators.add(name)
        this.#world.say(`${this.#node} migrates ${id.key} to ${version} with ${Number(name)}`)
      }
      // A worker that does not start writes nothing.
      const written = fault === 'start' ? (stored?.version ?? 0) : version
      workers.set(id.key, {
        id,
        version: written,
        node: this.#node,
        incarnation: this.#incarnation,
      })
    })
    this.#open.set(id.key, { id, host: mustRun() })
  }
}

export function isOwned({ machines }: PushWorld, { node, incarnation }: StoredWorker): boolean {
  const member = machines.get(node)?.member
  return member !== undefined && member.boot === incarnation
}
