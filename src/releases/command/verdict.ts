/** Judges the front that has a new configuration. Pure. */
import {
  addCounts,
  type Counts,
  countedSince,
  NO_COUNTS,
  type TrafficCounts,
} from '../../admin/traffic-info.ts'
import {
  CONVICTING_SURPRISE,
  differs,
  failsByItself,
  failsLess,
  isWorse,
  Share,
  SUSPICIOUS_SURPRISE,
  surprise,
  toleratedRate,
} from '../../base/evidence.ts'

/** Fewer bad requests never convict. More would keep a dead upstream that the front stops trying after five failures. */
const BAD_MIN = 5
/**
 * The share of bad requests must also be higher by this much. On a busy route, smaller rises are no chance, but come
 * and go without a push, or with the cold connections after one.
 */
const MARGINS = { errors: 0.05, slow: 0.3 } as const
/** Beside fewer good requests, the test of chance would need hundreds of failures. */
const PAST_MIN = 10
const WORDS = { errors: 'failed', slow: 'took over a second' } as const

type Kind = keyof typeof MARGINS

export type Traffic = Pick<TrafficCounts, 'routes' | 'targets'>

export interface Evidence {
  /** The front with the old configuration: enough of its past for a test of chance, and its last seconds. */
  readonly past: Traffic
  readonly before: Traffic
  /** The front during the trial. */
  readonly during: Traffic
  /** The other fronts during the trial. */
  readonly peers: readonly Traffic[]
}

/** What was counted between two readings. */
export function between(first: Traffic, last: Traffic): Traffic {
  const subtract = (kind: keyof Traffic): Record<string, Counts> =>
    Object.fromEntries(
      Object.entries(last[kind]).map(([name, now]) => [name, countedSince(first[kind][name], now)]),
    )
  return { routes: subtract('routes'), targets: subtract('targets') }
}

export function requestsOf({ routes, targets }: Traffic): number {
  // Connections to TCP listeners count only at their targets.
  return Math.max(sum(Object.values(routes)).requests, sum(Object.values(targets)).requests)
}

/** Says why the front does clearly worse, if it does. */
export function complaintOf(evidence: Evidence): string | undefined {
  const { past, before, during } = evidence
  if (repairs(sum(Object.values(during.routes)), sum(Object.values(before.routes))))
    return undefined
  for (const name of Object.keys(during.routes)) {
    const complaint = routeComplaintOf(name, evidence)
    if (complaint !== undefined) return complaint
  }
  // Retries hide a wrong upstream from clients for as long as the others can take its share.
  const usual = newShareOf(sum(Object.values(past.targets)), 'errors')
  for (const [name, own] of Object.entries(during.targets)) {
    if (name in past.targets || own.errors < Math.max(BAD_MIN, own.requests)) continue
    if (surprise(newShareOf(own, 'errors'), usual.rate) >= SUSPICIOUS_SURPRISE)
      return `all ${own.errors} attempts at the new upstream ${name} failed`
  }
  return undefined
}

/**
 * A route must do worse than in its past, beyond chance. It must also do worse than in its last seconds and at the other
 * fronts, or a backend may have failed meanwhile.
 */
function routeComplaintOf(
  name: string,
  { past, before, during, peers }: Evidence,
): string | undefined {
  const of = ({ routes }: Traffic): Counts => routes[name] ?? NO_COUNTS
  const own = of(during)
  const references = [of(past), of(before), sum(peers.map(of))]
  if (references.some((old) => repairs(own, old))) return undefined
  for (const kind of ['errors', 'slow'] as const) {
    const fresh = newShareOf(own, kind)
    const usualRate = Math.max(...references.map((counts) => oldShareOf(counts, kind).rate))
    if (fresh.bad < BAD_MIN || fresh.rate < toleratedRate(usualRate) + MARGINS[kind]) continue
    const figures = `${fresh.bad} of ${own.requests} requests to ${name} ${WORDS[kind]}`
    if (isWorse(fresh, oldShareOf(of(past), kind), CONVICTING_SURPRISE))
      return `${figures}, against ${Math.round(100 * usualRate)} % with the old configuration`
    // A new route may well be slow.
    const isNew = of(past).requests < PAST_MIN && of(past).errors === 0
    if (isNew && kind === 'errors' && failsByItself(fresh, CONVICTING_SURPRISE))
      return `${figures}, and the route has had hardly any requests before`
  }
  return undefined
}

/** A route that hangs has no errors as long as its clients give up first. The old counts never grow, so chance has to be ruled out. */
function repairs(fresh: Counts, old: Counts): boolean {
  const unservedOf = ({ errors, abandoned = 0, requests }: Counts): Share =>
    new Share().add(errors + abandoned, requests)
  const [now, before] = [unservedOf(fresh), unservedOf(old)]
  return failsLess(now, before) && differs(now, before, SUSPICIOUS_SURPRISE)
}

/** Only successful requests count as slow. Fronts do not tell which requests were both, so the doubt helps the new side. */
function newShareOf({ requests, errors, slow }: Counts, kind: Kind): Share {
  if (kind === 'errors') return new Share().add(errors, requests)
  return new Share().add(Math.max(0, slow - errors), requests - errors)
}

/** A slow success is no worse than the failure that it replaces. */
function oldShareOf({ requests, errors, slow }: Counts, kind: Kind): Share {
  return new Share().add(kind === 'errors' ? errors : errors + slow, requests)
}

function sum(all: readonly Counts[]): Counts {
  return all.reduce((a, b) => addCounts(a, b), NO_COUNTS)
}
