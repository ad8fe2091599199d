/**
 * Keeps the claims of this node in the store, and stands between its seats and its relay: a single copy starts only when
 * the store has recorded that start, within the lease of the node. Without the store, the last known claims hold.
 */
import { hash, randomUUID } from 'node:crypto'
import type { Logger } from '../../base/log.ts'
import { sleep, type TimerHandle } from '../../base/world.ts'
import { FENCING_TOKEN } from '../../config/running.ts'
import type { Store } from '../../store/store.ts'
import type { Lease } from '../ownership/lease.ts'
import { Taker, type TakerDeps } from './claim-taker.ts'
import {
  allows,
  type Claim,
  type Claims,
  freeIndexes,
  indexesOn,
  NO_CLAIMS,
  type Self,
  type SingleStart,
  settle,
  type Wish,
  withStart,
} from './claims.ts'
import type { CopyLoads, SeatedCode } from './copy-loads.ts'
import type { CopyEvents, CopyStart } from './relay/relay-ipc.ts'
import type { CopyRunner, RelayProcess } from './relay-process.ts'

/** The name of the claims among the notes of the store. */
export const CLAIMS_NOTE = 'commands'

const ROUND_MS = { changing: 100, settled: 500 }
/** Rounds stay frequent for so long after a change. */
const CHANGING_MS = 3_000
/** The time that a relay gets to kill its copies after the end of the lease. */
const KILL_MS = 250
/** With a single copy, the lease is renewed at this age, so that 5 s outlast an outage of 3 s and the retry after it. */
const RENEW_MS = 500
/** How long a push or a drain waits for a node to take a copy. After this time, a missing copy gets a note. */
const TAKE_MS = 10_000
/** From this time on, the node says that a single copy waits. */
const DELAYED_MS = 2_000
/** How long a node that stops waits for the store. */
const STOP_MS = 1_000

export interface ClaimantDeps extends TakerDeps {
  readonly store: Pick<Store, 'notes' | 'note' | 'nodes'>
  readonly lease: Pick<Lease, 'isSteady' | 'leaseMs' | 'ageMs' | 'confirm'>
  readonly relay: CopyRunner & Pick<RelayProcess, 'leaseMs' | 'setNeedsLease'>
  readonly loads: Pick<CopyLoads, 'learn' | 'apply'>
  readonly log: Logger
}

/** The copies of the node. */
export interface Claimer {
  readonly wishes: readonly Wish[]
  readonly all: readonly SeatedCode[]
  readonly isLeaving: boolean
  readonly isStopping: boolean
  readonly isDeploying: boolean
  /** The claims have been read anew. */
  round(): void
}

interface HeldStart {
  readonly start: CopyStart
  readonly events: CopyEvents
}

export class Claimant implements CopyRunner {
  readonly #deps: ClaimantDeps
  readonly #node: string
  readonly #life = randomUUID()
  readonly #taker: Taker
  /** By the id of the copy: the single copies that wait for the store, and the commands of those that run. */
  readonly #held = new Map<string, HeldStart>()
  readonly #singles = new Map<string, string>()
  #claimer: Claimer | undefined
  /** Undefined until the store has been read. */
  #claims: readonly Claim[] | undefined
  /** The note as it was last read, which is mostly what the next reading gives. */
  #read: { readonly text?: string | undefined; readonly table: Claims } = { table: NO_CLAIMS }
  #startedMs = 0
  #changedMs = 0
  #timer: TimerHandle | undefined
  #running: Promise<void> | undefined

  constructor(deps: ClaimantDeps, node: string) {
    this.#deps = deps
    this.#node = node
    this.#taker = new Taker(deps)
  }

  /** Call it when the node has its first lease. */
  begin(claimer: Claimer): void {
    this.#claimer = claimer
    this.#startedMs = this.#nowMs
    this.wake()
  }

  /** Call it when all copies have ended. Gives their claims back. */
  async end(): Promise<void> {
    const claimer = this.#claimer
    if (!claimer) return
    this.#claimer = undefined
    this.#timer?.cancel()
    const last = Promise.resolve(this.#running).then(() => this.#round(claimer))
    await Promise.race([last, sleep(this.#deps.world.clock, STOP_MS)])
  }

  /** Begins a round, unless one runs. */
  wake(): void {
    if (!this.#claimer || this.#running) return
    this.#timer?.cancel()
    this.#running = this.#round(this.#claimer).finally(() => {
      this.#running = undefined
      const isChanging = this.#nowMs - this.#changedMs < CHANGING_MS
      const ms = ROUND_MS[isChanging ? 'changing' : 'settled']
      if (this.#claimer) this.#timer = this.#deps.world.clock.after(ms, () => this.wake())
    })
  }

  /** See `indexesOn`. */
  indexesOf(command: string, stopsFirst: boolean): number[] {
    return indexesOn(this.#claims ?? [], this.#node, command, stopsFirst)
  }

  /** Whether a push that has waited since `sinceMs` has to wait on, because copies of the command are on their way to its nodes. */
  isPlacing(wish: Pick<Wish, 'command' | 'count' | 'pin'>, sinceMs: number): boolean {
    const claims = this.#claimsOf(wish.command).filter(({ index }) => index < wish.count)
    const astray = claims.filter(({ node }) => !allows(wish, node))
    if (!allows(wish, this.#node) || claims.length - astray.length === wish.count) return false
    return this.#nowMs - sinceMs < TAKE_MS || astray.some(({ next }) => next === this.#node)
  }

  /** Whether a node that has been leaving since `sinceMs` can expect another node to take a copy. `startMs`: what a start may take. */
  expectsTaker(wish: Pick<Wish, 'command' | 'pin'>, sinceMs: number, startMs: number): boolean {
    const own = this.#claimsOf(wish.command).filter(({ node }) => node === this.#node)
    if (own.length === 0 || this.#deps.relay.leaseMs === 0) return false
    const waitedMs = this.#nowMs - sinceMs
    if (own.some(({ next }) => next)) return waitedMs < TAKE_MS + startMs
    return waitedMs < TAKE_MS && this.#taker.hasOther(wish, this.#node)
  }

  /** For `aries status`. */
  get notes(): string[] {
    const wishes = this.#nowMs - this.#changedMs < TAKE_MS ? [] : (this.#claimer?.wishes ?? [])
    return wishes.flatMap((wish) => {
      const { length } = freeIndexes(this.#claims ?? [], wish)
      if (length === 0 || allows(wish, this.#node)) return []
      return `the command ${wish.command} lacks ${length} of ${wish.count} copies, because no node of its \`pin\` runs`
    })
  }

  get port(): number {
    return this.#deps.relay.port
  }

  usageOf(id: string): ReturnType<CopyRunner['usageOf']> {
    return this.#deps.relay.usageOf(id)
  }

  start(start: CopyStart, events: CopyEvents): void {
    if (!start.needsLease) {
      this.#deps.relay.start(start, events)
      return
    }
    this.#held.set(start.id, { start, events })
    const { id } = start
    this.#deps.world.clock.after(DELAYED_MS, () => {
      if (this.#held.has(id)) events.delayed({ id, why: 'waits for the store' })
    })
    this.#changedMs = this.#nowMs
    this.#deps.world.clock.after(0, () => this.wake())
  }

  stop(id: string): void {
    const held = this.#held.get(id)
    this.#held.delete(id)
    if (held) this.#deps.world.clock.after(0, () => held.events.gone({ id }))
    else this.#deps.relay.stop(id)
  }

  kill(id: string, how: string): void {
    this.#deps.relay.kill(id, how)
  }

  /** The `count` of the copy has become 1, or is no longer 1. */
  setNeedsLease(id: string, needsLease: boolean): void {
    const held = this.#held.get(id)
    if (!held) this.#deps.relay.setNeedsLease(id, needsLease)
    if (needsLease) return
    this.#singles.delete(id)
    this.#held.delete(id)
    if (held) this.start({ ...held.start, needsLease }, held.events)
  }

  get #nowMs(): number {
    return this.#deps.world.clock.nowMs()
  }

  #claimsOf(command: string): Claim[] {
    return (this.#claims ?? []).filter((claim) => claim.command === command)
  }

  async #round(claimer: Claimer): Promise<void> {
    const { lease, log } = this.#deps
    const isOwn = ({ node, next }: Claim): boolean => node === this.#node || next === this.#node
    const own = this.#claims?.filter(isOwn)
    if (own?.length === 0 && claimer.wishes.length === 0) return
    if (own?.some(({ life }) => life) && lease.ageMs > RENEW_MS) void lease.confirm()
    try {
      await this.#update(claimer)
    } catch (error) {
      // The lease reports the trouble with the store.
      log.debug({ err: error }, 'could not update the claims of commands')
    }
  }

  async #update(claimer: Claimer): Promise<void> {
    const { store, relay, lease, loads } = this.#deps
    // In this order: a node that has renewed after its lease was read can start a copy only by changing the note.
    const before = (await store.notes(CLAIMS_NOTE)).get(CLAIMS_NOTE)
    const self = await this.#self(claimer)
    if (before !== this.#read.text)
      this.#read = { text: before, table: before === undefined ? NO_CLAIMS : JSON.parse(before) }
    const stored = this.#read.table
    this.#learn(stored, claimer)
    const leaseEndMs = this.#nowMs + relay.leaseMs
    if (relay.leaseMs === 0) return

    const { wishes } = claimer
    const settled = { ...stored, claims: settle(stored.claims, wishes, self) }
    const maySpread = lease.isSteady && !claimer.isDeploying
    const claims = this.#taker.take(settled, claimer.isStopping ? [] : wishes, self, maySpread)
    const isOpen =
      !claimer.isDeploying && !self.isLeaving && this.#taker.hasOther({ pin: undefined }, self.node)
    let table = loads.apply({ ...stored, claims }, self, isOpen && wishes.length > 0)
    const tokens = new Map<string, number>()
    for (const [id, { start, events }] of this.#held) {
      const started = withStart(table, singleOf(start), self)
      if (typeof started === 'string') events.delayed({ id, why: started })
      else {
        table = started
        tokens.set(id, table.token)
      }
    }
    const text = JSON.stringify(table)
    if (text === (before ?? JSON.stringify(NO_CLAIMS))) return
    if (tokens.size > 0 || differ(table.claims, stored.claims)) this.#changedMs = this.#nowMs
    if (!(await store.note(CLAIMS_NOTE, text, before))) return
    // If the lease has had a gap since, another node may have the claim by now.
    if (this.#nowMs < leaseEndMs) for (const [id, token] of tokens) this.#release(id, token)
    this.#learn(table, claimer)
  }

  async #self({ isLeaving }: Claimer): Promise<Self> {
    const { store, lease, world } = this.#deps
    // After an outage of the store, the leases of all nodes have run out. Those that live renew them soon.
    const { isSteady } = lease
    const isYoung = this.#nowMs - this.#startedMs < lease.leaseMs + KILL_MS
    const records = new Map((await store.nodes()).map((record) => [record.id, record]))
    const isGone = (node: string): boolean => {
      const { status, leaseLeftMs = Number.NEGATIVE_INFINITY } = records.get(node) ?? {}
      const isJudged = status !== 'active' || (isSteady && lease.isSteady)
      return node !== this.#node && leaseLeftMs < -KILL_MS && isJudged
    }
    const wallMs = Math.round(world.clock.wallMs())
    return { node: this.#node, life: this.#life, wallMs, isLeaving, isYoung, isGone }
  }

  #learn(table: Claims, claimer: Claimer): void {
    const { claims } = table
    const { wishes } = claimer
    if (this.#claims && claims !== this.#claims && differ(claims, this.#claims))
      this.#changedMs = this.#nowMs
    this.#claims = claims
    this.#taker.learn(claims, wishes)
    this.#deps.loads.learn(table, wishes, claimer.all)
    // The clocks of a paused machine may have stood still, so its relay has not noticed the end of the lease.
    for (const [id, command] of this.#singles)
      if (!this.#claimsOf(command).some(({ node }) => node === this.#node))
        this.kill(id, 'was killed, because another node has taken its place')
    claimer.round()
  }

  #release(id: string, token: number): void {
    const held = this.#held.get(id)
    if (!held) return
    const { start, events } = held
    this.#held.delete(id)
    this.#singles.set(id, start.config.name)
    const gone: CopyEvents['gone'] = (params) => {
      this.#singles.delete(id)
      events.gone(params)
    }
    const env = { ...start.env, [FENCING_TOKEN]: String(token) }
    this.#deps.relay.start({ ...start, env }, { ...events, gone })
  }
}

/** New figures are no change that anybody waits for. */
function differ(...both: (readonly Claim[])[]): boolean {
  const [a, b] = both.map((claims) => claims.map((claim) => ({ ...claim, use: undefined })))
  return JSON.stringify(a) !== JSON.stringify(b)
}

function singleOf({
  config: { name, command, env },
  otherName,
  knownNames = [],
}: CopyStart): SingleStart {
  const program = hash('sha256', JSON.stringify([command, env])).slice(0, 8)
  return { command: name, otherName, knownNames, program }
}
