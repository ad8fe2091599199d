/** The situations in which a latency target must hold, or do no harm. A seed draws their sizes. */
import type { Random } from '../../../src/base/world.ts'
import { customersInSurge, customersWithRoom } from './customers.ts'
import {
  between,
  Draw,
  END_MS,
  FROM_MS,
  isAccepted,
  isInTime,
  logNormal,
  type Scores,
  share,
  TO_MS,
} from './draw.ts'
import type { Flow, Scene } from './run.ts'
import {
  anyone,
  calmSite,
  crawler,
  named,
  numbered,
  oneOf,
  openCalls,
  overloadedSite,
  slowDependency,
  slowSite,
} from './sites.ts'

/** A large server gets 30 pages of 60 ms a second, from clients that wait 5 s. */
function pagesOf(d: Draw, more: Partial<Flow> = {}): Flow {
  d.use(1_000, 60, 0.3).patienceMs = 5_000
  return { ...d.flow(0), perSecond: 30, client: oneOf(200), path: numbered('/products'), ...more }
}

/** Pages wait for a dependency, all the time or from the flood on. The flood of imports fills another server. */
function besideSlowPages(
  d: Draw,
  slowMs: number,
  flood: Partial<Flow>,
  { paths = 1, usualImportsPerSecond = 0 } = {},
): Scores {
  const always = { dependency: { msAt: () => slowMs, sigma: 0.2 } }
  const slow = d.oneOf(always, slowDependency(slowMs, 0, 0.2))
  const path = (random: Random): string => `/${'k'.repeat(paths * random.next())}`
  const pages = pagesOf(d, { ...slow, perSecond: 10, server: 0, ...(paths > 1 && { path }) })
  d.servers.push({ slots: 4, speed: 1 })
  d.patienceMs = 10_000
  d.fronts = 1
  const imports = {
    fromMs: FROM_MS,
    server: 1,
    path: () => '/import',
    dependency: { msAt: () => 0, sigma: 0 },
    workMs: logNormal(300, 0.2),
  }
  const usual = { ...pages, ...imports, fromMs: 0, perSecond: usualImportsPerSecond }
  const own = d
    .run([pages, { ...pages, ...imports, ...flood }, usual])
    .filter(({ flow }) => flow === pages)
  return { served: share(own, ({ end }) => end === 'answered') }
}

const CASES: Readonly<Record<string, (draw: Draw) => Scores>> = {
  'site below its capacity': calmSite,
  'site that is slow, but not full': slowSite,
  'dependency slows to 2 s': (d) => d.servesAll([pagesOf(d, slowDependency(2_000, 0, 0.3))]),
  'dependency slows to 700 ms': (d) => d.servesAll([pagesOf(d, slowDependency(640, 0, 0.3))]),
  'dependency slows gradually': (d) =>
    d.servesAll([pagesOf(d, slowDependency(2_000, 10_000, 0.3))]),
  'dependency slows for an office'(d) {
    const pages = pagesOf(d, slowDependency(2_000, 0, 0.3))
    return d.servesAll([
      { ...pages, perSecond: 5 },
      { ...pages, perSecond: 20, client: () => 'office' },
    ])
  },
  'dependency slows in waves for an office'(d) {
    const periodMs = d.oneOf(4_000, 6_000, 8_000, 12_000, 20_000)
    const shape = d.oneOf<(phase: number) => number>(
      (phase) => phase % 1,
      (phase) => Math.sin(Math.PI * phase) ** 2,
    )
    const dependency = { sigma: 0.3, msAt: (sentMs: number) => 2_000 * shape(sentMs / periodMs) }
    const pages = pagesOf(d, { dependency, toMs: 120_000 })
    d.patienceMs = 10_000
    const { served } = d.servesAll([
      { ...pages, perSecond: 5 },
      { ...pages, perSecond: 20, client: () => 'office' },
    ])
    return { served: served! }
  },
  'dependency slows until most clients give up'(d) {
    const dependency = { sigma: 0.3, msAt: (sentMs: number) => (sentMs < 20_000 ? 0 : 5_200) }
    const { served } = d.servesAll([pagesOf(d, { dependency, toMs: 120_000 })])
    return { 'still served': served! }
  },
  'dependency slows as the load leaps'(d) {
    const pages = pagesOf(d, slowDependency(d.oneOf(640, 2_000), d.oneOf(0, 3_000), 0.3))
    return d.servesAll([pages, { ...pages, fromMs: FROM_MS, perSecond: d.oneOf(30, 100) }])
  },
  'dependency of payments slows'(d) {
    const payments = pagesOf(d, {
      ...slowDependency(4_000, 0, 0.3),
      perSecond: 8,
      path: () => '/pay',
    })
    const flows = [pagesOf(d), payments]
    d.patienceMs = 10_000
    return d.servesAll(flows)
  },
  'dependency slows as a surge ends'(d) {
    const dependency = { sigma: 0.3, msAt: (sentMs: number) => (sentMs < 12_000 ? 0 : 2_000) }
    d.patienceMs = 5_000
    const all = d.run([
      d.flow(0.5, 0, END_MS, { dependency }),
      d.flow(d.overload - 0.5, FROM_MS, 12_000),
    ])
    const served = (fromMs: number, toMs: number): number =>
      share(between(all, fromMs, toMs), ({ end }) => end === 'answered')
    return {
      'served in the first 10 s': served(12_000, 22_000),
      'served later': served(22_000, END_MS),
    }
  },
  'customer with 30 open calls': (d) =>
    d.servesAll([pagesOf(d, { perSecond: 10 }), openCalls(d, 30, 400, 0.9)]),
  'burst at one server beside slow pages': (d) =>
    besideSlowPages(d, 1_500, { toMs: FROM_MS + 2_000, perSecond: 150 }),
  'surge at one server beside slow pages': (d) =>
    besideSlowPages(d, d.within(700, 3_000), { toMs: TO_MS, perSecond: d.within(25, 100) }),
  'surge at one server beside 10 slow paths'(d) {
    const flood = { fromMs: 15_000, toMs: END_MS, perSecond: d.within(25, 60) }
    return besideSlowPages(d, d.within(700, 1_500), flood, { paths: 10, usualImportsPerSecond: 5 })
  },
  'surge at one server beside slow paths at both servers'(d) {
    const path = (first: string) => (random: Random) => `/${first.repeat(1 + 10 * random.next())}`
    const slow = { toMs: 55_000, perSecond: 10, dependency: { msAt: () => 2_500, sigma: 0.3 } }
    const pages = pagesOf(d, { ...slow, server: 0, path: path('p') })
    const others = { ...pages, server: 1, workMs: () => 10, path: path('q') }
    const own = { server: 1, workMs: logNormal(300, 0.2), path: () => '/import', toMs: 55_000 }
    const imports = pagesOf(d, { ...own, perSecond: 4 })
    d.servers.push({ slots: 4, speed: 1 })
    d.patienceMs = 10_000
    d.fronts = 1
    const flood = { ...imports, fromMs: 30_000, perSecond: d.within(25, 60) }
    const all = between(d.run([pages, others, imports, flood]), 30_000, 55_000)
    const ownPages = all.filter(({ flow }) => flow === pages)
    return { 'healthy pages': share(ownPages, ({ end }) => end === 'answered') }
  },
  'restart in a surge beside slow pages'(d) {
    d.more = { restartMs: 13_000 }
    return besideSlowPages(d, d.within(700, 1_500), { toMs: TO_MS, perSecond: d.within(25, 100) })
  },
  'overloaded site': overloadedSite,
  'page of thumbnails'(d) {
    const width = Math.round(d.capacity * d.within(1, 3))
    const view = d.flow(0, FROM_MS, FROM_MS, { count: 1, width, client: anyone })
    d.patienceMs = 60_000
    const all = d.run([d.flow(0.25, 0, END_MS, { client: oneOf(40) }), view])
    return { accepted: share(all, isAccepted) }
  },
  'overloaded search'(d) {
    const pages = d.flow(d.oneOf(0.5, 1, 5), 0, END_MS, {
      isIdle: true,
      workMs: logNormal(30, 0.3),
    })
    const all = d.run([...d.surge, { ...pages, path: d.oneOf(numbered('/p'), named('/p')) }])
    const own = all.filter(({ flow }) => flow.isIdle)
    return { ...d.holds(all), 'healthy pages': share(own, isInTime) }
  },
  crawler(d) {
    d.patienceMs = 5_000
    const people = d.flow(0.25, 0, END_MS, { client: d.oneOf(oneOf(40), anyone) })
    const all = d.run([people, crawler(d, d.capacity * d.within(1, 4))])
    const own = between(all, FROM_MS + 2_000, TO_MS).filter(({ flow }) => flow === people)
    return { people: share(own, isInTime) }
  },
  'one client surges beside two'(d) {
    const surge = d.use(4, 100).flow(d.overload, FROM_MS, TO_MS, { client: () => 'greedy' })
    const people = [0.1, 0.05].map((load, i) => d.flow(load, 0, END_MS, { client: () => `${i}` }))
    d.fronts = 1
    return d.holds(d.run([surge, ...people]), 10_000)
  },
  'flood of exports'(d) {
    const pages = d.use(8, 30).flow(0.075, 0, END_MS, { client: oneOf(40) })
    const workMs = logNormal(d.oneOf(500, 2_000, 2_000, 4_000), 0.2)
    const perSecond = 8_000 / workMs({ next: () => 0.5 })
    const exports = { workMs, client: () => 'exporter', path: numbered('/export') }
    const all = d.run([
      pages,
      { ...exports, fromMs: 0, toMs: 10_000, perSecond: perSecond / 4 },
      { ...exports, fromMs: 10_000, toMs: END_MS, perSecond: 2 * perSecond },
    ])
    const own = between(all, 12_000, END_MS).filter(({ flow }) => flow === pages)
    return { people: share(own, isInTime) }
  },
  'visits of 8 requests'(d) {
    d.patienceMs = 5_000
    const visits = { steps: 8, pauseMs: 300, client: anyone }
    const all = d.run([d.flow(0.05, 0, FROM_MS, visits), d.flow(3 / 8, FROM_MS, END_MS, visits)])
    const done = between(all, 12_000, END_MS).filter(({ isLast }) => isLast)
    return { completed: done.length / ((d.capacity / 8) * 20) }
  },
  'restart in a surge'(d) {
    d.more = { restartMs: 15_000 }
    return d.holds(d.run(d.surge), 12_000)
  },
  'surge at 20 paths': (d) =>
    d.holds(
      d.run(d.surge.map((flow) => ({ ...flow, path: (r) => `/${'k'.repeat(1 + 20 * r.next())}` }))),
    ),
  'surge at four slots of 250 ms': (d) => d.use(4, 250).holds(d.run(d.surge)),
  surge: (d) => d.holds(d.run(d.surge)),
  'surge from the start': (d) =>
    d.holds(d.run([d.flow(0.7), d.flow(d.overload - 0.7, 0, TO_MS)]), 0),
  'surge in waves'(d) {
    // As autocannon sends a fixed rate: all requests of a second at once.
    const waves = Array.from({ length: (TO_MS - FROM_MS) / 1_000 }, (_, i) =>
      d.burst(1_000 * d.overload, FROM_MS + 1_000 * i),
    )
    return d.holds(d.run([d.flow(0.7, 0, FROM_MS), ...waves, d.flow(0.7, TO_MS)]))
  },
  'slight overload': (d) => d.holds(d.run([d.flow(0.7), d.flow(0.4, FROM_MS, TO_MS)])),
  'capacity falls': (d) => d.holds(d.run([d.flow(0.8)], d.slowed(0.5)), FROM_MS, 0.5),
  'capacity falls beside a crawler'(d) {
    const people = d.flow(0.8, 0, END_MS, { client: anyone })
    const other = crawler(d, d.capacity, { path: () => '/archive' })
    return d.holds(d.run([people, other], d.slowed(0.5, 15_000)), 15_000, 0.5)
  },
  'capacity falls beside a crawler of cached files'(d) {
    const people = d.flow(0.8, 0, END_MS, { client: anyone })
    const pages = crawler(d, d.capacity, { path: () => '/archive' })
    const files = crawler(d, 2, { path: () => '/logo', isIdle: true, workMs: () => 5 })
    return d.holds(d.run([people, pages, files], d.slowed(0.5, 15_000)), 15_000, 0.5)
  },
  'surge at 90 slow paths beside a crawler'(d) {
    const path = (random: Random): string => `/${'k'.repeat(90 * random.next())}`
    const pages = { client: anyone, path }
    d.use(16, 600, 0.2).fronts = 1
    const before = d.flow(0.6, 0, 100_000, pages)
    const times = { fromMs: 55_000, toMs: 55_000, insistsUntilMs: 100_000 }
    const other = { ...crawler(d, 40, { path: () => '/archive' }), ...times }
    const all = d.run([before, other, d.flow(d.within(0.7, 2), 60_000, 100_000, pages)])
    const inTime = between(all, 60_000, 100_000).filter(isInTime).length
    return { 'of capacity': inTime / (40 * d.capacity) }
  },
  'capacity of slow pages returns'(d) {
    d.use(d.oneOf(100, 300), d.oneOf(500, 800, 1_500), 0.2).patienceMs = 5_000
    const pages = d.flow(0.6, 0, 55_000, { client: anyone })
    const all = d.run([pages], d.slowed(d.oneOf(0.1, 0.3), 15_000, 20_000))
    return { served: share(between(all, 45_000, 55_000), ({ end }) => end === 'answered') }
  },
  'surge after a slow response and silence'(d) {
    d.use(4, 50, 0.25).fronts = 1
    const slow = { count: d.oneOf(1, 2, 5), dependency: { msAt: () => 3_000, sigma: 0 } }
    const all = d.run([
      d.flow(0.1, 0, 20_000),
      d.flow(0, 20_500, 20_500, slow),
      d.flow(d.overload, 40_000, 60_000, { client: anyone }),
    ])
    const inTime = between(all, 42_000, 60_000).filter(isInTime).length
    return { 'of capacity': inTime / (18 * d.capacity) }
  },
  'capacity falls in a surge at another path'(d) {
    const pages = d.flow(0.4, 0, END_MS, { client: anyone })
    const search = d.flow(d.overload, FROM_MS, TO_MS, { client: anyone, path: () => '/search' })
    return d.holds(d.run([pages, search], d.slowed(0.5, 10_000)), 10_000, 0.5)
  },
  'capacity falls in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0.5, 10_000)), 10_000, 0.5),
  'capacity grows in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0.4, 0, 10_000)), 10_000),
  'pause in a surge': (d) => d.holds(d.run(d.surge, d.slowed(0, 8_000, 2_000)), 10_000),
  'pause in a slight overload'(d) {
    const flows = [d.flow(0.9, 0, 60_000), d.flow(0.3, 15_000, 60_000)]
    const later = between(d.run(flows, d.slowed(0, 30_000, 2_000)), 35_000, 60_000)
    return { 'of capacity': later.filter(isInTime).length / (25 * d.capacity) }
  },
  'unequal requests'(d) {
    d.use(d.oneOf(4, 16), 47).workMs = (random) => (random.next() < 0.1 ? 398 : 8)
    return d.holds(d.run(d.surge))
  },
  'servers share their cores'(d) {
    d.servers = d.servers.map((server) => ({ ...server, isShared: true }))
    return d.holds(d.run(d.surge))
  },
  'surge beside cached responses': (d) =>
    d.holds(d.run([...d.surge, d.flow(2, 0, END_MS, { workMs: () => 1, isIdle: true })])),
  'surge beside long polls': (d) => d.holds(d.run([...d.surge, d.polls()])),
  'surge at 0.6 of the target': (d) => d.use(50, 600, 0.05).holds(d.run(d.surge)),
  'surge at a server beyond the target': (d) => {
    const all = d
      .use(100, 1_500)
      .run(d.surge)
      .map((one) => ({ ...one, atMs: one.atMs + one.ms }))
    return { 'of capacity': d.holds(all, FROM_MS, 1, isAccepted)['of capacity']! }
  },
  priorities(d) {
    const [higher, lower] = d.oneOf(['high', 'normal'], ['high', 'low'], ['normal', 'low'])
    const first = d.flow(0.6, 0, END_MS, { priority: higher })
    const all = d.run([first, d.flow(d.overload - 0.6, FROM_MS, TO_MS, { priority: lower })])
    const own = all.filter(({ flow }) => flow === first)
    return { ...d.holds(all), 'of the higher': share(own, isInTime) }
  },
  'hot keys'(d) {
    const hot = d.oneOf(1, 1, 3)
    const surge = d
      .use(1, 25)
      .surge.flatMap((flow) =>
        Array.from({ length: hot }, (_, key) => ({ ...flow, key: () => key })),
      )
    const others = d.flow(1, 0, END_MS, { key: (random) => hot + Math.floor(random.next() * 50) })
    d.servers = Array.from({ length: hot + 50 }, () => d.servers[0]!)
    const { own, rest } = Object.groupBy(d.run([...surge, others]), ({ flow }) =>
      flow === others ? 'rest' : 'own',
    )
    return {
      ...d.holds(own!, FROM_MS, hot / d.servers.length),
      'of the other keys': share(rest!, isInTime),
    }
  },
  'keys share a host'(d) {
    const keys = d.oneOf(3, 10, 1_000)
    const key = (random: Random): number => Math.floor(random.next() * keys)
    return d.holds(d.run(d.use(1, 10).surge.map((flow) => ({ ...flow, key }))))
  },
  calm: (d) => d.harmless([d.flow(0.85)]),
  'calm with a heavy tail': (d) => d.use(16, 100, 1.3).harmless([d.flow(0.75)]),
  burst: (d) => d.harmless([d.flow(0.2), d.burst(600, FROM_MS)]),
  'burst after a surge and a quiet hour'(d) {
    const all = d.run([d.flow(2, 0, FROM_MS), d.burst(600, 3_600_000)])
    return { accepted: share(between(all, END_MS, 4_000_000), isAccepted) }
  },
  'slow start or pause'(d) {
    d.patienceMs = 60_000
    return d.harmless([d.flow(0.6)], d.slowed(0, d.oneOf(0, FROM_MS), d.oneOf(400, 2_000)))
  },
  'large server, hundredfold step': (d) =>
    d.use(400, d.oneOf(100, 400, 800)).harmless([d.flow(0.004), d.flow(0.4, FROM_MS, 9_000)]),
  'large server becomes slow': (d) =>
    d.use(1_000, 100).harmless([d.flow(0.01)], d.slowed(d.oneOf(1 / 6, 1 / 20))),
  'server beyond the target': (d) => d.use(d.oneOf(20, 200), 1_500).harmless([d.flow(0.6)]),
  'long polls': (d) => d.harmless([d.polls()]),
  'long polls beside requests': (d) => d.harmless([d.flow(0.6), d.polls()]),
}

/** These are about the slots of a known queue. */
const MEASURED_CASES: typeof CASES = {
  'big customers at 50 to 70 %': (d) => customersWithRoom(d, 0.5, 0.7),
  'big customers at 70 to 90 %': (d) => customersWithRoom(d, 0.7, 0.9),
  'big customers in a surge': customersInSurge,
}
const ALL_CASES = { ...CASES, ...MEASURED_CASES }

export const CASE_NAMES = Object.keys(CASES)
export const MEASURED_CASE_NAMES = Object.keys(MEASURED_CASES)

export interface Distribution {
  readonly score: string
  readonly mean: number
  readonly median: number
  /** A twentieth of the seeds is worse. */
  readonly p5: number
  /** The share of the seeds that reach 90 %. */
  readonly good: number
}

/** The scores of a case over `seeds` seeds. A share above 1 counts as 1. */
export function distributionsOf(
  name: string,
  from: number,
  seeds: number,
  sees?: Scene['sees'],
): Distribution[] {
  const all = Array.from({ length: seeds }, (_, i) => ALL_CASES[name]!(new Draw(from + i, sees)))
  return Object.keys(all[0]!).map((score) => {
    const sorted = Float64Array.from(all, (scores) => Math.min(1, scores[score]!)).sort()
    const mean = sorted.reduce((a, b) => a + b) / seeds
    const good = sorted.filter((each) => each >= 0.9).length / seeds
    return { score, mean, median: sorted[seeds >> 1]!, p5: sorted[Math.floor(seeds / 20)]!, good }
  })
}
