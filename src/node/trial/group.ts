/** What a trial knows about one kind of work. Pure. */
import { differs, SUSPICIOUS_SURPRISE } from '../../base/evidence.ts'
import {
  addTurns,
  type Comparison,
  type EventKind,
  noTurns,
  type Side,
  type Tally,
  type TurnTotals,
} from '../../wire/trial.ts'
import { unservedOf } from './measures.ts'
import { Outage } from './outage.ts'
import { WORKERS_MAX } from './probe.ts'
import { Suspicion } from './suspicion.ts'

/** Code that has had so many turns is compiled, and has opened its connections. */
const WARM_TURNS = 300

/** The turns of one kind of a class or task. */
export class Group implements Comparison {
  readonly name: string
  readonly kind: EventKind
  readonly old = noTurns()
  readonly new = noTurns()
  readonly oldByWorker = new Map<string, TurnTotals>()
  /** The turns of the old code before the new code had any work, and since then. */
  readonly #oldParts = { early: noTurns(), late: noTurns() }
  readonly #metWorkers = new Set<string>()
  readonly suspicions: readonly Suspicion[]
  readonly outage = new Outage()
  /** The turns of the old code after an undo, and their first error. */
  readonly after: TurnTotals & { error?: string | undefined } = noTurns()

  constructor({ name, kind }: Tally) {
    this.name = name
    this.kind = kind
    const yardstick = { totals: this.old, byWorker: this.oldByWorker }
    this.suspicions = [new Suspicion('failures', yardstick), new Suspicion('latency', yardstick)]
  }

  /** Whether the new code may be slow only because it has hardly run. Such turns end, unlike those of code that hangs. */
  get mayBeCold(): boolean {
    const { turns, overdue = 0, overdueEnded = 0 } = this.new
    return turns < WARM_TURNS && overdue <= 2 * overdueEnded
  }

  /** How often the old code leaves turns unserved, without trouble that came or went during the trial. */
  get lastingOldRate(): number {
    const [early, late] = [unservedOf(this.#oldParts.early), unservedOf(this.#oldParts.late)]
    // A turn that hung early and has ended since counts only in the sum.
    const rates = differs(early, late, SUSPICIOUS_SURPRISE) ? [early.rate, late.rate] : []
    return Math.min(unservedOf(this.old).rate, ...rates)
  }

  /** The same for the workers that have had the new code, too. */
  get metOldRate(): number {
    const met = noTurns()
    for (const worker of this.#metWorkers) addTurns(met, this.oldByWorker.get(worker) ?? noTurns())
    return Math.min(this.lastingOldRate, unservedOf(met).rate)
  }

  /** `isEarly`: the new code has had no work of any kind yet. */
  count(tally: Tally, side: Side, isEarly: boolean): void {
    addTurns(this[side], tally)
    const { worker } = tally
    if (side === 'old') addTurns(this.#oldParts[isEarly ? 'early' : 'late'], tally)
    else if (worker !== undefined && this.#metWorkers.size < WORKERS_MAX)
      this.#metWorkers.add(worker)
    if (side === 'new' || worker === undefined) return
    const own = this.oldByWorker.get(worker) ?? noTurns()
    addTurns(own, tally)
    this.oldByWorker.delete(worker)
    this.oldByWorker.set(worker, own)
    if (this.oldByWorker.size > WORKERS_MAX)
      this.oldByWorker.delete(this.oldByWorker.keys().next().value!)
  }
}
