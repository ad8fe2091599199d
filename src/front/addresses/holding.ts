/**
 * Decides which addresses this front holds. A pure core: it has no clock and does no I/O.
 *
 * There is no leader. Each front tells the others in adverts what it holds, and how fit it is for each address. All
 * give an address without a holder to the same front. Two holders that hear each other compare their claims. Two that do
 * not find each other by probes on the network, which also find machines that are no fronts.
 */
import type { AddressTimes } from './times.ts'

export const UNABLE = 0
/** It can hold the address, but a fit front would serve clients better. */
export const IMPAIRED = 1
export const FIT = 2
export type Fitness = typeof UNABLE | typeof IMPAIRED | typeof FIT

export interface Claim {
  /** Each new holder has a higher one than all that it knows of. */
  readonly term: number
  /** The holder of the term before has just agreed. */
  readonly isHandedOver: boolean
  readonly hasClients: boolean
}

export interface AdvertRow {
  readonly address: string
  readonly fitness: Fitness
  /** The highest that the sender knows of. */
  readonly term: number
  readonly claim: Claim | undefined
  /** The sender hears another front that holds it. */
  readonly seesHolder: boolean
  /** The sender has given it up to a stranger. */
  readonly hasYielded: boolean
}

export interface Advert {
  readonly rows: readonly AdvertRow[]
  /** The sender may be silent for this long, because its process is being replaced. */
  readonly pauseMs?: number
}

export type Effect =
  | { readonly type: 'advert'; readonly advert: Advert }
  /** `announce`: a second holder has gone, so clients may point to the wrong machine. */
  | { readonly type: 'take' | 'announce' | 'probe'; readonly address: string }
  | { readonly type: 'release'; readonly address: string; readonly why: string }

export interface AddressView {
  readonly address: string
  /** Undefined: this front hears of none. */
  readonly holder: string | undefined
  /** Since when it has this holder, or none. */
  readonly sinceMs: number
  /** That of this front's claim, if it has one. */
  readonly term: number
  /** Hardware address of a machine that answers for it, and is no front that this one hears. */
  readonly stranger: string | undefined
  /** This front and those that it hears. `isSteady`: its fitness has not changed lately. */
  readonly fronts: readonly { id: string; fitness: Fitness; isSteady: boolean }[]
}

/** What the process that replaces this one needs. */
export type Held = readonly { address: string; term: number; heldMs: number }[]

const NEVER = Number.POSITIVE_INFINITY
/** Switches that inspect ARP turn a port off at 15 frames a second. */
const PROBE_MS_PER_ADDRESS = 125
const PROBE_MS_MIN = 250
const HOLDER_PROBE_MS_MIN = 1_000
/** A stranger that misses this many probes has gone. */
const PROBES_MISSED = 3
/** The kernel removes an address up to a second after its lifetime. */
const EXPIRY_SLACK_MS = 2_000
const STEADY_MS_MIN = 3_000

interface Peer {
  heardMs: number
  advert: Advert
  /** By address. */
  readonly fitSinceMs: Map<string, number>
}

interface OwnClaim {
  readonly term: number
  readonly sinceMs: number
  isHandedOver: boolean
  /** Set once another front was told to take the address. */
  expiresMs: number
  /** Since when another front claims it, too. */
  rivalSinceMs: number | undefined
  /** A rival has announced it, so clients may point to that one. */
  isDisputed: boolean
}

class Address {
  readonly address: string
  fitness: Fitness = UNABLE
  fitSinceMs: number
  ableSinceMs = NEVER
  hasClients = false
  term = 0
  claim: OwnClaim | undefined
  holder: string | undefined
  holderSinceMs: number
  /** Since when no front claims it or sees its holder. */
  orphanSinceMs: number | undefined
  /** Its last holder was a front. What answers for it now is a leftover there, which expires. */
  wasHeld = false
  hasYielded = false
  stranger: { mac: string; isLower: boolean; sinceMs: number; lastMs: number } | undefined
  probedMs = -NEVER

  constructor(address: string, nowMs: number) {
    this.address = address
    this.fitSinceMs = this.holderSinceMs = nowMs
  }
}

export class Holding {
  /** It takes nothing, and tells the others that it is unable. What it holds stays until it is handed over. */
  isDraining = false
  readonly #self: string
  readonly #times: AddressTimes
  #addresses = new Map<string, Address>()
  readonly #peers = new Map<string, Peer>()
  #effects: Effect[] = []
  #steppedMs: number
  #advertMs = -NEVER
  #lastAdvert = ''

  constructor(self: string, times: AddressTimes, nowMs: number) {
    this.#self = self
    this.#times = times
    this.#steppedMs = nowMs
  }

  // Events. Call `step` after each.

  /** The driver releases those that are gone. */
  setAddresses(addresses: readonly string[], nowMs: number): void {
    const before = this.#addresses
    this.#addresses = new Map(
      addresses.toSorted().map((each) => [each, before.get(each) ?? new Address(each, nowMs)]),
    )
  }

  inherit(held: Held, nowMs: number): void {
    for (const { address, term, heldMs } of held) {
      if (!this.#addresses.has(address)) continue
      const state = this.#addresses.get(address)!
      this.#claim(state, term, false, nowMs)
      state.holder = this.#self
      state.holderSinceMs = nowMs - heldMs
    }
  }

  setFitness(address: string, fitness: Fitness, nowMs: number): void {
    const state = this.#addresses.get(address)
    if (state === undefined || state.fitness === fitness) return
    if (state.fitness === UNABLE) state.ableSinceMs = nowMs
    state.fitness = fitness
    state.fitSinceMs = nowMs
  }

  setClients(addresses: readonly string[]): void {
    for (const state of this.#addresses.values()) {
      state.hasClients = addresses.includes(state.address)
    }
  }

  heard(from: string, advert: Advert, nowMs: number): void {
    const known = this.#peers.get(from)
    const before = known && this.#isAlive(known, nowMs) ? known : undefined
    const fitSinceMs = advert.rows.map(({ address, fitness }): [string, number] => {
      const isSame = before !== undefined && rowOf(before, address)?.fitness === fitness
      return [address, isSame ? before.fitSinceMs.get(address)! : nowMs]
    })
    this.#peers.set(from, { heardMs: nowMs, advert, fitSinceMs: new Map(fitSinceMs) })
  }

  /** Another machine has answered for the address. `isLower`: its hardware address is lower than ours. */
  answered(address: string, mac: string, isLower: boolean, nowMs: number): void {
    const state = this.#addresses.get(address)
    if (state === undefined) return
    state.stranger = { mac, isLower, sinceMs: state.stranger?.sinceMs ?? nowMs, lastMs: nowMs }
  }

  /** The holder has handed it to this front, whose driver has taken it already. */
  handedHere(address: string, term: number, nowMs: number): void {
    const state = this.#addresses.get(address)
    if (state !== undefined) this.#claim(state, term, true, nowMs)
  }

  /** Another front was told to take it. The claim here ends when that one's is heard, or soon. */
  handedAway(address: string, nowMs: number): void {
    const claim = this.#addresses.get(address)?.claim
    if (claim !== undefined) claim.expiresMs = nowMs + this.#times.deadMs
  }

  /** Call it at least twice for each `advertMs`. */
  step(nowMs: number): Effect[] {
    this.#excuseOwnPause(nowMs)
    for (const [id, peer] of this.#peers) if (!this.#isAlive(peer, nowMs)) this.#peers.delete(id)
    const states = [...this.#addresses.values()]
    for (const state of states) {
      for (const { term } of this.#rows(state).values()) state.term = Math.max(state.term, term)
      if (state.claim) this.#defend(state, state.claim, nowMs)
      if (!state.claim) this.#watch(state, nowMs)
    }
    this.#shareOrphans(nowMs)
    for (const state of states) this.#noteHolder(state, nowMs)
    const advert = this.advert()
    const text = JSON.stringify(advert)
    if (text !== this.#lastAdvert || nowMs - this.#advertMs >= this.#times.advertMs) {
      this.#lastAdvert = text
      this.#advertMs = nowMs
      this.#effects.push({ type: 'advert', advert })
    }
    return this.#effects.splice(0)
  }

  // Questions.

  advert(): Advert {
    const rows = Array.from(this.#addresses.values(), (state): AdvertRow => {
      const { address, term, claim, hasClients } = state
      return {
        address,
        fitness: this.#toldFitness(state),
        term,
        claim: claim && { term: claim.term, isHandedOver: claim.isHandedOver, hasClients },
        seesHolder: this.#claims(state).length > 0,
        hasYielded: state.hasYielded,
      }
    })
    return { rows }
  }

  holds(address: string): boolean {
    return this.#addresses.get(address)?.claim !== undefined
  }

  held(nowMs: number): Held {
    return [...this.#addresses.values()].flatMap(({ address, claim, holderSinceMs }) =>
      claim ? [{ address, term: claim.term, heldMs: nowMs - holderSinceMs }] : [],
    )
  }

  /** The fronts that are heard. */
  get peers(): string[] {
    return [...this.#peers.keys()].sort()
  }

  view(nowMs: number): AddressView[] {
    const steadyMs = Math.max(STEADY_MS_MIN, 4 * this.#times.deadMs)
    return Array.from(this.#addresses.values(), (state) => {
      const { address, holder, holderSinceMs: sinceMs } = state
      const { term } = state.claim ?? state
      const fronts = this.#fronts(state).map(({ id, fitness }) => {
        const fitSinceMs = this.#peers.get(id)?.fitSinceMs.get(address) ?? state.fitSinceMs
        return { id, fitness, isSteady: nowMs - fitSinceMs >= steadyMs }
      })
      return { address, holder, sinceMs, term, stranger: state.stranger?.mac, fronts }
    })
  }

  // Rules.

  /** The silence of others proves nothing for a time in which this front did not run. */
  #excuseOwnPause(nowMs: number): void {
    const pausedMs = nowMs - this.#steppedMs
    this.#steppedMs = nowMs
    if (pausedMs <= this.#times.advertMs) return
    const later = (ms: number): number => Math.min(nowMs, ms + pausedMs)
    for (const peer of this.#peers.values()) peer.heardMs = later(peer.heardMs)
    for (const state of this.#addresses.values()) {
      if (state.orphanSinceMs !== undefined) state.orphanSinceMs = later(state.orphanSinceMs)
      if (state.stranger) state.stranger.lastMs = later(state.stranger.lastMs)
    }
  }

  #defend(state: Address, claim: OwnClaim, nowMs: number): void {
    if (nowMs - claim.sinceMs > 2 * this.#times.deadMs) claim.isHandedOver = false
    const why = this.#whyGiveUp(state, claim, nowMs)
    if (why !== undefined) {
      this.#release(state, why)
      return
    }
    const rivals = this.#claims(state)
    if (rivals.length > 0) {
      claim.rivalSinceMs ??= nowMs
      // The front that has handed it over announces nothing any more.
      claim.isDisputed ||= rivals.some(([, { term }]) => !claim.isHandedOver || term >= claim.term)
      state.stranger = undefined
      return
    }
    const probeMs = Math.max(HOLDER_PROBE_MS_MIN, this.#probeMs)
    const hasStrangerGone = nowMs - (state.stranger?.lastMs ?? NEVER) > PROBES_MISSED * probeMs
    const hasRivalGone = claim.isDisputed
    claim.isDisputed = false
    claim.rivalSinceMs = undefined
    if (hasStrangerGone) state.stranger = undefined
    if (hasStrangerGone || hasRivalGone) {
      this.#effects.push({ type: 'announce', address: state.address })
    }
    this.#probe(state, probeMs, nowMs)
  }

  #whyGiveUp(state: Address, claim: OwnClaim, nowMs: number): string | undefined {
    const { deadMs, lifetimeMs } = this.#times
    if (state.fitness === UNABLE) return 'this front is unable to hold it'
    const own = { ...claim, hasClients: state.hasClients }
    const isStubborn = nowMs - (claim.rivalSinceMs ?? nowMs) > 2 * deadMs
    for (const [id, rival] of this.#claims(state)) {
      if (beats(rival, own) ?? id < this.#self) return `${id} holds it`
      if (isStubborn) return `${id} holds it, too, and does not hear this front`
    }
    if (nowMs >= claim.expiresMs) return 'it was handed over, and its new holder is silent'
    const { stranger } = state
    if (stranger === undefined) return undefined
    // Of two fronts, one gives up first. A machine that is no front never does.
    const patienceMs = (lifetimeMs + EXPIRY_SLACK_MS) * (stranger.isLower ? 1 : 2)
    if (stranger.lastMs - stranger.sinceMs <= patienceMs) return undefined
    state.hasYielded = true
    return `the machine ${stranger.mac} has it, too`
  }

  #watch(state: Address, nowMs: number): void {
    const rows = [...this.#rows(state).values()]
    const isClaimed = rows.some(({ claim }) => claim !== undefined)
    const hasStrangerGone = nowMs - (state.stranger?.lastMs ?? NEVER) > this.#quietMs
    if (isClaimed || hasStrangerGone) {
      state.stranger = undefined
      state.hasYielded = false
    }
    if (isClaimed) state.wasHeld = true
    else if (state.hasYielded || rows.some(({ hasYielded }) => hasYielded)) state.wasHeld = false
    if (isClaimed || rows.some(({ seesHolder }) => seesHolder)) {
      state.orphanSinceMs = undefined
      return
    }
    state.orphanSinceMs ??= nowMs
    if (nowMs - state.orphanSinceMs > this.#quietMs) state.wasHeld = false
    if (state.fitness !== UNABLE) this.#probe(state, this.#probeMs, nowMs)
  }

  /** Gives each orphan to the fittest front with the fewest addresses. If that one does not take it, the next does. */
  #shareOrphans(nowMs: number): void {
    const states = [...this.#addresses.values()]
    const counts = new Map<string, number>()
    const countOf = (id: string): number => counts.get(id) ?? 0
    const count = (id: string): void => void counts.set(id, countOf(id) + 1)
    for (const state of states) {
      if (state.claim) count(this.#self)
      for (const [id] of this.#claims(state)) count(id)
    }
    for (const state of states) {
      if (state.claim || state.orphanSinceMs === undefined) continue
      const line = this.#fronts(state)
        .filter(({ fitness }) => fitness !== UNABLE)
        .sort((a, b) => b.fitness - a.fitness || countOf(a.id) - countOf(b.id))
      if (line[0]) count(line[0].id)
      const place = line.findIndex(({ id }) => id === this.#self)
      if (place < 0 || nowMs < this.#freeSinceMs(state) + place * 2 * this.#quietMs) continue
      this.#claim(state, state.term + 1, false, nowMs)
      this.#effects.push({ type: 'take', address: state.address })
    }
  }

  /** A front that has just become able listens first, and so does one that knows no last holder. */
  #freeSinceMs({ ableSinceMs, orphanSinceMs, wasHeld, stranger }: Address): number {
    const listenedMs = ableSinceMs + this.#quietMs
    if (wasHeld) return Math.max(listenedMs, orphanSinceMs!)
    return stranger ? NEVER : Math.max(listenedMs, orphanSinceMs! + this.#quietMs)
  }

  #claim(state: Address, term: number, isHandedOver: boolean, nowMs: number): void {
    state.claim = {
      term,
      sinceMs: nowMs,
      isHandedOver,
      expiresMs: NEVER,
      rivalSinceMs: undefined,
      isDisputed: false,
    }
    state.term = Math.max(state.term, term)
    state.orphanSinceMs = state.stranger = undefined
    state.wasHeld = true
    state.hasYielded = false
  }

  #release(state: Address, why: string): void {
    state.claim = undefined
    this.#effects.push({ type: 'release', address: state.address, why })
  }

  #probe(state: Address, intervalMs: number, nowMs: number): void {
    if (nowMs - state.probedMs < intervalMs) return
    state.probedMs = nowMs
    this.#effects.push({ type: 'probe', address: state.address })
  }

  #noteHolder(state: Address, nowMs: number): void {
    const holder = state.claim ? this.#self : this.#claims(state)[0]?.[0]
    if (holder === state.holder) return
    state.holder = holder
    state.holderSinceMs = nowMs
  }

  get #probeMs(): number {
    return Math.max(PROBE_MS_MIN, PROBE_MS_PER_ADDRESS * this.#addresses.size)
  }

  /** Long enough to hear every front that lives, and every machine that has the address. */
  get #quietMs(): number {
    return Math.max(this.#times.deadMs, PROBES_MISSED * this.#probeMs)
  }

  #isAlive({ heardMs, advert }: Peer, nowMs: number): boolean {
    return nowMs - heardMs < (advert.pauseMs ?? this.#times.deadMs)
  }

  #toldFitness({ fitness }: Address): Fitness {
    return this.isDraining ? UNABLE : fitness
  }

  /** What the fronts that are heard say of the address. */
  #rows({ address }: Address): Map<string, AdvertRow> {
    const rows = new Map<string, AdvertRow>()
    for (const [id, peer] of this.#peers) {
      const row = rowOf(peer, address)
      if (row !== undefined) rows.set(id, row)
    }
    return rows
  }

  #claims(state: Address): [id: string, claim: Claim][] {
    return [...this.#rows(state)].flatMap(([id, { claim }]) => (claim ? [[id, claim]] : []))
  }

  /** In the order of their ids. */
  #fronts(state: Address): { id: string; fitness: Fitness }[] {
    const others = Array.from(this.#rows(state), ([id, { fitness }]) => ({ id, fitness }))
    const self = { id: this.#self, fitness: this.#toldFitness(state) }
    return [self, ...others].sort((a, b) => (a.id < b.id ? -1 : 1))
  }
}

function rowOf({ advert }: Peer, address: string): AdvertRow | undefined {
  return advert.rows.find((row) => row.address === address)
}

/**
 * Undefined: neither does. A front that was cut off has taken every address with a new term. It has no clients at them,
 * so it does not win them when it is back.
 */
function beats(a: Claim, b: Claim): boolean | undefined {
  const follows = (next: Claim, last: Claim): boolean =>
    next.isHandedOver && next.term === last.term + 1
  if (follows(a, b) || follows(b, a)) return a.term > b.term
  if (a.hasClients !== b.hasClients) return a.hasClients
  return a.term === b.term ? undefined : a.term > b.term
}
