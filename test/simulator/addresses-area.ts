/**
 * Fronts that share addresses on one switch, or with a second one for their own traffic, with the real core. Processes are killed and paused, cables pulled, adverts
 * lost and blocked, and a stranger takes an address. After each fault and its time, each address has one holder, and the
 * clients point to it.
 */
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { randomInt, sample, seededRandom } from '../../src/base/world.ts'
import {
  type Advert,
  CUT_OFF,
  type Effect,
  FIT,
  Holding,
  IMPAIRED,
  UNABLE,
} from '../../src/front/addresses/holding.ts'
import { betterPlace, movesAway, type PlannedMove } from '../../src/front/addresses/sharing.ts'
import { type AddressTimes, TIMES } from '../../src/front/addresses/times.ts'
import type { SeedResult, SimArea } from './area.ts'
import { Passages } from './passages.ts'
import { Trace } from './trace.ts'

/** Long enough for a conflict that only probes can find, and for the addresses to be shared out again. */
const SETTLE_MS = 45_000
const ANNOUNCE_AFTER_MS = [0, 200, 1_000, 2_000, 4_000]
/** A front takes this long to find that it reaches no backend. */
const CUT_OFF_AFTER_MS = 3_000

class Machine {
  readonly id: string
  core: Holding | undefined
  isPaused = false
  isPlugged = true
  /** It reaches nothing, though its cable is in. */
  isIsolated = false
  isImpaired = false
  /** It lacks the privileges. */
  isForbidden = false
  /** In the network of the addresses, it receives nothing, or nothing that it sends arrives. */
  isDeaf = false
  isMute = false
  /** Its port in the network of the addresses leads only to the router, as in a private VLAN. */
  isPrivate = false
  /** With two networks: it has lost the one of the fronts and their backends. */
  hasLostInner = false
  /** Since when it reaches no backend. */
  cutOffSinceMs: number | undefined
  /** The addresses on its interface, and when they expire. */
  readonly expiryMs = new Map<string, number>()

  constructor(id: string) {
    this.id = id
  }

  get isOnline(): boolean {
    return this.isPlugged && !this.isIsolated
  }

  get serves(): boolean {
    const isConnected = this.isOnline && !this.isDeaf && !this.isMute && !this.hasLostInner
    return isConnected && this.core !== undefined && !this.isPaused
  }
}

class AddressesRun {
  readonly #clock = new VirtualClock()
  readonly #trace = new Trace(60)
  readonly #random
  readonly #times: AddressTimes
  readonly #fronts: Machine[]
  readonly #stranger = new Machine('f0')
  readonly #addresses: string[]
  /** The machine that the clients send to. */
  readonly #pointedTo = new Map<string, Machine>()
  /** `from to`: adverts do not pass. */
  readonly #blocked = new Set<string>()
  /** `front address` */
  readonly #hadClients = new Set<string>()
  readonly #passages = new Passages((from, to) =>
    this.#isLinked(this.#front(from), this.#front(to)),
  )
  readonly #violations: string[] = []
  readonly #stats = { faults: 0, takes: 0, moves: 0 }
  readonly #hasTwoNetworks: boolean
  #loss = 0
  #dropsFrames = false

  constructor(seed: number) {
    const random = seededRandom(seed)
    this.#random = random
    this.#times = TIMES[seed % 2 === 0 ? 'local' : 'lan']
    this.#fronts = Array.from(
      { length: 2 + randomInt(random, 3) },
      (_, i) => new Machine(`f${i + 1}`),
    )
    this.#addresses = Array.from({ length: 1 + randomInt(random, 5) }, (_, i) => `10.0.0.${i}`)
    this.#hasTwoNetworks = random.next() < 0.5
  }

  run(faults: number): SeedResult {
    for (const front of this.#fronts) {
      this.#startSoon(front)
      this.#tick(front)
    }
    this.#settle('the start')
    for (let i = 0; i < faults && this.#violations.length === 0; i++) {
      const [[name, fault]] = sample(this.#random, Object.entries(this.#faults), 1) as [
        [string, Fault],
      ]
      const [front, other] = sample(this.#random, this.#fronts, 2) as [Machine, Machine]
      this.#note(`${name} ${front.id} ${other.id}`)
      this.#stats.faults++
      fault(front, other)
      this.#settle(`the end of "${name}" at ${front.id}`)
    }
    if (this.#hasTwoNetworks && this.#violations.length === 0) this.#restartOnBadSwitch()
    if (this.#hasTwoNetworks && this.#violations.length === 0) this.#restartInPrivateVlan()
    const { kept: trace } = this.#trace
    return {
      violations: this.#violations,
      stats: this.#stats,
      traceHash: this.#trace.hash(),
      trace,
    }
  }

  /** Each runs, checks what must hold meanwhile, and ends. */
  readonly #faults: Record<string, Fault> = {
    kill: (front) => {
      front.core = undefined
      this.#takeover(front)
      this.#start(front)
    },
    'kill and start at once': (front) => {
      front.core = undefined
      this.#wait(randomInt(this.#random, 2 * this.#times.deadMs))
      this.#start(front)
    },
    pause: (front) => this.#away(front, { isPaused: true }),
    unplug: (front) => this.#away(front, { isPlugged: false }),
    isolate: (front) => this.#away(front, { isIsolated: true }),
    'lose the inner network': (front) => {
      if (this.#hasTwoNetworks) this.#cripple(front, { hasLostInner: true })
    },
    'lose the inner switch': () => {
      if (!this.#hasTwoNetworks) return
      this.#undisturbed('the loss of the inner switch', () => {
        for (const each of this.#fronts) each.hasLostInner = true
        this.#wait(randomInt(this.#random, 20_000))
        for (const each of this.#fronts) each.hasLostInner = false
        this.#wait(2_000)
      })
    },
    'send nothing': (front) => this.#cripple(front, { isMute: true }),
    'receive nothing': (front) => this.#cripple(front, { isDeaf: true }),
    'lose the privileges': (front) => this.#cripple(front, { isForbidden: true }),
    'pause of all': () => {
      this.#undisturbed('a pause of all fronts', () => {
        for (const each of this.#fronts) each.isPaused = true
        this.#wait(randomInt(this.#random, 5 * this.#times.deadMs))
        for (const each of this.#fronts) each.isPaused = false
        this.#wait(2 * this.#times.deadMs)
      })
    },
    'block one way': (front, other) => this.#block([`${front.id} ${other.id}`]),
    'block both ways': (front, other) =>
      this.#block([`${front.id} ${other.id}`, `${other.id} ${front.id}`]),
    'lose adverts': () => {
      this.#loss = 0.6
      this.#wait(20 * this.#times.deadMs)
      this.#loss = 0
    },
    impair: (front) => {
      front.isImpaired = true
      this.#wait(2 * SETTLE_MS)
      if (this.#heldBy(front).length > 0)
        this.#violate(`${front.id} is impaired, and keeps an address`)
      front.isImpaired = false
    },
    drain: (front) => {
      front.core!.isDraining = true
      const views = front.core!.view(this.#nowMs)
      const moves = movesAway(views, front.id).filter((move) => this.#move(front, move))
      this.#wait(1_000)
      for (const { address, to } of moves) {
        if (this.#front(to).core!.holds(address) && !this.#passages.serves(front.id, address, to))
          this.#violate(`${front.id} has lost its old connections at ${address}`)
      }
      this.#checkServed('a drain')
      if (this.#heldBy(front).length > 0)
        this.#violate(`${front.id} is drained, and keeps an address`)
      front.core!.isDraining = false
    },
    'forced drain': (front, other) => {
      // The sick front may not hear that it is drained.
      if (this.#random.next() < 0.5) this.#blocked.add(`${other.id} ${front.id}`)
      other.core!.forceOut(front.id)
      this.#wait(2 * this.#times.advertMs)
      this.#checkServed('a forced drain')
      if ([...this.#pointedTo.values()].includes(front))
        this.#violate(`${front.id} is drained by force, and keeps its clients`)
      this.#wait(randomInt(this.#random, SETTLE_MS))
      this.#blocked.clear()
      this.#wait(SETTLE_MS)
      this.#checkServed('a forced drain')
      if (!front.core!.isDraining || this.#heldBy(front).length > 0)
        this.#violate(`${front.id} does not stay drained`)
      front.core!.isDraining = false
    },
    stranger: () => {
      const [address] = sample(this.#random, this.#addresses, 1) as [string]
      this.#stranger.expiryMs.set(address, Number.POSITIVE_INFINITY)
      this.#wait(SETTLE_MS)
      if (this.#machinesWith(address).length > 1)
        this.#violate(`${address} stays beside a stranger`)
      this.#stranger.expiryMs.delete(address)
    },
  }

  /** All fronts start anew, on a switch that has a dead port, or passes only IP and ARP. */
  #restartOnBadSwitch(): void {
    const [front] = sample(this.#random, this.#fronts, 1) as [Machine]
    this.#dropsFrames = this.#random.next() < 0.5
    this.#note(this.#dropsFrames ? 'start without frames' : `start with a dead port at ${front.id}`)
    this.#restartAll()
    if (!this.#dropsFrames) this.#cripple(front, { isIsolated: true })
    this.#settle('a start on a bad switch')
    this.#faults['drain']!(front, front)
    this.#undisturbed(`the restart of ${front.id}`, () => {
      this.#start(front)
      front.isImpaired = true
      this.#wait(10_000)
    })
  }

  #restartInPrivateVlan(): void {
    const [front] = sample(this.#random, this.#fronts, 1) as [Machine]
    this.#note('start in a private VLAN')
    for (const each of this.#fronts) change(each, { isPrivate: true, isImpaired: false })
    this.#restartAll()
    this.#wait(SETTLE_MS)
    this.#faults['drain']!(front, front)
    this.#start(front)
    this.#wait(SETTLE_MS)
    this.#checkServed('a start in a private VLAN')
    this.#checkAlone('a start in a private VLAN')
  }

  #restartAll(): void {
    for (const each of this.#fronts) each.core = undefined
    this.#wait(this.#times.lifetimeMs)
    for (const each of this.#fronts) this.#startSoon(each)
  }

  /** The front lives on, but cannot serve. Its addresses go to others. */
  #cripple(front: Machine, how: Partial<Machine>): void {
    const what = `${Object.keys(how)} at ${front.id}`
    const before = change(front, how)
    this.#wait(SETTLE_MS)
    this.#checkServed(what)
    change(front, before)
  }

  #away(front: Machine, how: Partial<Machine>): void {
    const before = change(front, how)
    this.#takeover(front)
    this.#undisturbed(`the return of ${front.id}`, () => {
      Object.assign(front, before)
      // Later, it gets its share by planned moves.
      for (let ms = 0; ms < 2_000; ms++) {
        this.#wait(1)
        // Its kernel would reset them, even if the holder drew them back at once.
        if (!how.isIsolated || ![...this.#pointedTo.values()].includes(front)) continue
        this.#violate(`${front.id} has drawn clients when its port returned`)
        break
      }
    })
  }

  #takeover(front: Machine): void {
    const { deadMs, advertMs } = this.#times
    this.#wait(deadMs + advertMs + 200)
    this.#checkServed(`the loss of ${front.id}`)
    this.#wait(5_000 + randomInt(this.#random, 10_000))
  }

  #block(ways: readonly string[]): void {
    for (const way of ways) this.#blocked.add(way)
    this.#wait(2 * SETTLE_MS)
    this.#checkServed(`blocking ${ways.join(' and ')}`)
    this.#checkAlone(`blocking ${ways.join(' and ')}`)
    this.#blocked.clear()
  }

  #undisturbed(what: string, run: () => void): void {
    const before = new Map(this.#pointedTo)
    run()
    const moved = this.#addresses.filter((address) => !before.get(address)!.core!.holds(address))
    if (moved.length > 0) this.#violate(`${what} has taken ${moved} from its clients`)
  }

  #settle(after: string): void {
    this.#wait(SETTLE_MS)
    this.#checkServed(after)
    this.#checkAlone(after)
    const counts = this.#fronts.map((front) => this.#heldBy(front).length)
    if (Math.max(...counts) - Math.min(...counts) > 1)
      this.#violate(`shares of ${counts} after ${after}`)
  }

  #checkServed(after: string): void {
    for (const address of this.#addresses) {
      const front = this.#pointedTo.get(address)
      if (front?.serves && this.#heldBy(front).includes(address)) continue
      this.#violate(`the clients of ${address} are not served after ${after}`)
    }
  }

  #checkAlone(after: string): void {
    for (const address of this.#addresses) {
      if (this.#machinesWith(address).length > 1)
        this.#violate(`${address} has two holders after ${after}`)
    }
  }

  // What the driver does.

  #startSoon(front: Machine): void {
    this.#clock.after(randomInt(this.#random, 3_000), () => this.#start(front))
  }

  #start(front: Machine): void {
    this.#passages.killed(front.id)
    front.core = new Holding(front.id, this.#times, this.#nowMs)
    for (const address of this.#addresses) this.#hadClients.delete(`${front.id} ${address}`)
    front.core.setAddresses(this.#addresses, this.#nowMs)
  }

  #tick(front: Machine): void {
    const tickMs = Math.min(100, this.#times.advertMs / 2)
    this.#clock.after(tickMs + this.#random.next() * 5, () => this.#tick(front))
    const { core } = front
    if (core === undefined) this.#passages.killed(front.id)
    if (core === undefined || front.isPaused) return
    front.cutOffSinceMs = this.#passes(front, front)
      ? undefined
      : (front.cutOffSinceMs ?? this.#nowMs)
    const isCutOff = this.#nowMs - (front.cutOffSinceMs ?? this.#nowMs) > CUT_OFF_AFTER_MS
    for (const address of this.#addresses) {
      const isAble = this.#isAble(front, address)
      const fitness = isCutOff ? CUT_OFF : front.isImpaired ? IMPAIRED : FIT
      core.setFitness(address, isAble ? fitness : UNABLE, this.#nowMs)
      core.setOnLink(address, this.#hasTwoNetworks && isAble)
      if (core.holds(address)) front.expiryMs.set(address, this.#nowMs + this.#times.lifetimeMs)
    }
    core.isDraining ||= core.forcedOut.includes(front.id)
    // A front that was away still has the connections that it had.
    const hasClients = (address: string): boolean => this.#hadClients.has(`${front.id} ${address}`)
    core.setClients(this.#addresses.filter(hasClients))
    this.#step(front)
    const holderOf = (address: string): string | undefined =>
      core.view(this.#nowMs).find((each) => each.address === address)!.holder
    const wrong = this.#passages.step(front.id, { peers: core.peers, holderOf }, this.#nowMs)
    if (wrong) this.#violate(wrong)
    const move =
      this.#random.next() < 0.1 && betterPlace(core.view(this.#nowMs), front.id, () => true)
    if (move) this.#move(front, move)
  }

  #isAble(front: Machine, address: string): boolean {
    const isLeftover = !front.core!.holds(address) && this.#has(front, address)
    return front.isPlugged && !front.isForbidden && !isLeftover
  }

  #step(front: Machine): void {
    for (const effect of front.core!.step(this.#nowMs)) this.#carryOut(front, effect)
  }

  #carryOut(front: Machine, effect: Effect): void {
    if (effect.type === 'advert') {
      for (const to of this.#fronts) if (to !== front) this.#advertise(front, to, effect.advert)
      return
    }
    const { address } = effect
    if (effect.type === 'probe') {
      for (const other of this.#machinesWith(address)) {
        if (passesOutside(front, other)) this.#answer(other, front, address)
      }
      return
    }
    this.#note(`${front.id} ${effect.type} ${address} ${'why' in effect ? effect.why : ''}`)
    if (effect.type === 'take') this.#stats.takes++
    if (effect.type !== 'release') this.#take(front, address)
    else {
      front.expiryMs.delete(address)
      this.#hadClients.delete(`${front.id} ${address}`)
    }
  }

  #advertise(from: Machine, to: Machine, advert: Advert): void {
    const isKept = (): boolean => this.#random.next() >= this.#loss
    const byUdp = this.#passes(from, to) && !this.#blocked.has(`${from.id} ${to.id}`) && isKept()
    const onLink = advert.rows.filter(
      ({ address }) => this.#hasTwoNetworks && !this.#dropsFrames && this.#isAble(from, address),
    )
    const byLink = onLink.length > 0 && passesOutside(from, to) && !to.isForbidden && isKept()
    if (!byUdp && !byLink) return
    this.#send(to, (core) => {
      core.heard(from.id, advert, this.#nowMs)
      for (const { address } of byLink ? onLink : []) core.heardOnLink(from.id, address)
    })
  }

  /** Whether the network of the fronts' own traffic carries a packet. */
  #passes(from: Machine, to: Machine): boolean {
    return this.#hasTwoNetworks ? !from.hasLostInner && !to.hasLostInner : passesOutside(from, to)
  }

  #take(front: Machine, address: string): void {
    const { core } = front
    front.expiryMs.set(address, this.#nowMs + this.#times.lifetimeMs)
    for (const afterMs of ANNOUNCE_AFTER_MS) {
      this.#clock.after(afterMs, () => {
        if (front.core !== core || front.isPaused || !core!.holds(address)) return
        if (!front.isOnline || front.isMute) return
        this.#pointedTo.set(address, front)
        if (!front.isDeaf) this.#hadClients.add(`${front.id} ${address}`)
        for (const other of this.#fronts) this.#answer(front, other, address)
      })
    }
  }

  #answer(from: Machine, to: Machine, address: string): void {
    if (from === to || !passesOutside(from, to)) return
    this.#send(to, (core) => core.answered(address, from.id, from.id < to.id, this.#nowMs))
  }

  #send(to: Machine, deliver: (core: Holding) => void): void {
    this.#clock.after(this.#random.next() * 2, () => {
      if (to.core === undefined || to.isPaused) return
      deliver(to.core)
      this.#step(to)
    })
  }

  #front(id: string): Machine {
    return this.#fronts.find((each) => each.id === id)!
  }

  /** Whether TCP passes in both directions. */
  #isLinked(a: Machine, b: Machine): boolean {
    const isBlocked = [`${a.id} ${b.id}`, `${b.id} ${a.id}`].some((way) => this.#blocked.has(way))
    return !isBlocked && this.#passes(a, b) && this.#passes(b, a)
  }

  /** Returns whether the address has moved. */
  #move(front: Machine, { address, to }: PlannedMove): boolean {
    const target = this.#front(to)
    if (!this.#isLinked(front, target) || !target.core || target.isPaused) return false
    if (target.core.holds(address)) return false
    this.#passages.moved(address, front.id, to, this.#nowMs)
    const { term } = front.core!.view(this.#nowMs).find((each) => each.address === address)!
    this.#note(`${front.id} hands ${address} to ${to}`)
    this.#stats.moves++
    front.core!.handedAway(address, this.#nowMs)
    target.core.handedHere(address, term + 1, this.#nowMs)
    this.#take(target, address)
    this.#step(target)
    return true
  }

  #has(machine: Machine, address: string): boolean {
    return (machine.expiryMs.get(address) ?? 0) > this.#nowMs
  }

  #heldBy(front: Machine): string[] {
    return this.#addresses.filter(
      (address) => front.core?.holds(address) && this.#has(front, address),
    )
  }

  #machinesWith(address: string): Machine[] {
    return [...this.#fronts, this.#stranger].filter(
      (each) => each.isOnline && this.#has(each, address),
    )
  }

  get #nowMs(): number {
    return this.#clock.nowMs()
  }

  #wait(ms: number): void {
    this.#clock.runUntil(this.#nowMs + ms)
  }

  #note(text: string): void {
    this.#trace.add(`${this.#nowMs.toFixed(0)} ${text}`)
  }

  #violate(text: string): void {
    if (this.#violations.length === 0) this.#trace.keep()
    this.#violations.push(`${text}, at ${this.#nowMs.toFixed(0)} ms`)
  }
}

function passesOutside(from: Machine, to: Machine): boolean {
  return from.isOnline && to.isOnline && !from.isMute && !to.isDeaf && !from.isPrivate
}

/** Returns the values from before. */
function change(machine: Machine, how: Partial<Machine>): Partial<Machine> {
  const before = Object.keys(how).map((key) => [key, machine[key as keyof Machine]])
  Object.assign(machine, how)
  return Object.fromEntries(before)
}

type Fault = (front: Machine, other: Machine) => void

export const addressesArea = {
  name: 'addresses',
  about:
    'fronts share virtual addresses, while they are killed, paused, cut off, and deaf to each other',
  runSeed: (seed: number, { quick }: { quick: boolean }): SeedResult =>
    new AddressesRun(seed).run(quick ? 2 : 4),
} satisfies SimArea
