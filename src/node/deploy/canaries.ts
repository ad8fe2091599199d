/** Chooses the workers that try new code first. */
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { isReleased, wasReleasedBy } from '../../store/released.ts'
import type { OwnerRecord, Store } from '../../store/store.ts'
import type { Ownership } from '../ownership/ownership.ts'
import type { OpenEntry, OpenWorkers } from '../processes/open-workers.ts'

/** How many workers of a class try the new code before it is blamed: one may have a problem of its own. */
const CANARIES_MAX = 2
/** Bounds of the search among workers that are not open, which keep a deploy quick: records read, and workers opened. */
const SEARCH_MAX = { records: 1_000, opened: 100 }

export interface CanariesDeps {
  readonly open: OpenWorkers
  readonly store: Pick<Store, 'workers'>
  readonly ownership: Pick<Ownership, 'activate'>
}

export interface Canary extends OpenEntry {
  /** It was opened for the trial, so it is not known whether the old code can start it. */
  readonly wasClosed: boolean
}

interface CanarySearch {
  readonly node: string
  /** Whether a released worker of the class opens only on its last node. */
  readonly keepsNode: boolean
  /** Whether the class has `perNodeMax`. A worker that is opened then keeps a place that a new one may need. */
  readonly isLimited: boolean
  /** Whether the old code of the class loads. If it hangs instead, so would the opening of a worker. */
  readonly isLoaded: boolean
  /** Collects the canaries, which must not be released before their trial. */
  readonly held: Set<string>
}

/** `old`: the open workers of the class, oldest first. If they are too few, stored ones are opened with the old code. */
export async function findCanaries(
  { open, store, ownership }: CanariesDeps,
  { node, keepsNode, isLimited, isLoaded, held }: CanarySearch,
  className: string,
  old: readonly OpenEntry[],
): Promise<Canary[]> {
  const found: Canary[] = []
  const isEnoughWith = async (id: WorkerId, wasClosed: boolean): Promise<boolean> => {
    held.add(formatWorkerId(id))
    const entry = open.get(id)
    if (entry && (await entry.host.call('may-start', { id }).catch(() => false)))
      found.push({ ...entry, wasClosed })
    return found.length === CANARIES_MAX
  }
  for (const { id } of old) if (await isEnoughWith(id, false)) return found
  if (!isLoaded) return found
  // Tasks can be deployed while the store is away.
  const records = await store
    .workers({ class: className, limit: SEARCH_MAX.records })
    .catch(() => [])
  const isOwn = (record: OwnerRecord): boolean =>
    record.node === node || wasReleasedBy(record, node)
  const own = records.filter((record) => isOwn(record) && !open.has(record.id))
  const others = keepsNode ? [] : records.filter((record) => !isOwn(record) && !record.ownerActive)
  const candidates = [...own, ...others].filter((record) => !isLimited || isReleased(record))
  for (const record of candidates.slice(0, SEARCH_MAX.opened)) {
    const { id, epoch: fromEpoch, ownerActive } = record
    // A worker that this node still owns is not taken over.
    const order = {
      ...(!ownerActive && { fromEpoch }),
      startsLazily: true,
      isReturning: isOwn(record),
    }
    held.add(formatWorkerId(id))
    // A request may have opened it elsewhere, or this node does not take it.
    await ownership.activate(id, order).catch(() => undefined)
    if (await isEnoughWith(id, true)) break
  }
  return found
}
