/**
 * Refuses code that is older than stored states, whichever node owns them. Otherwise the nodes
 * without such a worker would take the code, and the cluster would be left with two versions.
 */
import { AriesError, ERRORS } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { isOlder, versionText } from '../../store/class-version.ts'
import type { ListedWorker, Store } from '../../store/store.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'

/** Workers that the store reads at a time, so that its other calls do not wait for long. */
const PAGE = 1_000

export interface RollbackDeps {
  readonly hosts: Hosts
  readonly store: Store
}

/** Throws `ARIES_E_CLASS_OLDER` if `next` lowers the version of a class below that of a stored state. */
export async function checkRollback(
  { hosts, store }: RollbackDeps,
  next: HostProcess,
  classes: Iterable<string>,
): Promise<void> {
  for (const name of classes) {
    const version = await next.classVersion(name)
    const isLowered = async (): Promise<boolean> => {
      const running = await (await hosts.started())?.classVersion(name).catch(() => undefined)
      return running !== undefined && isOlder(version, running)
    }
    // The search is for rollbacks only. But to start a process just to ask it costs more.
    if (hosts.current && !(await isLowered())) continue
    const newer = await findNewer(store, name, version)
    if (newer === undefined || !(await isLowered())) continue
    const versions = `its state has version ${versionText(newer.version)}, but the new class has version ${versionText(version)}`
    const message = `${formatWorkerId(newer.id)} did not move: ${versions}. ${ERRORS.ARIES_E_CLASS_OLDER.todo}`
    throw new AriesError('ARIES_E_CLASS_OLDER', message)
  }
}

async function findNewer(
  store: Store,
  name: string,
  version: number,
): Promise<ListedWorker | undefined> {
  let page: ListedWorker[] = []
  do {
    page = await store.workers({ class: name, after: page.at(-1)?.id, limit: PAGE })
    const newer = page.find((worker) => isOlder(version, worker.version))
    if (newer) return newer
  } while (page.length === PAGE)
  return undefined
}
