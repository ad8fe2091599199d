/** Judges the front that has a new configuration. Pure. */
import type { Counts, TrafficCounts } from '../../admin/traffic-info.ts'

/** Fewer bad requests may be chance. */
const BAD_MIN = 5
/** Other fronts with fewer requests to a route say nothing about that route. */
const PEER_REQUESTS_MIN = 10
const WORSE_FACTOR = 3
/** The share of bad requests must also be higher by this much. */
const MARGINS = { errors: 0.05, slow: 0.3 } as const
const WORDS = { errors: 'failed', slow: 'took over a second' } as const

const NONE: Counts = { requests: 0, errors: 0, slow: 0 }

export type Traffic = Pick<TrafficCounts, 'routes' | 'targets'>

export interface Evidence {
  /** The front before the trial, and during it. */
  readonly before: Traffic
  readonly during: Traffic
  /** The other fronts during the trial. */
  readonly peers: readonly Traffic[]
}

/** What was counted between two readings. */
export function between(first: Traffic, last: Traffic): Traffic {
  const subtract = (kind: keyof Traffic): Record<string, Counts> =>
    Object.fromEntries(
      Object.entries(last[kind]).map(([name, now]) => {
        const earlier = first[kind][name] ?? NONE
        return [name, now.requests < earlier.requests ? now : add(now, earlier, -1)]
      }),
    )
  return { routes: subtract('routes'), targets: subtract('targets') }
}

export function requestsOf({ routes, targets }: Traffic): number {
  // Connections to TCP listeners count only at their targets.
  return Math.max(sum(Object.values(routes)).requests, sum(Object.values(targets)).requests)
}

/**
 * Says why the front does clearly worse, if it does. It must do worse than itself before, or it may always have been
 * sick. It must also do worse than its peers, where they have traffic, or a backend may have failed meanwhile.
 */
export function complaintOf({ before, during, peers }: Evidence): string | undefined {
  for (const [name, own] of Object.entries(during.routes)) {
    // A new route takes its requests from other routes, and may well be slower than those.
    const isNew = !before.routes[name]?.requests
    const of = ({ routes }: Traffic): Counts =>
      isNew ? sum(Object.values(routes)) : (routes[name] ?? NONE)
    const others = sum(peers.map(of))
    const references = others.requests >= PEER_REQUESTS_MIN ? [of(before), others] : [of(before)]
    for (const kind of isNew ? (['errors'] as const) : (['errors', 'slow'] as const)) {
      const usual = Math.max(...references.map((counts) => shareOf(counts, kind)))
      // Three times a third would be out of reach.
      const limit = Math.min(WORSE_FACTOR * usual, (1 + usual) / 2) + MARGINS[kind]
      if (own[kind] < BAD_MIN || shareOf(own, kind) < limit) continue
      const figures = `${own[kind]} of ${own.requests} requests to ${name} ${WORDS[kind]}`
      return `${figures}, against ${Math.round(100 * usual)} % with the old configuration`
    }
  }
  // Retries hide a wrong upstream from clients for as long as the others can take its share.
  for (const [name, { requests, errors }] of Object.entries(during.targets)) {
    if (!(name in before.targets) && errors >= BAD_MIN && errors >= requests)
      return `all ${errors} attempts at the new upstream ${name} failed`
  }
  return undefined
}

function shareOf(counts: Counts, kind: 'errors' | 'slow'): number {
  return counts.requests === 0 ? 0 : counts[kind] / counts.requests
}

function sum(all: readonly Counts[]): Counts {
  return all.reduce((a, b) => add(a, b, 1), NONE)
}

function add(a: Counts, b: Counts, sign: 1 | -1): Counts {
  return {
    requests: a.requests + sign * b.requests,
    errors: a.errors + sign * b.errors,
    slow: a.slow + sign * b.slow,
  }
}
