/** Draws a few slots that big and small customers share. The big customers send requests that are long beside the target. */
import { between, type Draw, isAccepted, isInTime, logNormal, type Scores, share } from './draw.ts'
import type { Flow, Outcome } from './run.ts'
import { anyone, oneOf } from './sites.ts'

const [EVENT_MS, END_MS] = [15_000, 60_000]

/** One to three big customers bring 60 to 95 % of the `load`. A page of a small customer makes up to four requests at once. */
function drawCustomers(d: Draw, load: number): { big: Flow; small: Flow } {
  d.use(d.oneOf(2, 2, 3, 4, 8, 16), d.oneOf(200, 300, 450, 600, 800, 2_000))
  const [bigShare, width, bigCount] = [d.within(0.6, 0.95), d.oneOf(1, 2, 4), d.oneOf(1, 1, 2, 3)]
  const client: Flow['client'] = (random) => `big ${oneOf(bigCount)(random)}`
  const pageMs = d.oneOf(50, Math.min(d.meanMs, 300))
  const pages = {
    width,
    client: d.oneOf(oneOf(10), oneOf(40), anyone),
    workMs: logNormal(pageMs, d.sigma),
    path: () => '/page',
  }
  const pageLoad = (load * (1 - bigShare) * d.meanMs) / pageMs
  return {
    big: d.flow(load * bigShare, 0, END_MS, { client }),
    small: d.flow(pageLoad / width, 0, END_MS, pages),
  }
}

/** The servers are used to between these shares, and the big customers send up to two bursts of up to two seconds of their work. */
export function customersWithRoom(d: Draw, leastLoad: number, mostLoad: number): Scores {
  const { big, small } = drawCustomers(d, d.within(leastLoad, mostLoad))
  const bursts = Array.from({ length: d.oneOf(0, 1, 1, 2) }, (_, i) => {
    const count = Math.ceil(d.capacity * d.within(0.5, 2))
    return { ...big, fromMs: EVENT_MS * (1 + i), perSecond: 0, count }
  })
  const all = d.run([big, small, ...bursts])
  const own = all.filter(({ flow }) => flow !== small)
  return { accepted: share(own, isAccepted), 'small customers': inTimeOf(small, all) }
}

/** The big customers send more than the servers can finish for 20 s. Then there is room again. */
export function customersInSurge(d: Draw): Scores {
  const { big, small } = drawCustomers(d, d.within(0.5, 0.8))
  const toMs = EVENT_MS + 20_000
  const all = d.run([big, small, { ...big, ...d.flow(d.overload - 0.5, EVENT_MS, toMs) }])
  const during = between(all, EVENT_MS + 2_000, toMs)
  const served = during.filter(({ end, flow }) => end === 'answered' && flow !== small).length
  return {
    'small customers': inTimeOf(small, during),
    'big customers, of capacity': served / (18 * d.capacity),
    'accepted afterwards': share(between(all, toMs + 5_000, END_MS), isAccepted),
  }
}

/** 1 if the flow has had no request. */
function inTimeOf(flow: Flow, all: readonly Outcome[]): number {
  const own = all.filter((one) => one.flow === flow)
  return own.length === 0 ? 1 : share(own, isInTime)
}
