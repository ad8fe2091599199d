/** A worker without state keeps its replies until they expire. A hidden alarm then wakes it to be deleted. */
import type { Clock } from '../../../base/world.ts'
import { ALARM_SECTION, decodeAlarm, EXPIRY, encodeAlarm } from '../../../store/sections.ts'
import type { SectionState } from '../../../worker/state.ts'
import { InternalMail } from '../turns/internal-mail.ts'
import type { Mail } from '../turns/mailbox.ts'
import { isReplies, type Replies } from '../turns/replies.ts'

interface WorkerParts {
  readonly state: SectionState
  readonly replies: Replies
}

/** Whether the worker has nothing but replies. */
export function isVacant(state: SectionState): boolean {
  if (state.size > 0) return false
  for (const name of state.sections.keys()) {
    if (!isReplies(name) && !isExpiry(name, state)) return false
  }
  return true
}

/** Whether the worker has nothing but replies, and no alarm for their end. */
export function hasLeftovers({ state }: Pick<WorkerParts, 'state'>): boolean {
  return state.sections.size > 0 && isVacant(state) && !state.sections.has(ALARM_SECTION)
}

function isExpiry(name: string, { sections }: SectionState): boolean {
  return name === ALARM_SECTION && decodeAlarm(sections.get(name)!).attempts === EXPIRY
}

/** The turn that removes expired replies, or sets the alarm for their end. */
export function leftoversMail(worker: WorkerParts, clock: Clock): Mail {
  const run = (): void => {
    // Events may have arrived before this turn.
    if (!hasLeftovers(worker)) return
    const { state, replies } = worker
    const { expireMs } = replies
    if (expireMs === undefined || expireMs < clock.wallMs()) {
      replies.clear()
      return
    }
    const dueMs = Math.ceil(expireMs) + 1
    state.setReserved(ALARM_SECTION, encodeAlarm({ dueMs, atMs: dueMs, attempts: EXPIRY }))
  }
  return new InternalMail(clock.nowMs(), {
    whenFrozen: 'runs',
    run,
    undone: () => worker.replies.undone(),
  })
}
