/** A front with a copy on its own machine, and one on each of two others. */
import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { Machine } from '../../src/placement/machine.ts'
import {
  type BalancedRequest,
  balancedRequest,
  RequestChooser,
  RouteHistory,
} from '../../src/placement/request-chooser.ts'

const SLOTS = Int32Array.of(0, 1, 2)
const REQUESTS = 3_000
const HOP_MS = 0.2
const PRICE_MS = 0.5

interface Situation {
  /** The mean time between two requests. */
  readonly everyMs: number
  /** The mean time of a request at the own copy, and at the others. Each copy serves one at a time. */
  readonly ownMs: number
  readonly otherMs?: number
  /** A request also waits so long for something else, while its copy serves others. */
  readonly waitMs?: number
  readonly ownFails?: boolean
  readonly isSticky?: boolean
}

function chooserAt(home: number, hasPrice = true): RequestChooser {
  const limits = { candidates: 64, inFlightMax: 512 }
  const chooser = new RequestChooser({ random: seededRandom(1) }, { capacity: 3 }, limits)
  const machines = Array.from(SLOTS, (slot) => Object.assign(new Machine(), { slots: [slot] }))
  for (const [slot, machine] of machines.entries()) {
    if (hasPrice && slot !== home) machine.home = machines[home]
    chooser.setMachine(slot, machine)
  }
  return chooser
}

/** Returns the own machine's share of the requests, and their mean latency. */
function run(situation: Situation, hasPrice = true): { share: number; meanMs: number } {
  const { everyMs, ownMs, otherMs = ownMs, ownFails = false, isSticky = false } = situation
  const { waitMs = 0 } = situation
  const chooser = chooserAt(0, hasPrice)
  const history = Object.assign(new RouteHistory(), { isSticky })
  const random = seededRandom(2)
  const freeMs = [0, 0, 0]
  const flying: { slot: number; request: BalancedRequest; endMs: number }[] = []
  let [nowMs, own, totalMs] = [0, 0, 0]
  for (let i = 0; i < REQUESTS; i++) {
    nowMs -= everyMs * Math.log(1 - random.next())
    flying.sort((a, b) => a.endMs - b.endMs)
    while (flying[0] && flying[0].endMs <= nowMs) {
      const { slot, request, endMs } = flying.shift()!
      if (ownFails && slot === 0) chooser.failed(slot, request, endMs)
      else chooser.answered(slot, request, endMs)
      chooser.done(slot)
    }
    const request = balancedRequest(history)
    const slot = chooser.choose(SLOTS, SLOTS.length, request, nowMs)
    chooser.sent(slot, request, nowMs)
    const workMs = (slot === 0 ? ownMs : otherMs) * (0.5 + random.next())
    freeMs[slot] = Math.max(freeMs[slot]!, nowMs) + workMs
    const endMs = freeMs[slot] + waitMs + (slot === 0 ? 0 : HOP_MS)
    flying.push({ slot, request, endMs })
    own += Number(slot === 0)
    totalMs += endMs - nowMs
  }
  return { share: own / REQUESTS, meanMs: totalMs / REQUESTS }
}

await t.test('the own machine gets most requests while it has room', async (t) => {
  for (const ownMs of [0.1, 2, 20]) {
    const { share } = run({ everyMs: 20 * ownMs, ownMs })
    t.ok(share > 0.8 && share < 0.99, `${share} of those that take ${ownMs} ms`)
  }
})

await t.test(
  'the preference costs a request no more than the price of the hop, at any load',
  async (t) => {
    for (const ownMs of [0.1, 2, 20]) {
      for (const load of [0.1, 0.3, 0.6, 0.9]) {
        const situation = { everyMs: ownMs / 3 / load, ownMs }
        const moreMs = run(situation).meanMs - run(situation, false).meanMs
        const message = `${moreMs} ms more for requests of ${ownMs} ms at a load of ${load}`
        t.ok(moreMs < Math.max(PRICE_MS, 0.05 * ownMs), message)
      }
    }
  },
)

await t.test('an own machine that is slower or fails is not preferred', async (t) => {
  for (const everyMs of [20, 200, 2_000]) {
    for (const trouble of [{ ownMs: 14 }, { ownMs: 100 }, { ownMs: 10, ownFails: true }]) {
      const situation = { everyMs, otherMs: 10, ...trouble }
      const more = run(situation).share - run(situation, false).share
      t.ok(more < 0.03, `${more} more of the requests in ${JSON.stringify(situation)}`)
    }
  }
})

await t.test('an asynchronous program gets no long queue at home', async (t) => {
  const situation = { everyMs: 0.33, ownMs: 0.6, waitMs: 100 }
  const factor = run(situation).meanMs / run(situation, false).meanMs
  t.ok(factor < 1.1, `${factor} times the latency`)
})

await t.test('fronts whose machines are equally full keep most requests at home', async (t) => {
  const random = seededRandom(3)
  const fronts = Array.from(SLOTS, (home) => ({
    home,
    chooser: chooserAt(home),
    history: new RouteHistory(),
  }))
  const freeMs = [0, 0, 0]
  const send = (front: (typeof fronts)[number], nowMs: number) => {
    const request = balancedRequest(front.history)
    const slot = front.chooser.choose(SLOTS, SLOTS.length, request, nowMs)
    front.chooser.sent(slot, request, nowMs)
    freeMs[slot] = Math.max(freeMs[slot]!, nowMs) + 0.6 * (0.5 + random.next())
    return { front, slot, request, endMs: freeMs[slot] + (slot === front.home ? 0 : HOP_MS) }
  }
  const flying = fronts.flatMap((front) => Array.from({ length: 32 }, () => send(front, 0)))
  let own = 0
  for (let i = 0; i < REQUESTS; i++) {
    const { front, slot, request, endMs } = flying.sort((a, b) => a.endMs - b.endMs).shift()!
    front.chooser.answered(slot, request, endMs)
    front.chooser.done(slot)
    own += Number(slot === front.home)
    flying.push(send(front, endMs))
  }
  t.ok(own / REQUESTS > 0.6, `${own} of ${REQUESTS}`)
})

await t.test('sticky clients are spread', async (t) => {
  t.ok(run({ everyMs: 100, ownMs: 2, isSticky: true }).share < 0.4)
})
