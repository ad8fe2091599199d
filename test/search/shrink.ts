import type { Finding, Rig, Search } from './search.ts'

export interface Found<Case> extends Finding {
  readonly case: Case
}

/** Takes simpler cases as long as one of them has a finding of the same kind, or until `signal` aborts. */
export async function shrink<Case>(
  search: Search<Case>,
  rig: Rig<Case>,
  found: Found<Case>,
  signal: AbortSignal,
): Promise<Found<Case>> {
  const attempt = async (one: Case): Promise<Found<Case> | undefined> => {
    const finding = (await rig.run(one)).findings.find(({ kind }) => kind === found.kind)
    return finding && { ...finding, case: one }
  }
  const candidates = [...search.smaller(found.case)]
  while (candidates.length > 0 && !signal.aborted) {
    const smaller = (await Promise.all(candidates.splice(0, search.lanes).map(attempt))).find(
      Boolean,
    )
    if (smaller) return shrink(search, rig, smaller, signal)
  }
  return found
}

/** The list without a half, then without a quarter, and so on down to single items. */
export function* shorter<T>(items: readonly T[]): Generator<T[]> {
  for (let size = Math.ceil(items.length / 2); size > 0; size >>= 1) {
    for (let at = 0; at < items.length; at += size) yield items.toSpliced(at, size)
  }
}
