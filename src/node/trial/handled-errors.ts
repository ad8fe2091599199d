/** Keeps the errors that methods throw by design out of a trial, for as long as their callers handle them. Pure. */
import type { Tally } from '../../wire/trial.ts'

/** A caller has this long to end, and so to show that it has handled the error. */
const CALLER_MS = 5_000
/** Callers also fail for other reasons. With a lower part, errors that reach clients could hide among the handled errors. */
const HANDLED_PART_MIN = 0.9

/** The refusals of one class, with the old and the new code together: a caller does not know which code it has called. */
interface Account {
  readonly recent: { readonly refusals: number; readonly atMs: number }[]
  /** The refusals that are no longer recent. */
  due: number
  handled: number
}

export class HandledErrors {
  readonly #accounts = new Map<string, Account>()

  /** Call it with the tallies of a round before `excuse`. */
  add(tallies: readonly Tally[], nowMs: number): void {
    for (const { name, refusals = 0, handled = 0 } of tallies) {
      if (refusals + handled === 0) continue
      const account = this.#accounts.get(name) ?? { recent: [], due: 0, handled: 0 }
      this.#accounts.set(name, account)
      account.handled += handled
      if (refusals > 0) account.recent.push({ refusals, atMs: nowMs })
    }
    for (const account of this.#accounts.values()) {
      while (account.recent[0] && nowMs - account.recent[0].atMs >= CALLER_MS)
        account.due += account.recent.shift()!.refusals
    }
  }

  /** Returns the tally in which handled refusals count as successful turns. */
  excuse(tally: Tally): Tally {
    const { handled = 0, due = 0 } = this.#accounts.get(tally.name) ?? {}
    if (!tally.refusals || handled === 0 || handled < HANDLED_PART_MIN * due) return tally
    const { failedDurations: _, error, ...rest } = tally
    const failed = tally.failed - tally.refusals
    return { ...rest, failed, ...(failed > 0 && error !== undefined && { error }) }
  }
}
