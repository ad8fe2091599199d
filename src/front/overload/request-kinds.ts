/** Tells the kinds of requests apart, and learns how long each takes without a queue. */
import { RecentMap } from '../../base/recent-map.ts'
import { KindDemand, type LearnedDemand } from './kind-demand.ts'

/** Segments with a digit are mostly ids. The names of parameters count, because `?wait=30` often makes a long poll. */
const VALUES = /\/[^/?\d]*\d[^/?]*|=[^&]*/g
const FIRST_SEGMENTS = /^((\/[^/?]*)(?:\/[^/?]*)?)/
const NAME_LENGTH_MAX = 100
const KINDS_MAX = 2_048
/** A kind with fewer responses has no base of its own yet, and uses that of the more general kind. */
export const BASE_SAMPLES_MIN = 4
/** A key becomes a kind of its own when it has so many open requests, and this share of all open requests. */
const HOT_KEY_REQUESTS_MIN = 4
const HOT_KEY_SHARE_MIN = 1 / 8
export const MANY_SAMPLES = 32
const idle = (demand?: LearnedDemand) => ({
  requests: 0,
  inFlight: 0,
  demand: new KindDemand(demand),
})

/** The names of a request's kind, the most specific first: its path without ids, its first two segments, and its first. */
export function kindsOfPath(method: string, target: string, route: string): string[] {
  const path = target.slice(0, NAME_LENGTH_MAX).replace(VALUES, (value) => `${value[0]}*`)
  const [, two, one] = FIRST_SEGMENTS.exec(path) ?? []
  const names = [path]
  for (const start of [two, one]) if (start && start !== path) names.push(`${start}…`)
  return [...new Set(names)].map((name) => `${method} ${name} at ${route}`)
}

export class Kind {
  readonly name: string
  readonly demand = new KindDemand()
  /** The mean latency without a queue, and the responses that it is from. */
  baseMs = 0
  samples = 0
  /** Whether one of them came while the servers had few requests. Otherwise the base is a guess. */
  hasCalmBase = false
  /** The means of recent responses: their latency, and the requests of the kind that were in flight with them. */
  recentMs = 0
  recentInFlight = 0
  /** Its requests that wait or are in flight, those in flight, and those that went by a more general kind. */
  requests = 0
  inFlight = 0
  borrowed = 0
  /** The share of its recent requests that passed delayed ones of another kind without a delay. */
  healthyShare = 0
  /** The share of its recent requests that far later ones have overtaken, as with long polls. */
  longShare = 0
  /** The share of its recent requests that overtook those of a flood, or were overtaken, too far for one queue. */
  apartShare = 0
  /** How often the servers had become slower when it had its last response. */
  slowdowns = 0

  constructor(name: string) {
    this.name = name
  }

  get isLong(): boolean {
    return this.longShare > 0.5
  }

  addBase(ms: number): void {
    this.samples = Math.min(MANY_SAMPLES, this.samples + 1)
    this.baseMs += (ms - this.baseMs) / this.samples
  }
}

/** The requests of one worker or sticky client, while it has many. */
class HotKey extends Kind {}

export interface KindOfRequest {
  /** The names of its kind, the most specific first. */
  readonly kinds: readonly string[]
  /** What binds it to one worker or server. */
  readonly key?: string | undefined
}

export type LearnedKind = Omit<Kind, 'addBase' | 'demand'> & { readonly demand: LearnedDemand }

export class RequestKinds {
  /** Kinds that have had enough responses are kept apart, so that a flood of new paths does not push them out. */
  readonly #known = new RecentMap<Kind>(KINDS_MAX)
  readonly #new = new RecentMap<Kind>(KINDS_MAX)
  /** The keys that have requests. */
  readonly #keys = new Map<string, { requests: number; hot?: HotKey }>()
  #requests = 0

  get learned(): LearnedKind[] {
    return this.#known.values()
  }

  assume(learned: readonly LearnedKind[]): void {
    for (const kind of learned)
      this.#known.set(kind.name, Object.assign(new Kind(kind.name), kind, idle(kind.demand)))
  }

  /** Returns the kind of a request. `end` must follow. */
  begin({ kinds, key }: KindOfRequest): Kind {
    this.#requests++
    const kind = this.#find(kinds)
    if (kind.name !== kinds[0]) this.#open(kinds[0]!).borrowed++
    if (key === undefined) return kind
    const own = this.#keys.get(key) ?? { requests: 0 }
    this.#keys.set(key, own)
    if (
      ++own.requests >= HOT_KEY_REQUESTS_MIN &&
      own.requests >= HOT_KEY_SHARE_MIN * this.#requests
    )
      own.hot ??= Object.assign(new HotKey(key), kind, idle(), { name: key, healthyShare: 0 })
    return own.hot ?? kind
  }

  end({ key }: KindOfRequest): void {
    this.#requests--
    if (key !== undefined && --this.#keys.get(key)!.requests === 0) this.#keys.delete(key)
  }

  /**
   * Teaches the first known kind of a request and the more specific ones, so that a general kind stands for the rest.
   * `own`: what `begin` has returned. Returns the last kind taught.
   */
  teach({ kinds }: KindOfRequest, own: Kind, lesson: (kind: Kind) => void): Kind {
    let kind = own
    if (own instanceof HotKey) lesson(own)
    else
      for (const name of kinds) {
        const known = this.#known.get(name)
        kind = known ?? this.#open(name)
        lesson(kind)
        if (known !== undefined) break
        if (kind.samples < BASE_SAMPLES_MIN) continue
        this.#new.delete(name)
        this.#known.set(name, kind)
      }
    return kind
  }

  /** The kind that a request has by now. */
  find({ kinds }: KindOfRequest, own: Kind): Kind {
    return own instanceof HotKey ? own : this.#find(kinds)
  }

  /** The most specific kind of a request, even if little is known of it. */
  ownOf({ kinds }: KindOfRequest, own: Kind): Kind {
    return own instanceof HotKey ? own : (this.#known.get(kinds[0]!) ?? this.#open(kinds[0]!))
  }

  /** Whether the base of a request is known. That of a general kind holds for rare paths, but not for a new path with many requests. */
  hasBase(request: KindOfRequest, kind: Kind): boolean {
    const own = this.ownOf(request, kind)
    return (own.borrowed > BASE_SAMPLES_MIN ? own : kind).hasCalmBase
  }

  /** The most specific kind that is known, or else the most general one. */
  #find(names: readonly string[]): Kind {
    for (const name of names) {
      const kind = this.#known.get(name)
      if (kind !== undefined) return kind
    }
    return this.#open(names.at(-1)!)
  }

  #open(name: string): Kind {
    const kind = this.#new.get(name) ?? new Kind(name)
    this.#new.set(name, kind)
    return kind
  }
}
