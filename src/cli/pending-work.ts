/** The alarms and jobs that a store would run for the cluster that adopts it. No node may use the store meanwhile. */
import { AriesError } from '../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { JobTable } from '../node/jobs/job-table.ts'
import { ALARM_SECTION, ALARMS_SECTION, decodeAlarm, EXPIRY } from '../store/sections.ts'
import type { Store } from '../store/store.ts'

const ALL = Number.MAX_SAFE_INTEGER - 1
/** Only a node needs time to stop. A short lease lets an interrupted command run again at once. */
const LEASE_MS = 1_000

/** The workers with alarms of their code or of schedules, the earliest first. */
export async function* workersWithAlarms(store: Store): AsyncGenerator<WorkerId> {
  for (const { id } of await store.dueAlarms(0, ALL, ALL)) {
    let hasAlarm = false
    // The state may be larger than the memory.
    const set = (name: string, value: Uint8Array): void => {
      if (name === ALARM_SECTION) hasAlarm ||= decodeAlarm(value).attempts !== EXPIRY
      else hasAlarm ||= name === ALARMS_SECTION
    }
    const loaded = await store.load(id, async () => ({ set }))
    for (const { name, value } of loaded?.sections ?? []) set(name, value)
    if (hasAlarm) yield id
  }
}

/** Deletes all alarms, and ends all jobs. The store takes writes only from a node, so this acts as one. */
export async function dropPendingWork(
  store: Store,
  node: string,
): Promise<{ workers: number; jobs: number }> {
  // Nodes that were killed, or ran while the copy was made, still own their workers.
  for (const { id, incarnation } of await store.nodes()) await store.evict(id, incarnation)
  const incarnation = await store.register(node, LEASE_MS)
  const dropped = { workers: 0, jobs: 0 }
  try {
    for await (const id of workersWithAlarms(store)) {
      const fromEpoch = (await store.owner(id))!.epoch
      const claim = await store.claim({
        id,
        fromEpoch,
        node,
        incarnation,
        host: 0,
        mode: 'takeover',
      })
      if (!claim.ok) throw changedMeanwhile(formatWorkerId(id))
      const remove = [ALARM_SECTION, ALARMS_SECTION]
      const turn = { id, epoch: claim.epoch, seq: claim.seq + 1, set: [], remove }
      const [result] = await store.commit(node, incarnation, [turn])
      if (result !== 'ok') throw changedMeanwhile(formatWorkerId(id))
      dropped.workers++
    }
    const table = new JobTable({ store }, { node, incarnation: () => incarnation, queueMax: 0 })
    const end = {
      state: 'ended',
      endedMs: Date.now(),
      why: '`aries adopt-store` dropped it',
    } as const
    for (const job of await table.list('live', ALL))
      if (await table.change(job, { ...job.info, ...end })) dropped.jobs++
    return dropped
  } finally {
    await store.leave(node, incarnation)
  }
}

function changedMeanwhile(worker: string): AriesError {
  return new AriesError(
    'ARIES_E_STORE_OTHER',
    `a node has begun to use the store, so ${worker} keeps its alarms: stop all nodes, and run the command again`,
  )
}
