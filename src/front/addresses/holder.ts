/** Drives `Holding` with the clock, the adverts and the interfaces. It has a thread, so that nothing makes it late. */
import { networkInterfaces } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import { AriesError } from '../../base/errors.ts'
import type { Logger, LogIdentity } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import { Adverts, type FrontPlace } from './adverts.ts'
import type { Attachment } from './attachment.ts'
import { ByCommand } from './by-command.ts'
import {
  type AddressView,
  type Advert,
  type Effect,
  type Fitness,
  type Held,
  Holding,
  IMPAIRED,
  UNABLE,
} from './holding.ts'
import { FramePacer, OnInterface } from './on-interface.ts'
import { closeSockets, type Interfaces } from './system/interfaces.ts'
import type { AddressTimes } from './times.ts'

const TICK_MS_MAX = 100
const CHECK_MS = 200
/** As in gossip. */
const MAIN_LOOP_BLOCKED_MS_MAX = 10_000
/** The time that a new process has to go on with the addresses. */
const REPLACE_MS = 10_000
/** No move takes this long without its commands, unless the main thread is blocked. */
const VACATED_MS_MAX = 20_000
/** The last advert of a process is sent this often, because none follows it. */
const LAST_ADVERTS = 3

export interface HolderSetup {
  readonly self: FrontPlace
  readonly cluster: string
  readonly times: AddressTimes
  readonly log: { readonly identity: LogIdentity; readonly level: string }
}

export interface HolderConfig {
  readonly addresses: readonly VirtualAddress[]
  readonly others: readonly FrontPlace[]
  readonly keys: readonly string[]
  /** That of the map. */
  readonly folder: string
}

/** What the main thread knows, and tells several times a second. */
export interface Condition {
  readonly fitness: Fitness
  readonly isDraining: boolean
  /** The front returns from a sickness: while it holds an address, fitter fronts get the others. */
  readonly takesOnlyOne?: boolean
  /** See `Holding.starved`. */
  readonly starved?: readonly string[]
  /** The addresses at which this front has connections. */
  readonly withClients: readonly string[]
}

export interface HolderView {
  /** `sinceMs` is wall-clock time here. `unable`: why this front cannot hold it. */
  readonly addresses: readonly (AddressView & {
    readonly unable: string | undefined
    readonly note: string | undefined
    readonly isUnconfirmed: boolean
  })[]
  /** The fronts that are heard. */
  readonly peers: readonly string[]
  /** See `Holding.forcedOut`. */
  readonly forcedOut: readonly string[]
}

export interface ServedToHolder {
  view(view: HolderView): void
  /** It is here now, and the connections that other fronts had at it are lost. */
  taken(params: { readonly address: string; readonly isNew: boolean }): void
}

interface Attached {
  entry: VirtualAddress
  readonly attachment: Attachment
  unable: string | undefined
  /** Set while it is being moved: the time at which this front gives it up anyway. */
  vacatedUntilMs: number | undefined
}

export class Holder {
  readonly #log: Logger
  readonly #mainThread: Port<ServedToHolder>
  readonly #setup: HolderSetup
  readonly #core: Holding
  readonly #adverts: Adverts
  readonly #pacer = new FramePacer()
  readonly #attached = new Map<string, Attached>()
  /** Releases that a command has not finished. */
  readonly #releasing = new Set<Promise<void>>()
  #interfaces: Interfaces = {}
  #fitness: Fitness = IMPAIRED
  #takesOnlyOne = false
  #toldMs = performance.now()
  #checkedMs = 0
  #timer: NodeJS.Timeout | undefined
  #lastView: HolderView | undefined

  constructor(deps: { log: Logger; mainThread: Port<ServedToHolder> }, setup: HolderSetup) {
    const core = new Holding(setup.self.id, setup.times, performance.now())
    this.#log = deps.log
    this.#mainThread = deps.mainThread
    this.#setup = setup
    this.#core = core
    const events = {
      onAdvert: (from: string, advert: Advert) => core.heard(from, advert, performance.now()),
      onDatagram: () => this.#step(),
      onNew: (from: string) => {
        core.restarted(from)
        void this.#adverts.send(core.advert(), from)
      },
      isHeard: (id: string) => core.peers.includes(id),
    }
    this.#adverts = new Adverts(events, setup.self, setup.cluster)
  }

  readonly methods = {
    start: async ({ config, held }: { config: HolderConfig; held: Held }): Promise<HolderView> => {
      this.#configure(config)
      // The very first advert has to claim them, or else another front takes them.
      this.#core.inherit(held, performance.now())
      for (const each of held) this.#attached.get(each.address)?.attachment.inherit(each)
      await this.#adverts.start()
      const tickMs = Math.min(TICK_MS_MAX, this.#setup.times.advertMs / 2)
      this.#timer = setInterval(() => this.#step(), tickMs)
      for (const { address, isUnconfirmed } of held) {
        if (isUnconfirmed && this.#core.holds(address)) void this.#take(address, false)
      }
      this.#step(true)
      return this.#lastView!
    },
    configure: ({ config }: { config: HolderConfig }): void => {
      this.#configure(config)
      this.#step(true)
    },
    condition: (condition: Condition): void => {
      const { fitness, isDraining, takesOnlyOne = false, starved = [], withClients } = condition
      this.#core.starved = starved
      this.#toldMs = performance.now()
      this.#fitness = fitness
      this.#takesOnlyOne = takesOnlyOne
      this.#core.isDraining = isDraining
      this.#core.setClients(withClients)
      this.#step()
    },
    forceOut: ({ front }: { front: string }): void => {
      this.#core.forceOut(front)
      this.#step()
    },
    awaitCommands: async ({ address }: { address: string }): Promise<void> =>
      this.#attached.get(address)?.attachment.awaitCommands(),
    /** Takes the address off the interface for a move; a command leaves that to the next front. This one still claims it. */
    vacate: async ({ address }: { address: string }): Promise<void> => {
      if (!this.#core.holds(address))
        throw refused(`this front no longer holds the virtual IP ${address}`)
      const attached = this.#attached.get(address)!
      const { attachment, entry } = attached
      const commandsMs = entry.command ? 3 * entry.timeoutMs : 0
      attached.vacatedUntilMs = performance.now() + VACATED_MS_MAX + commandsMs
      await (entry.command ? attachment.awaitCommands() : attachment.release())
    },
    /** The move has failed. */
    reclaim: async ({ address }: { address: string }): Promise<void> => {
      const attached = this.#attached.get(address)
      if (attached?.vacatedUntilMs === undefined) return
      attached.vacatedUntilMs = undefined
      await attached.attachment.take()
    },
    handedAway: ({ address }: { address: string }): void =>
      this.#core.handedAway(address, performance.now()),
    /** If it rejects, this front does not have the address. */
    handedHere: async ({ address, term }: { address: string; term: number }): Promise<void> => {
      const { attachment, unable } = this.#attached.get(address) ?? {
        unable:
          'the cluster file of the receiving front does not list this virtual IP; give all members the same cluster file',
      }
      if (attachment === undefined || unable !== undefined) throw refused(unable!)
      await attachment.take()
      this.#core.handedHere(address, term, performance.now())
      this.#step()
    },
    /** Leaves the addresses to the process that replaces this one. */
    pause: async (): Promise<Held> => {
      for (const { attachment } of this.#attached.values()) attachment.extend(REPLACE_MS)
      await this.#end({ ...this.#core.advert(), pauseMs: REPLACE_MS })
      return this.#core.held(performance.now()).map((each) => {
        const { attachment } = this.#attached.get(each.address)!
        const { isUnconfirmed = false, isInDoubt = false } = attachment
        return { ...each, isUnconfirmed, isInDoubt }
      })
    },
    stop: async (): Promise<void> => {
      for (const { address } of this.#core.held(0))
        this.#release(address, 'this front is stopping, or its cluster file has no virtual IPs')
      await this.#end({ rows: [] })
      await Promise.all(this.#releasing)
    },
  }

  async #end(advert: Advert): Promise<void> {
    clearInterval(this.#timer)
    this.#timer = undefined
    for (const { attachment } of this.#attached.values()) attachment.close()
    closeSockets()
    for (let i = 0; i < LAST_ADVERTS; i++) await this.#adverts.send(advert)
    await this.#adverts.stop()
  }

  #configure({ addresses, others, keys, folder }: HolderConfig): void {
    const { self, times } = this.#setup
    const nowMs = performance.now()
    this.#adverts.set(others, keys)
    for (const [address, attached] of this.#attached) {
      const { entry, attachment } = attached
      const next = addresses.find((each) => each.address === address)
      if (next && Boolean(next.command) === Boolean(entry.command)) {
        attached.entry = next
        attachment.setEntry(next, folder)
        continue
      }
      if (this.#core.holds(address))
        this.#release(
          address,
          next
            ? 'the entry of the virtual IP in the cluster file has changed'
            : 'the virtual IP was removed from the cluster file',
        )
      attachment.close()
      this.#attached.delete(address)
    }
    // An entry that has changed its kind begins anew.
    this.#core.setAddresses([...this.#attached.keys()], nowMs)
    for (const entry of addresses) {
      const { address, command, timeoutMs } = entry
      if (this.#attached.has(address)) continue
      const attachment = command
        ? new ByCommand({ address, command, timeoutMs, folder, front: self.id })
        : new OnInterface(this.#pacer, { ...entry, lifetimeMs: times.lifetimeMs })
      this.#attached.set(address, {
        entry,
        attachment,
        unable: undefined,
        vacatedUntilMs: undefined,
      })
    }
    this.#core.setAddresses([...this.#attached.keys()], nowMs)
  }

  #step(mustCheck = false): void {
    if (this.#timer === undefined) return
    const nowMs = performance.now()
    if (mustCheck || nowMs - this.#checkedMs >= CHECK_MS) this.#check(nowMs)
    const heard = this.#adverts.readLinks()
    for (const [address, { attachment }] of this.#attached) {
      for (const { from, name } of heard) {
        if (name === attachment.interface?.name) this.#core.heardOnLink(from, address)
      }
      for (const { mac, isLower } of attachment.strangers()) {
        this.#core.answered(address, mac, isLower, nowMs)
      }
    }
    for (const effect of this.#core.step(performance.now())) this.#carryOut(effect)
    this.#pacer.send(nowMs)
    this.#report(nowMs)
  }

  #check(nowMs: number): void {
    // The main thread has been paused, too, if this one was.
    if (nowMs - this.#checkedMs > MAIN_LOOP_BLOCKED_MS_MAX / 2) this.#toldMs = nowMs
    this.#checkedMs = nowMs
    try {
      this.#interfaces = networkInterfaces()
    } catch {
      // No file descriptor is free. The last list serves until one is.
    }
    const isBlocked = nowMs - this.#toldMs > MAIN_LOOP_BLOCKED_MS_MAX
    const hasEnough = this.#takesOnlyOne && this.#core.held(nowMs).length > 0
    for (const [address, attached] of this.#attached) {
      if (nowMs > (attached.vacatedUntilMs ?? nowMs)) {
        attached.vacatedUntilMs = Number.POSITIVE_INFINITY
        this.#core.handedAway(address, nowMs)
      }
      attached.unable = attached.attachment.check(this.#interfaces, nowMs)
      const isSurplus = hasEnough && !this.#core.holds(address)
      const isImpaired =
        isBlocked || isSurplus || attached.attachment.hasFailedLately?.(nowMs) === true
      const fitness = isImpaired && this.#fitness > IMPAIRED ? IMPAIRED : this.#fitness
      this.#core.setFitness(address, attached.unable === undefined ? fitness : UNABLE, nowMs)
    }
    this.#setLinks()
  }

  #setLinks(): void {
    const able = [...this.#attached.values()].filter(({ unable }) => unable === undefined)
    const used = able.flatMap(({ attachment }) => attachment.interface ?? [])
    this.#adverts.setLinks(used, this.#interfaces)
    for (const [address, { attachment }] of this.#attached) {
      this.#core.setOnLink(address, this.#adverts.hasLink(attachment.interface))
    }
  }

  #carryOut(effect: Effect): void {
    if (effect.type === 'advert') void this.#adverts.send(effect.advert)
    else if (effect.type === 'release') this.#release(effect.address, effect.why)
    else if (effect.type === 'probe') this.#attached.get(effect.address)!.attachment.probe()
    else void this.#take(effect.address, effect.type === 'take')
  }

  async #take(address: string, isNew: boolean): Promise<void> {
    const { attachment, vacatedUntilMs } = this.#attached.get(address)!
    if (vacatedUntilMs !== undefined) return
    try {
      await attachment.take()
      if (isNew) this.#log.info({ address }, 'address taken')
      this.#mainThread.tell('taken', { address, isNew })
    } catch (thrown) {
      this.#log.error(
        { address, why: (thrown as Error).message },
        'this front could not take a virtual IP, so clients may not reach that address; correct the cause in the field `why`',
      )
      if (!attachment.isInDoubt) this.#core.setFitness(address, UNABLE, performance.now())
    }
    // A failure ends the claim first, because a command that fails may have had its effect.
    await Promise.resolve()
    this.#step()
    this.#core.takeEnded(address)
  }

  #release(address: string, reason: string): void {
    const attached = this.#attached.get(address)!
    const { attachment, unable } = attached
    attached.vacatedUntilMs = undefined
    this.#log.info({ address, why: unable ?? reason }, 'address released')
    const releasing = (async () => attachment.release())()
      .catch((err: unknown) =>
        this.#log.error(
          { address, err },
          'this front could not release a virtual IP; check that two machines do not have the address',
        ),
      )
      .finally(() => this.#releasing.delete(releasing))
    this.#releasing.add(releasing)
  }

  #report(nowMs: number): void {
    const addresses = this.#core.view(nowMs).map((view) => {
      const { attachment, unable } = this.#attached.get(view.address)!
      const { isUnconfirmed = false } = attachment
      const sinceMs = Math.round(performance.timeOrigin + view.sinceMs)
      return { ...view, sinceMs, unable, note: attachment.note(nowMs), isUnconfirmed }
    })
    const view = { addresses, peers: this.#core.peers, forcedOut: this.#core.forcedOut }
    if (isDeepStrictEqual(view, this.#lastView)) return
    this.#lastView = view
    this.#mainThread.tell('view', view)
  }
}

function refused(why: string): AriesError {
  return new AriesError('ARIES_E_MOVE_REFUSED', why)
}
