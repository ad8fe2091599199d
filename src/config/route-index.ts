/** Finds routes by host, then segment by segment, in a time that does not grow with their number. Pure. */

import { searchFor } from '../route/regex-literals.ts'
import type { PathMatcher } from './text/path-pattern.ts'
import { decodePath } from './text/path-regex.ts'

export interface IndexedRoute {
  readonly pattern: Pick<PathMatcher, 'segments' | 'isOpen' | 'literals'>
  /** As in the configuration; undefined: any host. */
  readonly host: string | undefined
}

/** So many regular expressions share one search for their literals. */
const BATCH_SIZE = 32

/** A node of the tree: the routes whose paths begin with the same segments. */
class Step<E> {
  literals: Map<string, Step<E>> | undefined
  named: Step<E> | undefined
  /** Routes whose path ends here, and routes that match any rest of the path. */
  readonly ends: E[] = []
  readonly rests: E[] = []
  /** Regular expressions, none of which matches a path in which `search` finds nothing. */
  batches: { readonly search: RegExp; readonly entries: readonly E[] }[] | undefined
}

export class RouteIndex<E extends IndexedRoute> {
  readonly #anyHost = new Step<E>()
  readonly #hosts = new Map<string, Step<E>>()
  /** Wildcard hosts: `*.example.com` has the key `.example.com`. */
  readonly #domains = new Map<string, Step<E>>()
  /** Dots in the longest key. Bounds the lookups for a host with many labels. */
  #dotsMax = 0

  /** The lists that `candidates` returns keep the order of `entries`. */
  constructor(entries: readonly E[]) {
    const searched = entries.filter(({ pattern }) => pattern.literals !== undefined)
    for (const [step, all] of Map.groupBy(searched, ({ host }) => this.#stepOf(host))) {
      const batches = Map.groupBy(all, (_, i) => Math.floor(i / BATCH_SIZE))
      step.batches = Array.from(batches.values(), (batch) => ({
        search: searchFor(batch.flatMap(({ pattern }) => pattern.literals!)),
        entries: batch,
      }))
    }
    for (const entry of entries) {
      if (entry.pattern.literals !== undefined) continue
      let step = this.#stepOf(entry.host)
      for (const segment of entry.pattern.segments) step = stepBelow(step, segment)
      const { isOpen } = entry.pattern
      ;(isOpen ? step.rests : step.ends).push(entry)
    }
  }

  get hasHosts(): boolean {
    return this.#hosts.size > 0 || this.#domains.size > 0
  }

  /** Adds lists with every entry that matches, and some that do not. */
  candidates(host: string, path: string, found: (readonly E[])[]): void {
    collect(this.#anyHost, path, 1, found)
    if (this.#hosts.size > 0) {
      const step = this.#hosts.get(host)
      if (step !== undefined) collect(step, path, 1, found)
    }
    let at = host.length
    for (let dots = this.#dotsMax; dots > 0; dots--) {
      at = host.lastIndexOf('.', at - 1)
      if (at <= 0) return
      const step = this.#domains.get(host.slice(at))
      if (step !== undefined) collect(step, path, 1, found)
    }
  }

  #stepOf(host: string | undefined): Step<E> {
    if (host === undefined) return this.#anyHost
    const name = host.toLowerCase().replace(/\.$/, '')
    if (!name.startsWith('*.')) return this.#hosts.getOrInsertComputed(name, () => new Step())
    const domain = name.slice(1)
    this.#dotsMax = Math.max(this.#dotsMax, domain.split('.').length - 1)
    return this.#domains.getOrInsertComputed(domain, () => new Step())
  }
}

/** `at`: start of the segment to look up in `step`. */
function collect<E>(step: Step<E>, path: string, at: number, found: (readonly E[])[]): void {
  if (step.batches !== undefined) {
    const decoded = decodePath(path)
    for (const { search, entries } of step.batches) if (search.test(decoded)) found.push(entries)
  }
  if (step.rests.length > 0) found.push(step.rests)
  const { literals, named } = step
  if (literals === undefined && named === undefined) return
  const slash = path.indexOf('/', at)
  if (literals !== undefined) {
    const next = literals.get(slash < 0 ? path.slice(at) : path.slice(at, slash))
    if (next !== undefined) enter(next, path, slash, found)
  }
  if (named !== undefined) enter(named, path, slash, found)
}

function enter<E>(step: Step<E>, path: string, slash: number, found: (readonly E[])[]): void {
  if (slash >= 0) collect(step, path, slash + 1, found)
  else if (step.ends.length > 0) found.push(step.ends)
}

function stepBelow<E>(step: Step<E>, segment: string | undefined): Step<E> {
  if (segment === undefined) {
    step.named ??= new Step()
    return step.named
  }
  step.literals ??= new Map()
  return step.literals.getOrInsertComputed(segment, () => new Step())
}
