import t from 'tap'
import { type Random, seededRandom } from '../../src/base/world.ts'
import { Machine } from '../../src/placement/machine.ts'
import {
  type BalancedRequest,
  balancedRequest,
  FULL,
  RequestChooser,
  RouteHistory,
} from '../../src/placement/request-chooser.ts'

const LIMITS = { candidates: 64, inFlightMax: 512, slowStartMs: 10_000 }

/** Targets that answer after a time of their own, in virtual time; one request every `everyMs`. */
class Targets {
  readonly chooser: RequestChooser
  readonly sentTo: number[]
  readonly history = new RouteHistory()
  nowMs = 0
  readonly #open: Int32Array
  readonly #everyMs: number
  readonly #random: Random
  #flying: { slot: number; request: BalancedRequest; endMs: number; failed: boolean }[] = []

  constructor(count: number, everyMs: number, limits = LIMITS) {
    this.#random = seededRandom(5)
    this.chooser = new RequestChooser({ random: this.#random }, { capacity: count }, limits)
    this.sentTo = Array.from({ length: count }, () => 0)
    this.#open = Int32Array.from({ length: count }, (_, i) => i)
    this.#everyMs = everyMs
  }

  pick(avoid?: ReadonlySet<number>): number {
    return this.chooser.choose(
      this.#open,
      this.#open.length,
      { ...balancedRequest(this.history), tried: avoid },
      this.nowMs,
    )
  }

  send(slot: number): BalancedRequest {
    const request = balancedRequest(this.history)
    this.chooser.sent(slot, request, this.nowMs)
    return request
  }

  cost(slot: number, afterMs = 0): number {
    return this.chooser.cost(slot, balancedRequest(this.history), this.nowMs + afterMs)
  }

  /** `msOf` a slot: how long it takes; negative: it fails after so long. Counts anew. */
  run(forMs: number, msOf: (slot: number) => number): void {
    this.sentTo.fill(0)
    for (const untilMs = this.nowMs + forMs; this.nowMs < untilMs;) {
      const slot = this.pick()
      this.sentTo[slot]! += 1
      const ms = msOf(slot)
      const request = this.send(slot)
      const took = Math.abs(ms) * (0.5 + this.#random.next())
      this.#flying.push({ slot, request, endMs: this.nowMs + took, failed: ms < 0 })
      this.nowMs += this.#everyMs
      this.#land()
    }
  }

  #land(): void {
    const landed = this.#flying.filter(({ endMs }) => endMs <= this.nowMs)
    this.#flying = this.#flying.filter(({ endMs }) => endMs > this.nowMs)
    for (const { slot, request, failed } of landed) {
      if (failed) this.chooser.failed(slot, request, this.nowMs)
      else this.chooser.answered(slot, request, this.nowMs)
      this.chooser.done(slot)
    }
  }
}

t.test('a newcomer gets more and more', async (t) => {
  const targets = new Targets(8, 1)
  targets.run(12_000, () => 40)
  targets.chooser.renew(2)
  const shares: number[] = []
  for (let second = 0; second < 12; second++) {
    targets.run(1_000, () => 40)
    shares.push(targets.sentTo[2]! / (1_000 / 8))
  }
  t.ok(shares[0]! < 0.5, `${shares[0]} at first`)
  t.ok(shares[0]! > 0, 'but not none')
  t.ok(shares[11]! > 0.8, `${shares[11]} in the end`)
})

t.test('on a quiet route, a target that was slow has its share again within seconds', async (t) => {
  const targets = new Targets(4, 10)
  targets.run(5_000, () => 5)
  targets.run(2_000, (slot) => (slot < 2 ? 100 : 5))
  targets.run(10_000, (slot) => (slot < 2 ? 100 : 5))
  t.ok(targets.sentTo[0]! <= 10, `${targets.sentTo[0]} of 1000 while it is slow`)
  targets.run(8_000, (slot) => (slot === 1 ? 100 : 5))
  targets.run(3_000, (slot) => (slot === 1 ? 100 : 5))
  t.ok(targets.sentTo[0]! >= 80, `${targets.sentTo[0]} of 300`)
  t.ok(targets.sentTo[1]! <= 3, `${targets.sentTo[1]} for the one that is still slow`)
})

t.test('on a quiet route, a broken target fails few requests', async (t) => {
  const targets = new Targets(2, 1_000)
  targets.run(600_000, (slot) => (slot === 0 ? -1 : 20))
  t.ok(targets.sentTo[0]! < 30, `${targets.sentTo[0]} of 600`)
})

t.test('after a failure of all targets, all have their share at once', async (t) => {
  const targets = new Targets(4, 2)
  targets.run(3_000, () => 20)
  targets.run(3_000, () => -1)
  targets.run(500, () => 20)
  for (const sent of targets.sentTo) t.ok(sent > 45, `${sent} of 250`)
})

t.test('silence makes a target dearer, but one long request does not', async (t) => {
  const targets = new Targets(2, 50)
  targets.run(3_000, () => 20)
  for (const slot of [0, 0, 1, 1]) targets.send(slot)
  targets.nowMs += 1_000
  t.equal(targets.cost(0), targets.cost(1))
  targets.chooser.answered(1, targets.send(1), targets.nowMs + 50)
  targets.chooser.done(1)
  t.ok(targets.cost(0) > 2 * targets.cost(1))
  t.ok(targets.cost(0, 60_000) < 10 * targets.cost(1), 'under load, it is tried again')
})

/** Two targets, of which the first has failed until it was ejected. */
function withEjected(limits = LIMITS): Targets {
  const targets = new Targets(2, 10, limits)
  targets.run(1_000, () => 5)
  targets.chooser.setHealth(0, 'ailing')
  for (let i = 0; i < 5; i++) {
    targets.chooser.failed(0, targets.send(0), targets.nowMs)
    targets.chooser.done(0)
  }
  return targets
}

t.test('a request waits for a full target instead of going to a failing one', async (t) => {
  const targets = withEjected({ ...LIMITS, inFlightMax: 1 })
  targets.send(1)
  t.equal(targets.pick(), FULL)
})

t.test('a failing target gets no upgrade, however many tunnels the other has', async (t) => {
  const { chooser, history, nowMs } = withEjected()
  chooser.tunnels[1] = 50_000
  const upgrade = { ...balancedRequest(history), tunnel: true }
  t.equal(chooser.choose(Int32Array.of(0, 1), 2, upgrade, nowMs), 1)
})

t.test('an ejected target has one trial at a time', async (t) => {
  const targets = withEjected()
  targets.run(10_000, (slot) => (slot === 0 ? -1e6 : 500))
  t.equal(targets.sentTo[0], 1)
})

t.test('a target that is back does not pay for earlier failures', async (t) => {
  const targets = withEjected()
  targets.chooser.setHealth(0, 'healthy')
  targets.chooser.renew(0)
  targets.send(1)
  targets.chooser.setLimits({ candidates: 64, inFlightMax: 512 })
  t.equal(targets.pick(), 0)
})

t.test('prefers healthy targets, and waits for a full one', async (t) => {
  const targets = new Targets(3, 1, { ...LIMITS, inFlightMax: 1 })
  const { chooser } = targets
  for (const slot of [0, 1]) chooser.setHealth(slot, 'unhealthy')
  for (let i = 0; i < 20; i++) t.equal(targets.pick(), 2)
  t.ok(targets.pick(new Set([2])) < 2)
  targets.send(2)
  t.equal(targets.pick(), FULL)
})

t.test('balances over a thousand targets', async (t) => {
  const targets = new Targets(1_000, 0.02)
  targets.run(1_000, () => 20)
  targets.run(1_000, () => 20)
  const least = Math.min(...targets.sentTo)
  const most = Math.max(...targets.sentTo)
  t.ok(least > 25 && most < 100, `from ${least} to ${most}, 50 in the mean`)
})

t.test('a target that is far faster than most gets little more than its share', async (t) => {
  for (const [count, everyMs] of [
    [3, 50],
    [4, 20],
    [4, 200],
    [8, 20],
  ] as const) {
    const targets = new Targets(count, everyMs)
    const { chooser } = targets
    let fast = 0
    for (let i = 0; i < 700; i++, targets.nowMs += everyMs) {
      const slot = targets.pick()
      const isFast = slot === 0 && i >= 100
      fast += Number(isFast)
      chooser.answered(slot, targets.send(slot), targets.nowMs + (isFast ? 1 : 17 + (i % 3)))
      chooser.done(slot)
    }
    t.ok(fast < (1.4 * 600) / count, `${fast} of 600 at one of ${count}`)
  }
})

/** Two machines with so many copies each. Returns the shares of the requests in a minute of trouble. */
function sharesOfCopies(copies: number, everyMs: number, msOf: (slot: number) => number): number[] {
  const targets = new Targets(2 * copies, everyMs)
  for (const first of [0, copies]) {
    const machine = new Machine()
    machine.slots = Array.from({ length: copies }, (_, i) => first + i)
    for (const slot of machine.slots) targets.chooser.setMachine(slot, machine)
  }
  targets.run(5_000, () => 20)
  targets.run(60_000, msOf)
  return targets.sentTo.map((count) => (count * everyMs) / 60_000)
}
const total = (shares: number[]): number => shares.reduce((sum, share) => sum + share, 0)

t.test('a bad machine gets hardly more requests with many copies than with one', async (t) => {
  const random = seededRandom(1)
  const troubles = {
    fails: () => -2,
    'fails now and then': () => (random.next() < 0.3 ? -2 : 20),
    'is slow': () => 400,
  }
  for (const [trouble, msOf] of Object.entries(troubles)) {
    const [one, ...many] = [1, 8, 32].map((copies) =>
      total(sharesOfCopies(copies, 50, (slot) => (slot < copies ? msOf() : 20)).slice(0, copies)),
    )
    t.ok(Math.max(...many) < 1.5 * one! + 0.02, `it ${trouble}: ${many.join(', ')} against ${one}`)
  }
})

t.test('single bad copies leave the other copies of their machine at work', async (t) => {
  for (const ms of [-2, 2_000]) {
    const shares = sharesOfCopies(8, 4, (slot) => (slot < 2 ? ms : 20))
    const [bad, siblings] = [total(shares.slice(0, 2)), total(shares.slice(2, 8))]
    t.ok(bad < 0.01 && siblings > 0.3, `${ms} ms: ${bad} and ${siblings}`)
  }
})
