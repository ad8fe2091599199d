/** Carries `--finish-timeout` to the members that a command addresses. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterInfo, ClusterMember } from '../../admin/api.ts'
import { adminAddressOf, harmless } from '../../admin/text.ts'
import { type AriesError, toAriesError } from '../../base/errors.ts'
import { ORDER_LEASE_MS } from '../../base/finish-time.ts'
import type { FinishOptions } from '../terminal/options.ts'
import { remark } from '../terminal/output.ts'
import { AdminClient } from './client.ts'
import { type KeySource, localKeys } from './cluster-keys.ts'

const REPEAT_MS = ORDER_LEASE_MS / 5
/** A member that hangs must not hold up the command. It gets the order when it answers again. */
const ANSWER_MS = 2_000

interface Scope {
  readonly isAddressed: (member: ClusterMember, cluster: ClusterInfo) => boolean
  /** Only this worker of those members, as `class/key`. */
  readonly worker?: string
  readonly keys?: KeySource
}

/**
 * Runs the `work` of a command. With the flag, all waits of the addressed members end at the deadline: those that run
 * already, and those that begin during `work`.
 */
export async function withDeadline<T>(
  { admin, finishTimeout, json }: FinishOptions,
  { isAddressed, worker, keys = localKeys() }: Scope,
  work: () => Promise<T>,
): Promise<T> {
  if (finishTimeout === undefined) return work()
  const deadlineMs = performance.now() + finishTimeout
  const command = randomUUID()
  const asked = new AdminClient(admin, keys)
  const fronts = new Map<string, AdminClient>()
  let repeating: NodeJS.Timeout | undefined
  const warn = (who: string, why: string): void => {
    if (!json) remark(harmless(`warning: --finish-timeout has not reached ${who}: ${why}`))
  }
  try {
    // A member that waits for a release lists no members, and a push is the way out.
    const cluster = await asked.call('cluster').catch((error: AriesError) => {
      if (error.code !== 'ARIES_E_NO_TARGET') throw error
      warn('any member', `the member at ${admin} waits for its first release`)
    })
    if (!cluster) return await work()
    const members = cluster.members.filter((member) => isAddressed(member, cluster))
    for (const member of members)
      if (member.role === 'front')
        fronts.set(member.id, new AdminClient(adminAddressOf(member), keys, member.id))
    /** Resolves with the reason if the member has not taken the order. */
    const tell = ({ id }: ClusterMember, isOver = false): Promise<string | undefined> => {
      const leftMs = Math.max(0, Math.round(deadlineMs - performance.now()))
      const order = { id, command, leftMs, worker, isOver }
      const answer = fronts.get(id)?.call('frontDeadline', order) ?? asked.call('deadline', order)
      return Promise.race([
        answer.then(
          () => undefined,
          (error) => toAriesError(error).message,
        ),
        sleep(ANSWER_MS, 'it does not answer', { ref: false }),
      ])
    }
    const failures = await Promise.all(members.map((member) => tell(member)))
    for (const [i, { id, state }] of members.entries())
      if (failures[i] !== undefined && state === 'alive') warn(id, failures[i])
    repeating = setInterval(() => {
      for (const member of members) void tell(member)
    }, REPEAT_MS)
    return await work().finally(() => Promise.all(members.map((member) => tell(member, true))))
  } finally {
    clearInterval(repeating)
    await Promise.all([asked, ...fronts.values()].map((client) => client.close()))
  }
}
