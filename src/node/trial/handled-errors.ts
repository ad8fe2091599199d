/** Keeps the errors that methods throw by design out of a trial, for as long as their callers handle them. Pure. */
import type { NodeReport, Side, Tally } from '../../wire/trial.ts'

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

type Ends = Record<Side, { answers: number; refusals: number }>

export class HandledErrors {
  readonly #accounts = new Map<string, Account>()
  /** By class and method. */
  readonly #ends = new Map<string, Ends>()

  /** Call it with the reports of a round before `excuse`. */
  add(reports: readonly NodeReport[], nowMs: number): void {
    for (const side of ['old', 'new'] as const)
      for (const tally of reports.flatMap(({ tallies }) => tallies[side])) this.#count(tally, side)
    const tallies = reports.flatMap(({ tallies }) => [...tallies.old, ...tallies.new])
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
    if (tally.methods?.some(({ method }) => this.#isBroken(tally.name, method))) return tally
    const { failedDurations: _, error, ...rest } = tally
    const failed = tally.failed - tally.refusals
    return { ...rest, failed, ...(failed > 0 && error !== undefined && { error }) }
  }

  #count({ name, methods = [] }: Tally, side: Side): void {
    for (const { method, answers, refusals } of methods) {
      const none = { old: { answers: 0, refusals: 0 }, new: { answers: 0, refusals: 0 } }
      const ends = this.#ends.get(`${name} ${method}`) ?? none
      this.#ends.set(`${name} ${method}`, ends)
      ends[side].answers += answers
      ends[side].refusals += refusals
    }
  }

  /** The method has mostly answered, and now it only refuses. Its callers may turn that into 404 for every client. */
  #isBroken(name: string, method: string): boolean {
    const { old, new: fresh } = this.#ends.get(`${name} ${method}`) ?? {}
    return (
      old !== undefined && old.answers > old.refusals && fresh?.answers === 0 && fresh.refusals > 0
    )
  }
}
