/**
 * Decides which addresses this front holds. A pure core: it has no clock and does no I/O.
 *
 * There is no leader. Each front tells the others in adverts what it holds, and how fit it is for each address. All
 * give an address without a holder to the same front. Two holders that hear each other compare their claims. Two that do
 * not find each other by probes on the network, which also find machines that are no fronts.
 *
 * Where an address is in another network than the hosts of the fronts, adverts travel on both. Either shows that a front
 * lives, but only those on the *link* of the address show that it is where the clients are.
 */
import type { AddressTimes } from './times.ts'

export const UNABLE = 0
/** It has lost the way to its upstreams or nodes. A fraction, because a running front of 0.9.0 speaks these numbers. */
export const CUT_OFF = 0.5
/** It can hold the address, but a fit front would serve clients better. */
export const IMPAIRED = 1
export const FIT = 2
export type Fitness = typeof UNABLE | typeof CUT_OFF | typeof IMPAIRED | typeof FIT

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
  /** The sender also sends its adverts on the link of the address, and expects the link to carry them. */
  readonly isOnLink: boolean
}

export interface Advert {
  readonly rows: readonly AdvertRow[]
  /** The sender may be silent for this long. */
  readonly pauseMs?: number
  /** The fronts that an operator has drained by force through the sender, and that have not confirmed it. */
  readonly forcedOut?: readonly string[]
  /** The fronts that the sender treats as dead, because they get too little CPU time. */
  readonly starved?: readonly string[]
  /** The sender is drained. */
  readonly isDraining?: boolean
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
  /** The fronts that live, but are silent on the link of the address. */
  readonly apart: readonly string[]
  /** This front and those that it hears. `isSteady`: its fitness has not changed lately, and is not in doubt. */
  readonly fronts: readonly { id: string; fitness: Fitness; isSteady: boolean }[]
}

/** What the process that replaces this one needs. */
export type Held = readonly {
  address: string
  term: number
  heldMs: number
  /** The command that takes the address is running or has failed, so the new process repeats it. */
  isUnconfirmed?: boolean
  /** An earlier command of the same claim has succeeded. */
  isInDoubt?: boolean
}[]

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
/** Fronts that lose a network together have all noticed it after this. */
const CUT_OFF_MS = 750

interface Peer {
  heardMs: number
  advert: Advert
  /** By address. */
  readonly fitSinceMs: Map<string, number>
}

interface Standing {
  readonly id: string
  readonly fitness: Fitness
  readonly fitSinceMs: number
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
  /** The highest term that was known at the last announcement. A higher one shows a rival that was never heard. */
  announcedTerm: number
  announcedMs: number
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
  /** When this front last heard no other one in the network of the address. */
  aloneMs = -NEVER
  hasLink = false
  /**
   * What has arrived on the link so far. `traffic`: responses to probes, or clients, but no adverts. Some virtual switches
   * drop those, and a private VLAN passes nothing between fronts.
   */
  linkCarries: 'nothing' | 'traffic' | 'adverts' = 'nothing'
  /** For each front that should be heard on the link: how long its adverts have come only by the other network. */
  readonly linkSilenceMs = new Map<string, number>()

  constructor(address: string, nowMs: number) {
    this.address = address
    this.fitSinceMs = this.holderSinceMs = nowMs
  }

  get isOnLink(): boolean {
    return this.hasLink && this.linkCarries !== 'traffic'
  }
}

export class Holding {
  /** It takes nothing, and tells the others that it is unable. What it holds stays until it is handed over. */
  isDraining = false
  /** The fronts that an operator has drained by force, as long as they have not confirmed it. `step` sets it. */
  forcedOut: readonly string[] = []
  /** The fronts that this one finds starved. They lose their addresses as in a forced drain, but only while that lasts. */
  starved: readonly string[] = []
  /** The fronts that any front finds starved. */
  #starvedForAny: readonly string[] = []
  readonly #self: string
  readonly #times: AddressTimes
  #addresses = new Map<string, Address>()
  readonly #peers = new Map<string, Peer>()
  /** Those of `forcedOut` that were drained through this front. */
  readonly #forcedHere = new Set<string>()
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

  setOnLink(address: string, isOnLink: boolean): void {
    const state = this.#addresses.get(address)
    if (state !== undefined) state.hasLink = isOnLink
  }

  setClients(addresses: readonly string[]): void {
    for (const state of this.#addresses.values()) {
      state.hasClients = addresses.includes(state.address)
      if (state.hasClients && state.linkCarries === 'nothing') state.linkCarries = 'traffic'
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
    // From here on, the front keeps itself out until an operator undrains it.
    if (advert.isDraining && !advert.rows.some(({ claim }) => claim)) this.#forcedHere.delete(from)
    const gapMs = Math.min(nowMs - (known?.heardMs ?? nowMs), this.#allowedMs(advert) / 4)
    for (const { address, isOnLink } of advert.rows) {
      const state = this.#addresses.get(address)
      // A front that is new on the link first gets the time to probe it.
      const silenceMs = state?.linkSilenceMs.get(from) ?? -PROBES_MISSED * this.#probeMs
      if (isOnLink && state?.isOnLink) state.linkSilenceMs.set(from, silenceMs + gapMs)
      else state?.linkSilenceMs.delete(from)
    }
  }

  /** The claims of that front no longer count, for this front and for all that hear it. */
  forceOut(id: string): void {
    this.#forcedHere.add(id)
  }

  /** That front runs in a new process, which also ends an ordinary drain. */
  restarted(id: string): void {
    this.#forcedHere.delete(id)
  }

  /** An advert of that front has arrived on the link of the address. */
  heardOnLink(from: string, address: string): void {
    const state = this.#addresses.get(address)
    if (state === undefined) return
    state.linkCarries = 'adverts'
    state.linkSilenceMs.set(from, 0)
  }

  /** An attempt to take the address has ended. Without a claim, a new term makes the holder take it back. */
  takeEnded(address: string): void {
    const state = this.#addresses.get(address)
    if (state !== undefined && state.claim === undefined) state.term++
  }

  /** Another machine has answered for the address. `isLower`: its hardware address is lower than ours. */
  answered(address: string, mac: string, isLower: boolean, nowMs: number): void {
    const state = this.#addresses.get(address)
    if (state === undefined) return
    if (state.linkCarries === 'nothing') state.linkCarries = 'traffic'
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
    const heard = [...this.#peers.values()].flatMap(({ advert }) => advert.forcedOut ?? [])
    this.forcedOut = [...this.#forcedHere, ...heard]
    const starved = [...this.#peers.values()].flatMap(({ advert }) => advert.starved ?? [])
    this.#starvedForAny = [...this.starved, ...starved]
    const states = [...this.#addresses.values()]
    for (const state of states) {
      const rows = this.#rows(state)
      if (rows.size === 0) state.aloneMs = nowMs
      for (const { term } of rows.values()) state.term = Math.max(state.term, term)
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
        // Whoever hears this on the link knows that this front can send there, but not receive.
        fitness: this.#isAloneOnLink(state) ? CUT_OFF : this.#toldFitness(state),
        term,
        claim: claim && { term: claim.term, isHandedOver: claim.isHandedOver, hasClients },
        seesHolder: this.#validClaims(state).length > 0,
        hasYielded: state.hasYielded,
        isOnLink: state.isOnLink,
      }
    })
    return {
      rows,
      pauseMs: this.#times.deadMs,
      ...(this.#forcedHere.size > 0 && { forcedOut: [...this.#forcedHere] }),
      ...(this.starved.length > 0 && { starved: this.starved }),
      ...(this.isDraining && { isDraining: true }),
    }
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
      const fronts = this.#fronts(state).map(({ id, fitness, fitSinceMs }) => ({
        id,
        fitness,
        isSteady: nowMs - fitSinceMs >= steadyMs && !this.#mayHaveDeadPort(state, id),
      }))
      const apart = this.peers.filter((id) => this.#isApart(state, id))
      return { address, holder, sinceMs, term, stranger: state.stranger?.mac, apart, fronts }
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
    // After a dead switch port, it takes a round of adverts to learn who has the address now. An announcement before that
    // would draw the clients of that front here, where the kernel resets them.
    const isJustBack = nowMs - state.aloneMs < 2 * this.#times.advertMs
    if (rivals.length > 0) {
      claim.rivalSinceMs ??= nowMs
      // The front that has handed it over announces nothing any more.
      claim.isDisputed ||= rivals.some(([, { term }]) => !claim.isHandedOver || term >= claim.term)
      // A rival that does not hear this front may stay for long, and draws the clients with each announcement.
      const isDrawn = state.stranger !== undefined && claim.expiresMs === NEVER
      if (isDrawn && nowMs - claim.announcedMs < PROBE_MS_MIN) return
      const own = { ...claim, hasClients: state.hasClients }
      if (isDrawn && isJustBack && rivals.some(([, rival]) => beats(rival, own))) return
      if (isDrawn && claim.isDisputed) this.#announce(state, claim)
      state.stranger = undefined
      return
    }
    const probeMs = Math.max(HOLDER_PROBE_MS_MIN, this.#probeMs)
    const hasStrangerGone = nowMs - (state.stranger?.lastMs ?? NEVER) > PROBES_MISSED * probeMs
    const hasRivalGone = claim.isDisputed || (state.term > claim.announcedTerm && !isJustBack)
    claim.isDisputed = false
    claim.rivalSinceMs = undefined
    if (hasStrangerGone) state.stranger = undefined
    if (hasStrangerGone || hasRivalGone) this.#announce(state, claim)
    this.#probe(state, probeMs, nowMs)
  }

  #whyGiveUp(state: Address, claim: OwnClaim, nowMs: number): string | undefined {
    const { deadMs, lifetimeMs } = this.#times
    if (state.fitness === UNABLE) return 'this front is unable to hold the virtual IP'
    if (this.forcedOut.includes(this.#self)) return 'an operator has drained this front by force'
    if (this.#ousted(state).includes(this.#self)) return 'this front gets too little CPU time'
    const own = { ...claim, hasClients: state.hasClients }
    const isStubborn = nowMs - (claim.rivalSinceMs ?? nowMs) > 2 * deadMs
    for (const [id, rival] of this.#validClaims(state)) {
      if (this.#isOverruled(state, this.#self))
        return `${id} holds the virtual IP, and is not cut off from the network`
      // A rival that hears no holder may receive nothing at all, unless clients have reached it.
      const isHearing = this.#rows(state).get(id)!.seesHolder || rival.isHandedOver
      if (isHearing && (beats(rival, own) ?? id < this.#self)) return `${id} holds the virtual IP`
      if (isStubborn && rival.hasClients && rival.term >= claim.term)
        return `${id} also holds the virtual IP, and receives no packets from this front`
    }
    if (nowMs >= claim.expiresMs)
      return 'the virtual IP was handed over, and its new holder is silent'
    const { stranger } = state
    if (stranger === undefined) return undefined
    // Of two fronts, one gives up first. A machine that is no front never does.
    const patienceMs = (lifetimeMs + EXPIRY_SLACK_MS) * (stranger.isLower ? 1 : 2)
    if (stranger.lastMs - stranger.sinceMs <= patienceMs) return undefined
    state.hasYielded = true
    return `the machine ${stranger.mac} has it, too: two machines claim this virtual IP`
  }

  #watch(state: Address, nowMs: number): void {
    const rows = [...this.#rows(state).values()]
    const isClaimed = this.#validClaims(state).length > 0
    const hasStrangerGone = nowMs - (state.stranger?.lastMs ?? NEVER) > this.#quietMs
    if (isClaimed || hasStrangerGone) {
      state.stranger = undefined
      state.hasYielded = false
    }
    if (isClaimed) state.wasHeld = true
    else if (state.hasYielded || rows.some(({ hasYielded }) => hasYielded)) state.wasHeld = false
    if (isClaimed || rows.some(({ seesHolder }) => seesHolder)) {
      state.orphanSinceMs = undefined
      if (state.hasLink && state.linkCarries === 'nothing') this.#probe(state, this.#probeMs, nowMs)
      return
    }
    state.orphanSinceMs ??= nowMs
    // What answers for an overruled holder is no stranger.
    if (this.#claims(state).length > 0) state.wasHeld = true
    else if (nowMs - state.orphanSinceMs > this.#quietMs) state.wasHeld = false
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

  /** A front that has just become able listens first, and so does one that knows no last holder or is cut off. */
  #freeSinceMs({ ableSinceMs, orphanSinceMs, wasHeld, stranger, fitness }: Address): number {
    const listenedMs = ableSinceMs + this.#quietMs
    if (wasHeld && fitness !== CUT_OFF) return Math.max(listenedMs, orphanSinceMs!)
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
      announcedTerm: Math.max(state.term, term),
      announcedMs: -NEVER,
    }
    state.term = Math.max(state.term, term)
    state.orphanSinceMs = state.stranger = undefined
    state.wasHeld = true
    state.hasYielded = false
  }

  #announce({ address, term }: Address, claim: OwnClaim): void {
    claim.announcedTerm = term
    claim.announcedMs = this.#steppedMs
    this.#effects.push({ type: 'announce', address })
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
    const [best] = this.#validClaims(state).sort(([, a], [, b]) => (beats(a, b) ? -1 : 1))
    const holder = state.claim ? this.#self : best?.[0]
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
    return nowMs - heardMs < this.#allowedMs(advert)
  }

  #allowedMs({ pauseMs }: Advert): number {
    return pauseMs ?? this.#times.deadMs
  }

  #isApart({ linkSilenceMs }: Address, id: string): boolean {
    return (linkSilenceMs.get(id) ?? 0) >= this.#allowedMs(this.#peers.get(id)!.advert)
  }

  /** Nothing shows that clients can reach that front, so a fit holder keeps the address. */
  #mayHaveDeadPort(state: Address, id: string): boolean {
    const isUnheard = state.hasLink && state.linkCarries !== 'adverts'
    return isUnheard && state.fitness === FIT && this.#rows(state).get(id)?.isOnLink === true
  }

  #isAloneOnLink(state: Address): boolean {
    const isAble = this.#toldFitness(state) !== UNABLE
    return isAble && this.#peers.size > 0 && this.peers.every((id) => this.#isApart(state, id))
  }

  /** Whether that front is forced out, or cut off while another one is not. No move may reach it, so its claim does not count. */
  #isOverruled(state: Address, id: string): boolean {
    if (this.#ousted(state).includes(id)) return true
    const fronts = this.#fronts(state)
    const lasts = ({ fitSinceMs }: Standing, ms: number) => this.#steppedMs - fitSinceMs >= ms
    return (
      fronts.some(
        (each) => each.id === id && each.fitness === CUT_OFF && lasts(each, CUT_OFF_MS),
      ) && fronts.some((each) => each.fitness > CUT_OFF && lasts(each, STEADY_MS_MIN))
    )
  }

  /** The fronts that may not hold the address. A starved one is better than none, so it may unless another one is fit. */
  #ousted(state: Address): readonly string[] {
    if (this.#starvedForAny.length === 0) return this.forcedOut
    const all = [...this.forcedOut, ...this.#starvedForAny]
    const fit = [...this.#rows(state)].flatMap(([id, { fitness }]) => (fitness === FIT ? [id] : []))
    if (this.#toldFitness(state) === FIT) fit.push(this.#self)
    return fit.some((id) => !all.includes(id)) ? all : this.forcedOut
  }

  #toldFitness({ fitness }: Address): Fitness {
    return this.isDraining ? UNABLE : fitness
  }

  /** What the fronts that are heard in its network say of the address. */
  #rows(state: Address): Map<string, AdvertRow> {
    const rows = new Map<string, AdvertRow>()
    for (const [id, peer] of this.#peers) {
      const row = rowOf(peer, state.address)
      if (row !== undefined && !this.#isApart(state, id)) rows.set(id, row)
    }
    return rows
  }

  #claims(state: Address): [id: string, claim: Claim][] {
    return [...this.#rows(state)].flatMap(([id, { claim }]) => (claim ? [[id, claim]] : []))
  }

  #validClaims(state: Address): [id: string, claim: Claim][] {
    return this.#claims(state).filter(([id]) => !this.#isOverruled(state, id))
  }

  /** In the order of their ids. */
  #fronts(state: Address): Standing[] {
    const others = Array.from(this.#rows(state), ([id, { fitness }]) => {
      return { id, fitness, fitSinceMs: this.#peers.get(id)!.fitSinceMs.get(state.address)! }
    })
    const self = { id: this.#self, fitness: this.#toldFitness(state), fitSinceMs: state.fitSinceMs }
    const fronts = [self, ...others]
    const ousted = this.#ousted(state)
    for (const front of fronts) if (ousted.includes(front.id)) front.fitness = UNABLE
    return fronts.sort((a, b) => (a.id < b.id ? -1 : 1))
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
