/** What a trial knows about one kind of work. Pure. */
import {
  addTurns,
  type Comparison,
  type EventKind,
  noTurns,
  type Side,
  type Tally,
  type TurnTotals,
} from '../../wire/trial.ts'
import { WORKERS_MAX } from './probe.ts'
import { Suspicion } from './suspicion.ts'

/** The turns of one kind of a class or task. */
export class Group implements Comparison {
  readonly name: string
  readonly kind: EventKind
  readonly old = noTurns()
  readonly new = noTurns()
  readonly oldByWorker = new Map<string, TurnTotals>()
  readonly suspicions: readonly Suspicion[]
  /** The turns of the old code after an undo, and their first error. */
  readonly after: TurnTotals & { error?: string | undefined } = noTurns()

  constructor({ name, kind }: Tally) {
    this.name = name
    this.kind = kind
    const yardstick = { totals: this.old, byWorker: this.oldByWorker }
    this.suspicions = [new Suspicion('failures', yardstick), new Suspicion('latency', yardstick)]
  }

  count(tally: Tally, side: Side): void {
    addTurns(this[side], tally)
    const { worker } = tally
    if (side === 'new' || worker === undefined) return
    const own = this.oldByWorker.get(worker) ?? noTurns()
    addTurns(own, tally)
    this.oldByWorker.delete(worker)
    this.oldByWorker.set(worker, own)
    if (this.oldByWorker.size > WORKERS_MAX)
      this.oldByWorker.delete(this.oldByWorker.keys().next().value!)
  }
}
