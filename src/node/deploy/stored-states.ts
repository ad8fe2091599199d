/**
 * Refuses code that does not fit the stored states, before any of them is changed. Otherwise the nodes without such a
 * worker would take the code, and a released worker would meet it only at its next event, when there is no way back.
 */
import { workConcurrently } from '../../base/concurrency.ts'
import { AriesError, ERRORS, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { World } from '../../base/world.ts'
import { isOlder, versionText } from '../../store/class-version.ts'
import { wasReleasedBy } from '../../store/released.ts'
import type { ListedWorker, Store } from '../../store/store.ts'
import { MOVED_SLEEPERS_MAX } from '../ownership/releases.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'

/** Workers that the store reads at a time, so that its other calls do not wait for long. */
const PAGE = 1_000
/** That of a class which declares none. */
const FIRST_VERSION = 1

export interface StoredStatesDeps {
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly store: Store
  readonly world: World
}

export interface StoredStatesCheck {
  readonly node: string
  /** The process with the new code. */
  readonly next: HostProcess
  readonly concurrency: number
  /** How long the migration of one state may take. */
  readonly timeoutMs: number
  /** Another node has tried this code on all states, so this one tries only its own. */
  readonly ownStatesOnly: boolean
  /** The version of the class in the accepted code. Undefined: that code does not load. */
  readonly acceptedVersion: () => Promise<number | undefined>
  /** The states of open workers are tried, too, also those of other nodes. */
  readonly triesAll: boolean
  /** See `NewerCode.has`. */
  readonly hasNewerStates: boolean
  /** Collects the workers that are not tried here. They must move, which tries them, and not be released. */
  readonly held: Set<string>
  readonly onProgress: (tried: number) => void
}

/**
 * Resolves with whether the new code writes states that the accepted code cannot read. Throws `ARIES_E_CLASS_OLDER` or
 * `ARIES_E_MIGRATE_FAILED`. Reads no state unless the version of the class may change.
 */
export async function checkStoredStates(
  deps: StoredStatesDeps,
  check: StoredStatesCheck,
  className: string,
): Promise<boolean> {
  const { hosts, store } = deps
  const version = await check.next.classVersion(className)
  const { acceptedVersion, hasNewerStates } = check
  // To start a process just to ask it costs more than the search.
  if (!hosts.isDormant && !hasNewerStates && (await acceptedVersion()) === version) return false
  /** A state has the version of the new code, so that version was accepted before. */
  let hasServed = false
  let tried = 0
  let listed = 0
  let page: ListedWorker[] = []
  do {
    page = await store.workers({ class: className, after: page.at(-1)?.id, limit: PAGE })
    listed += page.length
    const different = page.filter((worker) => worker.version > 0 && worker.version !== version)
    hasServed ||= !hasNewerStates && page.some((worker) => worker.version === version)
    if (different.length === 0) continue
    const running = await acceptedVersion()
    if (running === version && !hasNewerStates) return false
    const newer = different.find((worker) => isOlder(version, worker.version))
    if (newer && (running === undefined || hasNewerStates || isOlder(version, running))) {
      const versions = `its state has version ${versionText(newer.version)}, but the new class has version ${versionText(version)}`
      throw refusal('ARIES_E_CLASS_OLDER', newer.id, versions)
    }
    if (running === undefined ? hasServed : running === version) continue
    const queue = different.filter(
      (worker) => needsTrial(deps, check, worker, listed > MOVED_SLEEPERS_MAX) || check.triesAll,
    )
    await workConcurrently(
      check.concurrency,
      () => queue.shift(),
      async (worker) => {
        await tryState(deps, check, worker)
        check.onProgress(++tried)
      },
    ).finally(() => queue.splice(0))
  } while (page.length === PAGE)
  if (hosts.isDormant) return false
  return isOlder((await acceptedVersion()) ?? (hasServed ? version : FIRST_VERSION), version)
}

/** `areMany`: the deploy will release sleepers. Otherwise it moves all open workers. */
function needsTrial(
  { hosts, open }: StoredStatesDeps,
  { node, ownStatesOnly, held }: StoredStatesCheck,
  worker: ListedWorker,
  areMany: boolean,
): boolean {
  if (!open.has(worker.id)) {
    // No move tries a worker that this node had before its restart, or in a host that has ended.
    if (worker.node === node || wasReleasedBy(worker, node)) return true
    return !ownStatesOnly && (!worker.ownerActive || areMany)
  }
  const name = formatWorkerId(worker.id)
  if (areMany && hosts.workers.get(name)?.asleep) return true
  held.add(name)
  return false
}

async function tryState(
  { world }: StoredStatesDeps,
  { next, timeoutMs }: StoredStatesCheck,
  { id }: ListedWorker,
): Promise<void> {
  const late = Promise.withResolvers<never>()
  const timer = world.clock.after(timeoutMs, () => {
    const why = `migrating its state took over ${timeoutMs} ms`
    late.reject(new AriesError('ARIES_E_MIGRATE_FAILED', why))
  })
  try {
    await Promise.race([next.call('try-migration', { id }), late.promise])
  } catch (error) {
    const { code, message } = toAriesError(error)
    throw refusal(code, id, message)
  } finally {
    timer.cancel()
  }
}

function refusal(code: AriesError['code'], id: WorkerId, why: string): AriesError {
  return new AriesError(code, `${formatWorkerId(id)} did not move: ${why}. ${ERRORS[code].todo}`)
}
