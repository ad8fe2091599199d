/** Draws whole sites: several kinds of requests, bottlenecks and clients. Each is compared with itself without a target. */
import type { Random } from '../../../src/base/world.ts'
import {
  between,
  type Draw,
  END_MS,
  FROM_MS,
  isAccepted,
  isInTime,
  logNormal,
  type Scores,
  share,
  TO_MS,
} from './draw.ts'
import type { Flow, Outcome } from './run.ts'

export const anyone = (random: Random): string => String(random.next())
export const oneOf = (clients: number) => (random: Random) =>
  String(Math.floor(clients * random.next()))
export const numbered = (folder: string) => (random: Random) =>
  `${folder}/${Math.floor(9_999 * random.next())}`
/** Paths that never repeat, and have no digit. */
export const named = (folder: string) => (random: Random) =>
  `${folder}/${random.next().toString(36).replace(/[\d.]/g, 'x')}`

/** One client with many connections, which asks again soon after each response. */
export function crawler(d: Draw, connections: number, like: Partial<Flow> = {}): Flow {
  const own = {
    count: Math.ceil(connections),
    pauseMs: 100,
    insistsUntilMs: TO_MS,
    client: () => 'crawler',
  }
  return {
    ...d.flow(0, FROM_MS, FROM_MS),
    ...like,
    perSecond: 0,
    fromMs: FROM_MS,
    steps: 1,
    width: 1,
    ...own,
  }
}

interface Part {
  readonly flow: Flow
  /** The visits a second that would fill its server. */
  readonly capacity: number
}

/** Up to five kinds of requests at up to three bottlenecks, each of which is used up to `load`. */
function drawSite(d: Draw, load: number): Part[] {
  d.servers = Array.from({ length: d.oneOf(1, 1, 2, 3) }, () => ({
    slots: d.oneOf(4, 8, 16, 64),
    speed: 1,
    isShared: d.oneOf(false, false, false, true),
  }))
  d.patienceMs = d.oneOf(5_000, 30_000)
  const hasOnePath = d.oneOf(false, false, false, false, true)
  const client = d.oneOf(anyone, anyone, oneOf(40), oneOf(1))
  const servers = Array.from({ length: d.oneOf(1, 2, 3, 5) }, (_, i) => i % d.servers.length)
  return servers.map((server, i) => {
    const meanMs = i === 0 ? d.oneOf(15, 30, 100) : d.oneOf(5, 30, 100, 250, 750, 2_000)
    const [steps, width] = meanMs > 100 ? [1, 1] : d.oneOf([1, 1], [1, 1], [8, 1], [2, 6])
    const capacity = (1_000 * d.servers[server]!.slots) / meanMs / steps / width
    const sharers = servers.filter((each) => each === server).length
    const folder = `${d.oneOf('', '/api')}/${'abcde'[i]}`
    const flow: Flow = {
      fromMs: 0,
      toMs: END_MS,
      // The bound keeps the simulation quick.
      perSecond: Math.min((d.within(0.3, 1) * load * capacity) / sharers, 150 / steps / width),
      workMs: logNormal(meanMs, d.oneOf(0.1, 0.4, 0.4, 1)),
      path: hasOnePath ? () => '/graphql' : d.oneOf(numbered(folder), named(folder), () => folder),
      server,
      client,
      steps,
      width,
      pauseMs: 500,
      retries: d.oneOf(0, 0, 2),
    }
    return { flow, capacity }
  })
}

/** Used up to 80 %, and perhaps with a page of thumbnails, long polls, a pause of the servers or a stall of the front. */
export function calmSite(d: Draw): Scores {
  const parts = drawSite(d, 0.8)
  const flows = parts.map(({ flow }) => flow)
  const { flow, capacity } = parts[0]!
  const event = d.oneOf('none', 'thumbnails', 'polls', 'pause', 'stall')
  const [fromMs, forMs] = [d.within(0, 20_000), d.within(300, 2_000)]
  const width = Math.ceil(Math.min(300, (capacity * flow.steps! * flow.width! * forMs) / 1_000))
  if (event === 'thumbnails')
    flows.push({
      ...flow,
      fromMs,
      perSecond: 0,
      count: 1,
      steps: 1,
      width,
      path: numbered('/thumbs'),
    })
  if (event === 'polls') flows.push({ ...d.polls(), client: anyone })
  if (event === 'stall') d.more = { stall: { fromMs, toMs: fromMs + forMs } }
  const troubles = event === 'pause' ? d.slowed(0, fromMs, forMs) : []
  const [all, without] = [d.run(flows, troubles), d.run(flows, troubles, false)]
  return {
    'no refusal': Number(all.every(isAccepted)),
    'not made late': 1 - share(without, isInTime) + share(all, isInTime),
  }
}

/** From `FROM_MS` to `TO_MS`, a dependency takes up to `slowMs`. It gets there within `rampMs`. */
export function slowDependency(
  slowMs: number,
  rampMs: number,
  sigma: number,
): Pick<Flow, 'dependency'> {
  const msAt = (sentMs: number): number =>
    sentMs < FROM_MS || sentMs >= TO_MS
      ? 0
      : slowMs * Math.min(1, (sentMs - FROM_MS + 1) / (rampMs + 1))
  return { dependency: { msAt, sigma } }
}

/** One customer's program, which keeps so many calls open. They wait for a dependency, and need little of the servers. */
export function openCalls(d: Draw, calls: number, medianMs: number, sigma: number): Flow {
  const dependency = { msAt: () => medianMs, sigma }
  const own = crawler(d, calls, { workMs: () => 0.1, path: () => '/api/import', dependency })
  return { ...own, pauseMs: 20 }
}

/** Used up to 60 %, with an event that makes responses slow and fills no server. The first score is 1 unless 2 % fewer are served. */
export function slowSite(d: Draw): Scores {
  const flows = drawSite(d, 0.6).map(({ flow }) => flow)
  const event = d.oneOf('all paths', 'all paths', 'one path', 'one path', 'open calls', 'polls')
  const slow = slowDependency(
    d.oneOf(300, 700, 2_000, 3_000),
    d.oneOf(0, 0, 3_000, 10_000, 20_000),
    d.oneOf(0.1, 0.3, 0.7),
  )
  const slowed = event === 'all paths' ? flows : event === 'one path' ? [d.oneOf(...flows)] : []
  const all = flows.map((flow) => (slowed.includes(flow) ? { ...flow, ...slow } : flow))
  if (event === 'open calls')
    all.push(openCalls(d, d.oneOf(10, 30, 100), d.oneOf(200, 400, 1_500), d.oneOf(0.3, 0.9)))
  if (event === 'polls') {
    const longestMs = d.oneOf(3_000, 10_000, 30_000)
    const polls = {
      workMs: (random: Random) => longestMs * random.next(),
      isIdle: true,
      client: anyone,
    }
    // Without a pause, a refused poll would be repeated for ever at one instant.
    const again = { count: d.oneOf(20, 300), perSecond: 0, pauseMs: 20, insistsUntilMs: END_MS }
    all.push({
      ...d.flow(0, FROM_MS),
      ...polls,
      ...d.oneOf<Partial<Flow>>(again, { perSecond: d.oneOf(5, 50) }),
    })
  }
  const { served, ...rest } = d.servesAll(all)
  return { 'no worse': Number(served! >= 0.98), served: served!, ...rest }
}

/** One kind surges, from ordinary clients or from a crawler. The score is 1 unless 2 % fewer of their requests are in time. */
export function overloadedSite(d: Draw): Scores {
  const parts = drawSite(d, 0.6)
  const { flow, capacity } = d.oneOf(...parts)
  const perSecond = capacity * flow.steps! * flow.width!
  // Large servers are made smaller, which keeps the simulation quick.
  const scale = Math.min(1, 300 / perSecond)
  d.servers = d.servers.map((one) => ({
    ...one,
    slots: Math.max(1, Math.round(one.slots * scale)),
  }))
  const flows = parts.map(({ flow }) => ({ ...flow, perSecond: flow.perSecond * scale }))
  const surge = {
    ...flow,
    fromMs: FROM_MS,
    toMs: TO_MS,
    perSecond: scale * capacity * d.oneOf(1.5, 3, 5),
  }
  const heavy = d.oneOf(false, true)
    ? crawler(d, scale * perSecond * d.within(1, 4), flow)
    : undefined
  const inTime = (all: Outcome[]): number =>
    between(all, FROM_MS, END_MS).filter((one) => one.flow !== heavy && isInTime(one)).length
  flows.push(heavy ?? surge)
  return { 'no worse': Number(inTime(d.run(flows)) >= 0.98 * inTime(d.run(flows, [], false))) }
}
