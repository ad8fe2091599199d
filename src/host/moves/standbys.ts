/** The standbys in this host: copies of workers that hosts of other nodes own. */
import type { Duplex } from 'node:stream'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { parseWorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import { closeSections } from '../../worker/sparse-sections.ts'
import type { Reserve } from '../control/control-loop.ts'
import type { ClassLoader } from '../worker/class-loader.ts'
import { HostConnection } from './host-link.ts'
import { type FromStandby, TO_STANDBY, type ToStandby } from './protocol/messages.ts'
import { type FeedMessage, Standby, type StandbyState } from './protocol/standby.ts'

/** A standby is kept so long without its owner. A failover happens within this time or not at all. */
const ORPHAN_MS = 60_000
const STANDBYS_MAX = 100_000

interface StandbysDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly reserve: Reserve
  readonly classes: Pick<ClassLoader, 'sectionsFor'>
}

type FollowMessage = Extract<ToStandby, { type: 'follow' }>

/** A connection from an owner, with the standbys that it feeds, by stream. */
class FeederLink {
  readonly #streams = new Map<number, Standby>()
  readonly #link: HostConnection<FromStandby, ToStandby>
  readonly #standbys: Standbys
  isClosed = false

  constructor(standbys: Standbys, socket: Duplex, log: Logger) {
    this.#standbys = standbys
    this.#link = new HostConnection(
      socket,
      {
        message: (message) => this.#onMessage(message),
        closed: () => {
          this.isClosed = true
          standbys.orphan(this.#streams.values())
        },
      },
      TO_STANDBY,
      log,
    )
  }

  destroy(): void {
    this.#link.destroy()
  }

  #onMessage(message: ToStandby): void {
    if (message.type === 'follow') void this.#follow(message)
    else if (message.type === 'unfollow') this.#forget(message.stream)
    else {
      const why = this.#apply(message)
      if (why !== undefined) this.#refuse(message.stream, why)
    }
  }

  /** Returns why the standby has become useless. */
  #apply(message: FeedMessage): string | undefined {
    try {
      return this.#streams.get(message.stream)?.handle(message)
    } catch (error) {
      // The disk is full, for example.
      return toAriesError(error).message
    }
  }

  async #follow(message: FollowMessage): Promise<void> {
    const { stream } = message
    try {
      const standby = await this.#standbys.create(message)
      if (this.isClosed) return
      this.#streams.set(stream, standby)
      this.#standbys.add(standby)
      this.#link.send({ type: 'following', stream })
    } catch (error) {
      if (!this.isClosed) this.#refuse(stream, toAriesError(error).message)
    }
  }

  #refuse(stream: number, why: string): void {
    this.#forget(stream)
    this.#link.send({ type: 'unfollowed', stream, why })
  }

  #forget(stream: number): void {
    const standby = this.#streams.get(stream)
    if (!standby) return
    this.#streams.delete(stream)
    this.#standbys.remove(standby)
  }
}

export class Standbys {
  readonly #deps: StandbysDeps
  readonly #table = new Map<string, Standby>()
  readonly #links = new Set<FeederLink>()

  constructor(deps: StandbysDeps) {
    this.#deps = deps
  }

  get size(): number {
    return this.#table.size
  }

  /** An owner has connected. */
  accept(socket: Duplex): void {
    const link = new FeederLink(this, socket, this.#deps.log)
    this.#links.add(link)
    socket.once('close', () => this.#links.delete(link))
  }

  has(worker: string): boolean {
    return this.#table.has(worker)
  }

  /**
   * Removes and returns the worker's state after turn `seq` under `epoch`, if a standby has it. The
   * caller has become the owner, so the standby is no longer needed.
   */
  take(
    worker: string,
    { epoch, seq }: { readonly epoch: number; readonly seq: number },
  ): StandbyState | undefined {
    const standby = this.#table.get(worker)
    if (!standby) return undefined
    this.#table.delete(worker)
    const state = standby.stateAt(epoch, seq)
    if (!state) closeSections(standby.sections)
    return state
  }

  /** Creates a standby. Rejects with the reason if this host refuses. */
  async create(message: FollowMessage): Promise<Standby> {
    const refusal = await this.#refusal(message)
    if (refusal !== undefined) throw new AriesError('ARIES_E_MOVE_REFUSED', refusal)
    const { worker, epoch } = message
    // The class may have been removed here.
    const sections = this.#deps.classes.sectionsFor(parseWorkerId(worker).class)
    return new Standby({ worker, epoch }, await sections.catch(() => undefined))
  }

  async #refusal({ worker, from, epoch, stateBytes }: FollowMessage): Promise<string | undefined> {
    if (this.#table.size >= STANDBYS_MAX)
      return `the node already has ${STANDBYS_MAX} standbys, which is the limit`
    const existing = this.#table.get(worker)
    if (existing && existing.epoch > epoch)
      return `the standby on that node already follows a newer epoch of the worker, ${existing.epoch}`
    return this.#deps.reserve(parseWorkerId(worker), from, stateBytes)
  }

  add(standby: Standby): void {
    closeSections(this.#table.get(standby.worker)?.sections)
    this.#table.set(standby.worker, standby)
  }

  remove(standby: Standby): void {
    if (this.#table.get(standby.worker) !== standby) return
    this.#table.delete(standby.worker)
    closeSections(standby.sections)
  }

  /** The connection to the owner was lost. A failover may need the standbys for a while. */
  orphan(standbys: Iterable<Standby>): void {
    const orphans = [...standbys]
    if (orphans.length === 0) return
    this.#deps.log.info(
      { standbys: orphans.length },
      'lost the connection to the node whose workers have standbys here',
    )
    // Weak references do not keep standbys alive that have been replaced in the meantime.
    const refs = orphans.map((standby) => new WeakRef(standby))
    this.#deps.clock.after(ORPHAN_MS, () => {
      for (const ref of refs) {
        const standby = ref.deref()
        if (standby) this.remove(standby)
      }
    })
  }

  destroy(): void {
    for (const link of this.#links) link.destroy()
    this.#table.clear()
  }
}
