/**
 * Finds a protected route whose path a server may take for that of the request, although another route matches the
 * exact spelling: some servers treat `/admin` and `/Admin/x` as paths below `/admin/`. Pure.
 */

import { type IndexedRoute, RouteIndex } from '../../config/route-index.ts'
import type { PathMatcher, PathParts } from '../../config/text/path-pattern.ts'
import { canonicalPath } from '../../route/path-spelling.ts'
import type { RequestHead } from '../../route/request.ts'
import { bareHost } from '../../wire/http1/request-head.ts'

/** The parts of a route that decide whether it guards a request. */
export interface Guarding {
  /** Position in the configuration file. */
  readonly order: number
  readonly pattern: PathMatcher
  readonly host: string | undefined
  readonly methods: ReadonlySet<string> | undefined
  readonly matches: ((head: RequestParts) => boolean) | undefined
}

type RequestParts = Pick<
  RequestHead,
  'method' | 'target' | 'path' | 'spelling' | 'scheme' | 'listener' | 'header' | 'hasHeader'
>

interface Lowered<E> extends IndexedRoute {
  readonly entry: E
}

export class Guards<E extends Guarding> {
  readonly #index: RouteIndex<Lowered<E>>
  readonly #first: number
  readonly #isNeeded: (guard: E, found: E) => boolean

  /** `entries`: in the order of the file. `isNeeded`: whether a guard is stricter than the found route. */
  constructor(entries: readonly E[], isNeeded: (guard: E, found: E) => boolean) {
    this.#first = entries[0]!.order
    this.#isNeeded = isNeeded
    this.#index = new RouteIndex(
      entries.map((entry) => {
        const { segments, isOpen, literals } = entry.pattern
        const lower = segments.map((segment) => segment?.toLowerCase())
        return { entry, pattern: { segments: lower, isOpen, literals }, host: entry.host }
      }),
    )
  }

  /**
   * Returns the first guard before `found`, the route that matches the exact spelling. There is none if
   * `found` names the path as exactly, because then the file tells the two apart.
   */
  find(head: RequestParts, found: E): { entry: E; taken: PathParts } | undefined {
    if (found.order <= this.#first) return undefined
    const { path, spelling } = head
    const host = this.#index.hasHosts ? hostOf(head) : ''
    let first: { entry: E; taken: PathParts } | undefined
    for (const reading of spelling === undefined
      ? [path]
      : new Set([spelling.path, ...spelling.suspected])) {
      const lists: (readonly Lowered<E>[])[] = []
      const lower = canonicalPath(reading).toLowerCase()
      const bare = lower.endsWith('/') ? lower.slice(0, -1) : lower
      this.#index.candidates(host, bare, lists)
      this.#index.candidates(host, `${bare}/`, lists)
      for (const list of lists) {
        for (const { entry } of list) {
          if (entry.order >= (first?.entry ?? found).order) break
          if (entry.methods?.has(head.method) === false || found.pattern.isAsExactAs(entry.pattern))
            continue
          if (!this.#isNeeded(entry, found)) continue
          const taken = entry.pattern.matchLoosely(reading)
          if (taken === undefined || entry.matches?.(head) === false) continue
          first = { entry, taken }
          break
        }
      }
    }
    return first
  }
}

/** The requested host in lower case, without its port and trailing dot. */
export function hostOf(head: Pick<RequestHead, 'header'>): string {
  return bareHost(head.header('host') ?? '')
}
