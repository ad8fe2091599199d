/** What an `OpenWorker` needs to run without a host. */
import { FINISH_TIMEOUT_MS, FinishTime } from '../../src/base/finish-time.ts'
import type { Clock } from '../../src/base/world.ts'
import { resolveClasses } from '../../src/config/schema/classes.ts'
import { hostSchema } from '../../src/config/schema/members.ts'
import type { OpenWorker } from '../../src/host/worker/open-worker.ts'
import { openDatabase } from '../../src/host/worker/sql/worker-database.ts'
import { Committer } from '../../src/host/worker/turns/committer.ts'
import { ActiveWorkers, HostWork } from '../../src/host/worker/turns/meter.ts'
import type { Store } from '../../src/store/store.ts'
import { log } from '../helpers/log.ts'

type Deps = ConstructorParameters<typeof OpenWorker>[0]

/** The defaults of a class. */
export const config = resolveClasses(new Map([['c', 'c']]), hostSchema.parse({}), {}).get('c')!

export function workerDeps(
  workerClass: Deps['workerClass'],
  clock: Clock,
  commit: Store['commit'],
  restartMs = 0,
): Deps {
  const store = { commit, restartMs, owner: async () => undefined, load: async () => undefined }
  return {
    workerClass,
    openDatabase,
    committer: new Committer({ store, log, clock }, { node: 'n', incarnation: 1 }),
    clock,
    log,
    finishTime: new FinishTime(clock, () => FINISH_TIMEOUT_MS),
    work: new HostWork(),
    afterTurns: new Set(),
    active: new ActiveWorkers(),
    call: () => Promise.reject(new Error('nobody is there')),
    list: async () => [],
    onDropped: () => undefined,
    onDeleted: () => undefined,
  }
}
