/** The virtual addresses of a front, in its main thread: planned moves, the lists of clients, and what operators see. */
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import type {
  AddressCounts,
  AddressMove,
  ForcedFrontDrainReport,
  FrontDrainReport,
} from '../../admin/address-info.ts'
import { count } from '../../admin/text.ts'
import type { Address } from '../../base/address.ts'
import { Backoff } from '../../base/backoff.ts'
import { entryUrl } from '../../base/child-process.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Tokens } from '../../base/keys.ts'
import type { Logger } from '../../base/log.ts'
import { Port } from '../../base/port.ts'
import { newThread } from '../../base/threads.ts'
import type { Config, FrontEntry } from '../../config/schema.ts'
import {
  addressPortOf,
  listenerWarning,
  virtualAddressesOf,
} from '../../config/virtual-addresses.ts'
import type { Sickness } from '../../gossip/types.ts'
import type { AddressInfo } from '../../wire/rpc.ts'
import type { InheritedAddresses } from '../handover/handover.ts'
import { moveAddress, tally } from './address-move.ts'
import type { FrontPlace } from './adverts.ts'
import { Arrivals, type TargetMethods } from './arrivals.ts'
import { BackendReach } from './backend-reach.ts'
import { ClientList } from './client-lists.ts'
import type { Room } from './departure.ts'
import { type FrontLink, FrontLinks } from './front-links.ts'
import type { Holder, HolderConfig, HolderSetup, HolderView, ServedToHolder } from './holder.ts'
import { type AddressView, CUT_OFF, FIT, type Fitness, IMPAIRED, UNABLE } from './holding.ts'
import { finishConnections, type TimeLeft } from './leaver.ts'
import { type OpenPassage, type PassageMethods, Passages } from './passages.ts'
import { PassingProbes, type Way } from './passing-probes.ts'
import { callAll, type ShardPort } from './shard-calls.ts'
import { betterPlace, movesAway, type PlannedMove, withoutSuccessor } from './sharing.ts'
import { canAdmit } from './system/conntrack.ts'
import type { Endpoints } from './system/libc.ts'
import { removeLocalRoute } from './system/local-route.ts'
import { restorableBytes } from './system/tcp-repair.ts'
import { tickle } from './system/tickle.ts'
import { TIMES } from './times.ts'
import { type Changes, endpointsOf } from './tracker.ts'

const HOLDER_ENTRY = entryUrl('front/addresses/holder-thread.ts')
const TICK_MS = 250
/** A shard hangs when it has not answered for 3 s. Counted in ticks, so that a pause of the whole process is no hang. */
const SILENT_TICKS_MAX = 3_000 / TICK_MS
/** A client may have missed the first announcement, and Linux answers such a segment at most twice a second. */
const TICKLE_AFTER_MS = [0, 600, 2_000]
/** Lists for a front that does not read them. */
const UNSENT_BYTES_MAX = 256 * 1024 * 1024
/** A front that has just started is heard and connected after this. */
const TARGET_WAIT_MS = 3_000
const POLL_MS = 20
/** The pause after a failback that slow responses have prevented. It doubles, because a try can delay new clients. */
const PUT_OFF_MS = { first: 5_000, max: 300_000 }
const STAYS = 'the virtual IP stays on this front, because a move would cut off slow responses'
const NOT_TAKEN = 'no other front has taken the virtual IP; `aries status` says why'
const NO_VIEW: HolderView = { addresses: [], peers: [], forcedOut: [] }

export interface AddressesDeps {
  readonly log: Logger
  readonly tokens: Tokens
  readonly shards: () => { readonly ports: readonly Port<unknown>[]; readonly areAll: boolean }
  /** Why clients would be better off at another front. */
  readonly impairment: () => string | undefined
  /** The servers of the upstreams, and the nodes. */
  readonly backends: () => readonly Address[]
  /** Whether gossip hears that front. */
  readonly isAlive: (id: string) => boolean
  /** Called when a drain of this front begins or ends. */
  readonly onDrain: (isDraining: boolean) => void
  /** For a wait that began at `sinceMs`. */
  readonly waitLimits: (sinceMs: number) => TimeLeft
  /** The responses that replaced processes of this front still run. */
  readonly replacedResponses?: () => number
  /** An operator has put this front back into service. */
  readonly onUndrain?: () => void
}

/** See `Checkup`. */
interface Health {
  readonly sickness: Sickness | undefined
  readonly givesUp: boolean
  readonly starved: readonly string[]
}

interface ListMethods {
  clients(params: Changes & { readonly from: string; readonly isWhole?: true }): void
}

export class VirtualAddresses {
  readonly counts: AddressCounts = { takeovers: 0, failedMoves: 0, moved: {}, ended: {} }
  readonly #deps: AddressesDeps
  readonly #self: FrontPlace
  #config: Config
  readonly #links: FrontLinks<TargetMethods & ListMethods & PassageMethods>
  readonly #passages: Passages
  readonly #probes: PassingProbes
  readonly #arrivals = new Arrivals({
    shards: () => this.#servingShards(),
    holder: () => this.#holder,
    refusal: (address) => this.#refusal(address),
    queueBytesMax,
    onArrived: (address, left) => void this.#tickle(address, left.map(endpointsOf)),
  })
  readonly #moves = new Map<string, Promise<AddressMove>>()
  /** The moves after which this front still finishes connections. Each resolves with its whole report. */
  readonly #finishing = new Map<string, Promise<AddressMove>>()
  /** The connections of each shard, and for how long it owes an answer. */
  readonly #own = new Map<ShardPort, { list: ClientList; silentTicks: number }>()
  /** Those of the other fronts. Under this one's id: those of moves whose outcome is not known. */
  readonly #others = new Map<string, ClientList>()
  /** Those that stay with replaced processes. They cannot move, but their clients can be told. */
  readonly #inherited = new ClientList()
  readonly #startedMs = performance.now()
  readonly #reach = new BackendReach(() => this.#deps.backends())
  #thread: Worker | undefined
  #holder!: Port<Holder['methods']>
  #view: HolderView = NO_VIEW
  #timer: NodeJS.Timeout | undefined
  #isDraining = false
  #isForRestart = false
  #sickness: Sickness | undefined
  /** This front is sick and could not move its addresses, so it lets the others take them. */
  #givesUp = false
  #starved: readonly string[] = []
  readonly #backoff = new Backoff({ firstMs: 10_000, maxMs: 600_000, stableMs: 3_600_000 })
  #failure: { readonly text: string; readonly atMs: number; readonly retryMs: number } | undefined
  /** Since when gossip hears a front that the adverts or the links do not reach. */
  readonly #unreachedMs = new Map<string, number>()
  /** The addresses whose failback waits for slow responses. */
  readonly #putOff = new Map<string, { readonly pauseMs: number; readonly untilMs: number }>()

  constructor(deps: AddressesDeps, entry: FrontEntry, config: Config) {
    this.#deps = { ...deps, log: deps.log.child({ component: 'addresses' }) }
    this.#self = placeOf(entry)
    this.#config = config
    this.#passages = new Passages({
      self: entry.id,
      config: () => this.#config,
      shards: () => this.#servingShards(),
      onLost: (address, peer, left = this.#listOf(peer).keysAt(address)) => {
        if (this.#held().includes(address)) void this.#tickle(address, left.map(endpointsOf))
      },
    })
    this.#probes = new PassingProbes(this.#passages)
    this.#links = new FrontLinks({
      tokens: deps.tokens,
      onIncoming: (link) => this.#serve(link),
      onConnected: (link) => {
        const { port } = link
        port.serve(this.#passages.methodsFor(link))
        const added = this.#keys()
        port.tell('clients', { from: entry.id, added, removed: [], isWhole: true })
      },
    })
  }

  /** Rejects if its port is in use. Then nothing is left running. */
  async start(inherited?: InheritedAddresses): Promise<void> {
    this.#isDraining = inherited?.isDraining ?? false
    this.#isForRestart = inherited?.isForRestart ?? false
    this.#inherited.apply({ added: inherited?.clients ?? [], removed: [] })
    await this.#links.listen(this.#self)
    for (const { address, command } of virtualAddressesOf(this.#config.map))
      if (command === undefined) removeLocalRoute(address)
    try {
      await this.#startHolder(inherited?.held ?? [])
    } catch (error) {
      await this.#end()
      throw error
    }
    this.#timer = setInterval(() => this.#tick(), TICK_MS)
  }

  async #startHolder(held: InheritedAddresses['held']): Promise<void> {
    const { log } = this.#deps
    const workerData: HolderSetup = {
      self: this.#self,
      cluster: this.#config.map.cluster,
      times: TIMES[this.#config.gossip.preset],
      log: { identity: { role: 'front', id: this.#self.id }, level: log.level },
    }
    const thread = newThread(HOLDER_ENTRY, { name: 'addresses', workerData })
    const port = new Port<Holder['methods']>(thread)
    port.serve<ServedToHolder>({
      view: (view) => this.#setView(view),
      taken: ({ address, isNew }) => this.#taken(address, isNew),
    })
    thread.on('message', port.receive)
    thread.on('error', (err) =>
      log.error(
        { err },
        'the thread that manages virtual IPs has crashed; the front starts a new thread',
      ),
    )
    thread.once('exit', () => {
      port.close(
        new AriesError(
          'ARIES_E_INTERNAL',
          'the thread that manages virtual IPs has ended; the front starts a new thread, unless it is stopping',
        ),
      )
      // The next tick starts another.
      if (this.#thread === thread) this.#thread = undefined
    })
    this.#thread = thread
    this.#holder = port
    this.#tellCondition()
    this.#setView(await port.call('start', { config: this.#holderConfig(), held }))
  }

  /** Also call it when the keys have changed. */
  setConfig(config: Config = this.#config): void {
    this.#config = config
    if (this.#thread) this.#holder.tell('configure', { config: this.#holderConfig() })
  }

  /** Stops, and leaves the addresses where they are for the process that replaces this one. */
  async pause(): Promise<InheritedAddresses> {
    const isDraining = this.#isDraining
    await this.#finishMoves()
    const held = await this.#holder.call('pause').catch(() => [])
    await this.#end()
    return { held, isDraining, isForRestart: this.#isForRestart, clients: this.#keys() }
  }

  /** Releases what this front still holds. */
  async stop(): Promise<void> {
    await this.#finishMoves()
    await this.#holder.call('stop').catch(() => {})
    await this.#end()
  }

  /** No move begins any more, in either direction. */
  async #finishMoves(): Promise<void> {
    clearInterval(this.#timer)
    this.#timer = undefined
    await Promise.all([...this.#moves.values(), this.#probes.running])
    await this.#whenArrived()
    await this.#passages.closeAll()
    await Promise.all(this.#finishing.values())
  }

  async #end(): Promise<void> {
    const thread = this.#thread
    this.#thread = undefined
    this.#view = NO_VIEW
    await Promise.all([thread?.terminate(), this.#links.close()])
    await this.#passages.closeAll()
  }

  // Drains.

  /**
   * Hands all addresses over, and takes none from now on. If one stays, this front stays in use. `isOptional`: an address
   * with slow responses stays, unless they can be passed on. Resolves when this front has finished those.
   */
  async drain({
    isOptional = false,
    isForRestart = false,
    targetWaitMs = TARGET_WAIT_MS,
  } = {}): Promise<FrontDrainReport> {
    const startMs = performance.now()
    const wasDraining = this.#isDraining
    this.#setDraining(true)
    this.#isForRestart = isForRestart
    await this.#whenArrived()
    const earlier = await Promise.all(this.#moves.values())
    const isReady = (): boolean => this.#held().length === this.#movesAway().length
    await this.#when(isReady, targetWaitMs)
    const planned = this.#movesAway()
    const finishing = new Map(this.#finishing)
    const moves = await Promise.all(
      this.#held().map(async (address) => {
        const move = this.#moveBack(address) ?? planned.find((each) => each.address === address)
        const outcome = move
          ? await this.#moveToAny({ ...move, isOptional, mayPassOn: true })
          : failedMove(address, null, this.#whyNoTarget())
        finishing.delete(address)
        return { outcome, whole: this.#finishing.get(address) }
      }),
    )
    if (moves.some(({ outcome }) => outcome.failure !== null)) this.#setDraining(wasDraining)
    if (isForRestart) await this.#whenPassed(startMs)
    const addresses = [
      ...earlier.filter(({ address, failure }) => failure === null && !finishing.has(address)),
      ...(await Promise.all(finishing.values())),
      ...(await Promise.all(moves.map(async ({ outcome, whole }) => whole ?? outcome))),
    ]
    return { front: this.#self.id, addresses, ms: Math.round(performance.now() - startMs) }
  }

  /** To the front that still finishes connections at the address. A move to any other would end them. */
  #moveBack(address: string): PlannedMove | undefined {
    const open = this.#passages.at(address)
    if (open?.passage.role !== 'holder') return undefined
    const others = this.#view.peers.filter((id) => id !== open.peer)
    return this.#movesAway(others).find((each) => each.address === address)
  }

  /** Tries the other fronts in turn. `tried`: those that have not taken it. */
  async #moveToAny(move: PlannedMove, tried: readonly string[] = []): Promise<AddressMove> {
    const outcome = await this.#move(move)
    const without = [...tried, move.to]
    const next = this.#movesAway(without).find(({ address }) => address === move.address)
    const isFinal = outcome.failure === null || outcome.to === null || next === undefined
    return isFinal ? outcome : this.#moveToAny({ ...move, ...next }, without)
  }

  /** Before the front stops. An address that no other front can hold stays until `stop`. */
  async handOver(): Promise<void> {
    const sinceMs = performance.now()
    await this.drain({ targetWaitMs: 0 })
    this.#setDraining(true)
    await this.#whenPassed(sinceMs)
    // Another front stands by, but no move has reached it. It must not wait while this one refuses new clients.
    const wanted = movesAway(this.#view.addresses, this.#self.id)
    if (wanted.length === 0) return
    const all = callAll(this.#servingShards())
    const timeoutMs = this.#config.front.moveTimeoutMs
    const leave = async (address: string): Promise<void> => {
      await all('awaitResponses', {
        address,
        queueBytesMax: undefined,
        timeoutMs,
        slowMs: timeoutMs,
      })
      await all('shed', { address, timeoutMs: timeoutMs / 2, dropsSyns: false })
      await all('settle', { address, timeoutMs: timeoutMs / 2, overtimeMs: 0 })
      await all('cut', { address })
    }
    await Promise.allSettled(wanted.map(({ address }) => leave(address)))
    await this.stop()
  }

  /** The connections that other fronts finish need this one to pass their packets on. They get the time of its own. */
  async #whenPassed(sinceMs: number): Promise<void> {
    const isPassing = (address: string) => this.#passages.at(address)?.passage.role === 'holder'
    const isOver = (): boolean => {
      const { finishLeftMs, deadlineLeftMs } = this.#deps.waitLimits(sinceMs)
      const usualLeftMs = sinceMs + this.#config.front.handoverTimeoutMs - performance.now()
      return (deadlineLeftMs ?? Math.max(finishLeftMs, usualLeftMs)) <= 0
    }
    if (!this.#held().some(isPassing)) return
    this.#deps.log.info('the front waits for the connections that it passes on to another front')
    await this.#when(() => !this.#held().some(isPassing) || isOver(), Number.POSITIVE_INFINITY)
  }

  /** Takes the addresses of another front without its help. */
  async forceOut(front: string): Promise<ForcedFrontDrainReport> {
    const startMs = performance.now()
    if (!this.#otherFronts().some(({ id }) => id === front)) {
      const words = `"${front}" is not another front of the cluster file; a front is drained by force through one of the other fronts`
      throw new AriesError('ARIES_E_BAD_REQUEST', words)
    }
    const needed = withoutSuccessor(this.#view.addresses, front)
    if (needed !== undefined) {
      const words = `no other front can hold ${needed}, so ${front} stays in use; \`aries status\` says why`
      throw new AriesError('ARIES_E_MOVE_REFUSED', words)
    }
    const held = this.#view.addresses.filter(({ holder }) => holder === front)
    const holderOf = ({ address }: AddressView): string | undefined =>
      this.#view.addresses.find((each) => each.address === address)?.holder
    const isConfirmed = (): boolean => !this.#view.forcedOut.includes(front)
    await this.#holder.call('forceOut', { front })
    const { deadMs } = TIMES[this.#config.gossip.preset]
    await this.#when(() => isConfirmed() && held.every(holderOf), TARGET_WAIT_MS + 2 * deadMs)
    const addresses = held.map((each) => {
      const to = holderOf(each) ?? null
      return { address: each.address, to, failure: to === null ? NOT_TAKEN : null }
    })
    const ms = Math.round(performance.now() - startMs)
    return { front, isConfirmed: isConfirmed(), addresses, ms }
  }

  undrain(): void {
    const { id } = this.#self
    if (this.#view.forcedOut.includes(id)) {
      const words = `${id} stays drained: the front that has drained it by force cannot reach it; repair the network between them, and try again`
      throw new AriesError('ARIES_E_MOVE_REFUSED', words)
    }
    // The next round of the checkup would report the recovery only after the command has ended.
    this.#sickness = undefined
    this.#givesUp = false
    this.#setDraining(false)
    this.#deps.onUndrain?.()
  }

  /** Call it after each round of the checkup. */
  setSickness({ sickness, givesUp, starved }: Health): void {
    if (givesUp && !this.#givesUp) {
      this.#deps.log.warn(
        'this front is sick (much slower, or failing more often, than its peers) and could not move its virtual IPs with their connections, so it releases them, and their clients must reconnect; check its machine',
      )
    }
    // The pause after an earlier failure was meant for moves that can wait.
    if (sickness === 'out' && this.#sickness !== 'out') this.#failure = undefined
    this.#sickness = sickness
    this.#givesUp = givesUp
    this.#starved = starved.filter((id) => this.#otherFronts().some((front) => front.id === id))
    if (this.#timer !== undefined && this.#thread !== undefined) this.#tellCondition()
  }

  /** The number of its addresses if fit fronts could hold all of them, and else 0. */
  get movableCount(): number {
    return this.#movesToFit(this.#view.addresses).length === this.#held().length
      ? this.#held().length
      : 0
  }

  #movesToFit(views: readonly AddressView[]): PlannedMove[] {
    const isFit = ({ fitness }: { fitness: Fitness }): boolean => fitness === FIT
    const withFit = views.map((view) => ({ ...view, fronts: view.fronts.filter(isFit) }))
    return movesAway(withFit, this.#self.id)
  }

  #setDraining(isDraining: boolean): void {
    this.#isDraining = isDraining
    if (!isDraining) this.#isForRestart = false
    this.#deps.onDrain(isDraining)
    this.#tellCondition()
  }

  #movesAway(without: readonly string[] = []): PlannedMove[] {
    return movesAway(this.#reachedViews(without), this.#self.id)
  }

  #whyNoTarget(): string {
    const unreached = this.#view.peers.find((id) => this.#links.to(id) === undefined)
    return unreached === undefined
      ? 'no other front can take it over; `aries status` says why'
      : this.#unreachedNote(unreached)
  }

  #move(planned: PlannedMove): Promise<AddressMove> {
    const { address } = planned
    const move = this.#moves.getOrInsertComputed(address, () => this.#runMove(planned))
    return move.finally(() => this.#moves.delete(address))
  }

  async #runMove(planned: PlannedMove): Promise<AddressMove> {
    const { address, to, isOptional, canWait } = planned
    const { log } = this.#deps
    const entry = virtualAddressesOf(this.#config.map).find((each) => each.address === address)
    const { term } = this.#view.addresses.find((each) => each.address === address)!
    const onDoubt = (): void => {
      const added = [...this.#own.values()].flatMap(({ list }) => list.keysAt(address))
      this.#listOf(this.#self.id).apply({ added, removed: [] })
    }
    const sinceMs = performance.now()
    const shards = this.#servingShards()
    const silent = [...this.#own].filter(([shard]) => !shards.includes(shard))
    const abandoned = silent.flatMap(([, { list }]) => list.keysAt(address))
    log[canWait ? 'debug' : 'info'](
      { address, to },
      'moving the address (a virtual IP) to another front',
    )
    const link = this.#links.to(to)!
    const way = { address, to, link }
    try {
      // The connections of a shard that hangs would never finish.
      const open = await this.#openPassage(way, planned.mayPassOn && !this.#hangs)
      const done = await moveAddress(
        {
          link,
          passage: open?.passage,
          shards,
          abandoned,
          inherited: open ? [] : this.#inherited.keysAt(address),
          holder: this.#holder,
          onDoubt,
          isOverdue: () => this.#deps.waitLimits(sinceMs).deadlineLeftMs === 0,
        },
        {
          address,
          to,
          term,
          isOptional,
          canWait,
          canMove: entry?.command === undefined,
          times: this.#config.front,
        },
      )
      if (done === undefined) {
        if (canWait) this.#putOffSharing(address)
        return failedMove(address, null, STAYS)
      }
      const { queueBytesMax: room, ...outcome } = done
      const why = open || !planned.mayPassOn ? undefined : this.#probes.whyNot(way)
      const move = why === undefined ? outcome : { ...outcome, whyNotPassedOn: why }
      if (why !== undefined && (move.ended.response || this.#isPassingDemanded)) {
        log.warn(
          { address, to, why },
          'a virtual IP has moved without passing on, which cuts long responses; correct the cause in the field `why`',
        )
      }
      const { deadMs } = TIMES[this.#config.gossip.preset]
      await this.#when(() => !this.#held().includes(address), 2 * deadMs)
      add(this.counts.moved, move.moved)
      add(this.counts.ended, move.ended)
      this.#failure = undefined
      this.#putOff.delete(address)
      log.info({ ...move, failure: undefined }, 'address moved')
      if (open) {
        const finished = this.#finish(open, { ...move, queueBytesMax: room }, sinceMs)
        this.#finishing.set(
          address,
          finished.finally(() => this.#finishing.delete(address)),
        )
      }
      return move
    } catch (thrown) {
      const { message } = toAriesError(thrown)
      const atMs = performance.now()
      const retryMs = this.#backoff.delayMs(
        atMs - (this.#failure?.atMs ?? Number.NEGATIVE_INFINITY),
      )
      // A sick front may have given the address up meanwhile.
      if (this.#sickness !== 'out' || this.#held().includes(address)) {
        this.#failure = { text: `${address} was not moved: ${message}`, atMs, retryMs }
      }
      this.counts.failedMoves++
      log.warn(
        { address, to, why: message },
        'a virtual IP could not be moved to another front; `aries status` shows which front holds it',
      )
      return failedMove(address, to, message)
    } finally {
      if (!this.#finishing.has(address)) await this.#passages.close(address)
      this.#holderChanged(address)
    }
  }

  /** Undefined: the address moves with its connections. */
  async #openPassage(way: Way, isWanted = false): Promise<OpenPassage | undefined> {
    await Promise.all([this.#probes.running, this.#finishing.get(way.address)])
    if (isWanted && this.#config.front.passOn) return this.#probes.open(way)
    await this.#passages.close(way.address)
    return undefined
  }

  /** With `auto`, the operator hears that passing on does not work only when that has cost a response. */
  get #isPassingDemanded(): boolean {
    return this.#config.front.passOn === true
  }

  /** Finishes the connections that have stayed here. `sinceMs`: when the move began. */
  async #finish(
    open: OpenPassage,
    { queueBytesMax: room, ...move }: AddressMove & Room,
    sinceMs: number,
  ): Promise<AddressMove> {
    const { address } = move
    const { log, waitLimits, replacedResponses } = this.#deps
    const { link } = open
    const isBack = (): boolean => this.#held().includes(address)
    const finished = await finishConnections(
      {
        log,
        open,
        isBack,
        shards: this.#servingShards(),
        hasReplacedWork: () => (replacedResponses?.() ?? 0) > 0,
        timeLeft: () => waitLimits(sinceMs),
      },
      { address, queueBytesMax: room, times: this.#config.front },
    )
    if (!isBack()) {
      await callAll(this.#servingShards())('cut', { address }).catch(() => {})
      const left = [...finished.left, ...this.#inherited.keysAt(address)]
      // The address may be on its way back, and then the passage is that of the next move.
      if (this.#passages.at(address)?.link === link) await this.#passages.close(address, left)
    }
    const [moved, ended] = [tally(finished.kinds), tally(finished.ended)]
    add(this.counts.moved, moved)
    add(this.counts.ended, ended)
    add(moved, move.moved)
    add(ended, move.ended)
    const pauseMs = Math.max(move.pauseMs, finished.pauseMs)
    const whole = { ...move, moved, ended, pauseMs, finishedMs: finished.ms }
    log.info({ ...whole, failure: undefined }, 'the connections of a moved address are finished')
    return whole
  }

  #putOffSharing(address: string): void {
    const known = this.#putOff.get(address)
    // After a longer time without a try, this is another failback.
    const last = known && performance.now() < known.untilMs + PUT_OFF_MS.max ? known : undefined
    if (last === undefined) {
      this.#deps.log.info(
        { address },
        'a virtual IP stays on this front while slow responses run, although another front has fewer addresses',
      )
    }
    const pauseMs = last ? Math.min(2 * last.pauseMs, PUT_OFF_MS.max) : PUT_OFF_MS.first
    this.#putOff.set(address, { pauseMs, untilMs: performance.now() + pauseMs })
  }

  /** The connections at an address that another front has are dead, unless it passes their packets on. */
  #holderChanged(address: string): void {
    const holder = this.#view.addresses.find((each) => each.address === address)?.holder
    this.#passages.holderChanged(address, holder)
    if (holder === undefined || holder === this.#self.id || this.#finishing.has(address)) return
    for (const shard of this.#shards()) shard.tell('cut', { address })
  }

  // Calls of other fronts.

  #serve(link: FrontLink<unknown>): void {
    link.port.serve(this.#arrivals.methodsFor(link))
    link.port.serve(this.#passages.methodsFor(link))
    link.port.serve<ListMethods>({
      clients: ({ from, isWhole, ...changes }) => {
        if (isWhole) this.#others.delete(from)
        if (this.#otherFronts().some(({ id }) => id === from)) this.#listOf(from).apply(changes)
        if (isWhole) this.#tellLate(from)
      },
    })
    link.onClose(() => this.#arrivals.linkClosed(link))
  }

  #refusal(address: string): string | undefined {
    const view = this.#view.addresses.find((each) => each.address === address)
    if (this.#isDraining || this.#timer === undefined) return 'it is drained or stopping'
    if (view === undefined) return 'its cluster file does not have the address'
    if (this.#moves.has(address) || view.holder === this.#self.id)
      return 'it already holds this virtual IP'
    return this.#servingShards().length === 0
      ? 'none of its shards (the threads that serve clients) is running'
      : view.unable
  }

  /** Offers that are not committed yet are refused: their sources keep the addresses. */
  async #whenArrived(): Promise<void> {
    for (const { address } of this.#view.addresses) this.#arrivals.discard(address)
    await this.#when(() => !this.#arrivals.isCommitting, Number.POSITIVE_INFINITY)
  }

  // Events of the holder.

  #setView(view: HolderView): void {
    const before = this.#view
    if (this.#thread === undefined) return
    this.#view = view
    if (!this.#isDraining && view.forcedOut.includes(this.#self.id)) this.#setDraining(true)
    for (const { address, holder, unable } of view.addresses) {
      const last = before.addresses.find((each) => each.address === address)
      if (unable !== undefined && unable !== last?.unable) {
        this.#deps.log.error({ address }, `this front cannot hold ${address}: ${unable}`)
      }
      if (holder !== last?.holder && !this.#moves.has(address)) this.#holderChanged(address)
    }
    this.#passages.keepOnly(
      view.peers,
      view.addresses.map(({ address }) => address),
    )
    this.#keepLinks()
  }

  #taken(address: string, isNew: boolean): void {
    if (isNew) this.counts.takeovers++
    this.#arrivals.discard(address)
    const lost = [...this.#others].flatMap(([id, list]) => {
      const keys = list.keysAt(address)
      // A front that lives may win the address back, and reports by itself which connections have ended.
      if (!this.#view.peers.includes(id)) list.apply({ added: [], removed: keys })
      return keys
    })
    void this.#tickle(address, lost.map(endpointsOf))
  }

  /** The list of a front has arrived only after this one has taken addresses from it. */
  #tellLate(from: string): void {
    for (const { address, holder, apart } of this.#view.addresses) {
      if (holder !== this.#self.id || !apart.includes(from)) continue
      void this.#tickle(address, this.#listOf(from).keysAt(address).map(endpointsOf))
    }
  }

  async #tickle(address: string, connections: readonly Endpoints[]): Promise<void> {
    if (connections.length === 0) return
    const startMs = performance.now()
    try {
      for (const afterMs of TICKLE_AFTER_MS) {
        await sleep(Math.max(0, startMs + afterMs - performance.now()), undefined, { ref: false })
        await tickle(address, connections)
      }
    } catch (err) {
      // The address has moved on, or a command moves it and this process has no privileges.
      this.#deps.log.debug({ address, err }, 'clients could not be told of their lost connections')
    }
  }

  // Regular work.

  #tick(): void {
    if (this.#thread === undefined) {
      this.#startHolder([]).catch(() => this.#thread?.terminate())
      return
    }
    this.#askShards()
    this.#keepLinks()
    this.#reach.check(this.#otherFronts().length > 0 && this.#links.connected().length === 0)
    this.#tellCondition()
    this.#noteUnreached()
    if (this.#moves.size === 0) this.#probes.check(this.#ways())
    const failure = this.#failure
    if (this.#moves.size > 0 || (failure && performance.now() < failure.atMs + failure.retryMs))
      return
    if (this.#sickness === 'out') {
      const moves = this.#givesUp ? [] : this.#movesToFit(this.#reachedViews())
      for (const move of moves) void this.#move(move)
      return
    }
    const staying = virtualAddressesOf(this.#config.map).filter(({ failback }) => !failback)
    const mayShare = (address: string): boolean =>
      !staying.some((each) => each.address === address) &&
      this.#inherited.countAt(address) === 0 &&
      this.#passages.at(address)?.passage.role !== 'holder' &&
      performance.now() >= (this.#putOff.get(address)?.untilMs ?? 0)
    const views = this.#reachedViews()
    const needed = betterPlace(views, this.#self.id, () => false, this.#hangs)
    const move = needed ?? betterPlace(views, this.#self.id, mayShare, this.#hangs)
    const canWait = needed === undefined
    if (move) void this.#move({ ...move, isOptional: canWait, canWait, mayPassOn: !needed })
  }

  #askShards(): void {
    const shards = this.#shards()
    const spread = (changes: Changes): void => {
      if (changes.added.length + changes.removed.length === 0) return
      for (const link of this.#links.connected()) {
        if (link.unsentBytes > UNSENT_BYTES_MAX)
          link.close('the other front does not read the data sent to it')
        else link.port.tell('clients', { from: this.#self.id, ...changes })
      }
    }
    if (performance.now() - this.#startedMs > this.#config.front.handoverTimeoutMs) {
      const over = { added: [], removed: this.#inherited.keys() }
      this.#inherited.apply(over)
      spread(over)
    }
    for (const [shard, { list }] of this.#own) {
      if (shards.includes(shard)) continue
      this.#own.delete(shard)
      spread({ added: [], removed: list.keys() })
    }
    for (const shard of shards) {
      const own = this.#own.get(shard) ?? { list: new ClientList(), silentTicks: 0 }
      this.#own.set(shard, own)
      if (own.silentTicks++ > 0) continue
      const answered = (changes: Changes): void => {
        own.silentTicks = 0
        own.list.apply(changes)
        spread(changes)
      }
      // A shard that has ended is dropped above.
      shard.call('connectionChanges').then(answered, () => {})
    }
  }

  #keepLinks(): void {
    const heard = this.#otherFronts().filter(({ id }) => this.#view.peers.includes(id))
    if (this.#thread !== undefined) this.#links.keep(heard)
  }

  #tellCondition(): void {
    const withClients = this.#view.addresses.flatMap(({ address }) =>
      this.#countAt(address) > 0 ? [address] : [],
    )
    const able = this.#reach.whyCutOff ? CUT_OFF : this.#impairment() ? IMPAIRED : FIT
    this.#holder.tell('condition', {
      fitness: this.#givesUp ? UNABLE : able,
      isDraining: this.#isDraining,
      starved: this.#starved,
      takesOnlyOne: this.#sickness === 'returning',
      withClients,
    })
  }

  get #hangs(): boolean {
    return this.#servingShards().length < this.#shards().length
  }

  #impairment(): string | undefined {
    if (this.#hangs || !this.#deps.shards().areAll)
      return 'one of its shards (the threads that serve clients) does not serve'
    if (this.#sickness === 'out') return 'it is sick'
    return this.#reach.whyCutOff ?? this.#deps.impairment()
  }

  #noteUnreached(): void {
    for (const { id } of this.#otherFronts()) {
      if (this.#links.to(id) || !this.#deps.isAlive(id)) this.#unreachedMs.delete(id)
      else if (!this.#unreachedMs.has(id)) this.#unreachedMs.set(id, performance.now())
    }
  }

  // What operators see.

  info(): AddressInfo[] {
    const impairment = this.#impairment()
    return this.#view.addresses.map((view) => {
      const { address, sinceMs, stranger, unable } = view
      const isPending = view.holder === this.#self.id && view.isUnconfirmed
      const holder = isPending ? undefined : view.holder
      const isHeld = holder === this.#self.id
      const whyNot =
        unable ??
        (isPending
          ? (view.note ??
            'its command is taking it (the `command` of the virtual IP has not finished)')
          : undefined) ??
        (this.#isDraining ? 'it is drained' : undefined) ??
        (stranger && `the machine ${stranger} has the address`) ??
        impairment
      return {
        address,
        holder: holder ?? null,
        sinceMs,
        connections: this.#countAt(address),
        isAble: unable === undefined && !this.#isDraining,
        whyNot: isHeld ? null : (whyNot ?? null),
      }
    })
  }

  get front(): string {
    return this.#self.id
  }

  get isDrained(): boolean {
    return this.#isDraining
  }

  get isDrainedForRestart(): boolean {
    return this.#isForRestart
  }

  notes(): string[] {
    const { deadMs } = TIMES[this.#config.gossip.preset]
    const longAgoMs = performance.now() - Math.max(TARGET_WAIT_MS, 4 * deadMs)
    const unreached = this.#otherFronts().filter(({ id }) => this.#unreachedMs.get(id)! < longAgoMs)
    return [
      ...this.#view.addresses.flatMap(({ address, holder, unable, note, stranger }) => {
        if (unable !== undefined) return [`cannot hold ${address}: ${unable}`]
        if (stranger === undefined || holder !== undefined)
          return note ? [`${address}: ${note}`] : []
        return [
          `${address} is in use by the machine ${stranger}, which is no front, or a front that cannot be reached; if that machine is a front, check the network between the fronts, and otherwise remove the address from that machine`,
        ]
      }),
      ...this.#view.addresses.flatMap(({ address, apart }) =>
        apart.map(
          (id) =>
            `${id} is alive, but silent in the network of ${address}: no packets from it arrive there; check the cables and switches`,
        ),
      ),
      ...(this.#reach.whyCutOff ? [`this front is cut off: ${this.#reach.whyCutOff}`] : []),
      ...virtualAddressesOf(this.#config.map).flatMap(
        (each) => listenerWarning(each, this.#config) ?? [],
      ),
      ...(this.#isPassingDemanded ? this.#probes.notes(this.#ways()) : []),
      ...[...this.#finishing.keys()].flatMap((address) => this.#finishingNote(address)),
      ...unreached.map(({ id }) => this.#unreachedNote(id)),
      ...(this.#failure ? [this.#failure.text] : []),
    ]
  }

  #finishingNote(address: string): string[] {
    const [open, left] = [this.#passages.at(address), this.#countAt(address)]
    if (open === undefined || left === 0) return []
    return [
      `it still finishes ${count(left, 'connection')} at ${address}, whose packets ${open.peer} passes on; keep both machines running until then`,
    ]
  }

  #unreachedNote(id: string): string {
    const port = this.#otherFronts().find((each) => each.id === id)?.port
    const by = this.#view.peers.includes(id) ? 'TCP' : 'UDP'
    return `${id} is alive, but ${by} between the fronts does not get through at port ${port} (addressPort); check the firewalls`
  }

  // Small questions.

  #held(): string[] {
    return this.#view.addresses.flatMap((each) =>
      each.holder === this.#self.id ? [each.address] : [],
    )
  }

  /** With only those fronts that a move can reach. */
  #reachedViews(without: readonly string[] = []): HolderView['addresses'] {
    const isReached = ({ id }: { id: string }) =>
      id === this.#self.id || (this.#links.to(id) && !without.includes(id))
    return this.#view.addresses.map((view) => ({ ...view, fronts: view.fronts.filter(isReached) }))
  }

  /** The moves that would pass packets on. */
  #ways(): Way[] {
    const { id: self } = this.#self
    if (!this.#config.front.passOn) return []
    return this.#reachedViews().flatMap(({ address, holder, fronts }) =>
      fronts
        .filter(({ id, fitness }) => holder === self && id !== self && fitness > CUT_OFF)
        .map(({ id }) => ({ address, to: id, link: this.#links.to(id)! })),
    )
  }

  #keys(): string[] {
    const lists = [this.#inherited, ...Array.from(this.#own.values(), ({ list }) => list)]
    return lists.flatMap((list) => list.keys())
  }

  #countAt(address: string): number {
    return [...this.#own.values()].reduce((sum, { list }) => sum + list.countAt(address), 0)
  }

  #listOf(id: string): ClientList {
    return this.#others.getOrInsertComputed(id, () => new ClientList())
  }

  /** They serve these methods, too, when the map has addresses. */
  #shards(): readonly ShardPort[] {
    return this.#deps.shards().ports as readonly ShardPort[]
  }

  #servingShards(): ShardPort[] {
    return this.#shards().filter(
      (shard) => (this.#own.get(shard)?.silentTicks ?? 0) <= SILENT_TICKS_MAX,
    )
  }

  #otherFronts(): FrontPlace[] {
    return this.#config.map.fronts.filter(({ id }) => id !== this.#self.id).map(placeOf)
  }

  #holderConfig(): HolderConfig {
    return {
      addresses: virtualAddressesOf(this.#config.map),
      others: this.#otherFronts(),
      keys: this.#deps.tokens.tlsKeys.map(({ secret }) => secret),
      folder: dirname(this.#config.mapFile),
    }
  }

  async #when(holds: () => boolean, timeoutMs: number): Promise<void> {
    const untilMs = performance.now() + timeoutMs
    while (!holds() && performance.now() < untilMs) await sleep(POLL_MS)
  }
}

function queueBytesMax(): number | undefined {
  try {
    return canAdmit() ? restorableBytes() : undefined
  } catch {
    // This Node cannot make such calls, and needs none for an address that a command moves.
    return undefined
  }
}

function placeOf(entry: FrontEntry): FrontPlace {
  return { id: entry.id, host: entry.host, bind: entry.bind, port: addressPortOf(entry) }
}

function failedMove(address: string, to: string | null, failure: string): AddressMove {
  return { address, to, moved: {}, ended: {}, pauseMs: 0, failure }
}

function add(sums: Record<string, number>, counts: Record<string, number>): void {
  for (const [kind, more] of Object.entries(counts)) sums[kind] = (sums[kind] ?? 0) + more
}
