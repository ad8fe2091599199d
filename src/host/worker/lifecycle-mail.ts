import { AriesError } from '../../base/errors.ts'
import { FROZEN_SECTION } from '../../store/sections.ts'
import type { StopReason } from '../../worker/worker.ts'
import type { OpenWorker } from './open-worker.ts'
import { InternalMail } from './turns/internal-mail.ts'
import type { Mail } from './turns/mailbox.ts'

/** Freezes or thaws a worker, within a turn. */
export function setFrozen({ frozen, state }: OpenWorker, freeze: boolean): void {
  if (freeze !== frozen) state.setReserved(FROZEN_SECTION, freeze ? new Uint8Array() : undefined)
}

/** The first turn of an opened worker, for its `start`. `onEnd` gets the error if the next turn has to try again. */
export function startMail(
  { name }: Pick<OpenWorker, 'name'>,
  nowMs: number,
  onEnd: (error?: AriesError) => void,
): Mail {
  return new InternalMail(nowMs, {
    mayOnlyRead: true,
    succeed: () => onEnd(),
    fail: onEnd,
    moved: () =>
      onEnd(
        new AriesError(
          'ARIES_E_NOT_OWNER',
          `the worker ${name} has just moved to another node or process; try again`,
        ),
      ),
  })
}

/** The turn of an operator's command. It runs no author code, not even `start`. */
export function operatorMail(
  worker: OpenWorker,
  nowMs: number,
  change: () => void,
  onEnd: (error?: AriesError) => void,
): Mail {
  const mail: Mail = startMail(worker, nowMs, onEnd)
  const traits = { isExclusive: true, whenFrozen: 'runs', inOutage: 'refused' } as const
  return Object.assign(mail, traits, { run: change })
}

/** The last turn of a worker that is closed or falls asleep. It may change the state. */
export function stopMail(
  worker: OpenWorker,
  nowMs: number,
  reason: StopReason,
  done: () => void,
): Mail {
  let ran = false
  return new InternalMail(nowMs, {
    isExclusive: true,
    inOutage: 'runs',
    run: (instance) => {
      ran = true
      // No turn may follow. `done` is called when everything is committed, even if `stop` throws.
      worker.pause(done)
      return instance.stop?.(reason)
    },
    fail: () => {
      if (!ran || worker.dropped) done()
    },
    moved: done,
  })
}

/** Calls `stop`, then `done` when the worker can be released. New mail wakes it instead. */
export function fallAsleep(worker: OpenWorker, nowMs: number, done: () => void): void {
  if (!worker.instance.hasStop) {
    done()
    return
  }
  const onStopped = (): void => {
    if (worker.dropped) return
    // Not free: mail arrived in the meantime, or a move began and needs the worker.
    if (worker.isFree) done()
    else worker.resume()
  }
  worker.stopped = true
  worker.offer(stopMail(worker, nowMs, 'asleep', onStopped), true)
}
