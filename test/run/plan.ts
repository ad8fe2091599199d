/** Decides from the record which units have to run, and in which order. */
import type { Verdict } from './record.ts'

export interface Standing {
  /** The last verdict with today's inputs. `due`: there is none. */
  readonly state: Verdict['outcome'] | 'due'
  /** Its last verdict is a failure, with whichever inputs. */
  readonly hasFailedLast: boolean
  /** When it last began. Empty if it never ran. */
  readonly beganAt: string
  /** What its last pass took. Without a pass, its longest run. */
  readonly seconds: number
  /** Its failures with today's inputs. A later pass shows that they were races. */
  readonly failures: readonly Verdict[]
}

/** `verdicts`: those of one unit, the oldest first. */
export function standingOf(verdicts: readonly Verdict[], inputs: string): Standing {
  const whole = verdicts.filter(({ outcome }) => outcome !== 'stopped')
  const current = whole.filter((verdict) => verdict.inputs === inputs)
  return {
    state: current.at(-1)?.outcome ?? 'due',
    hasFailedLast: whole.at(-1)?.outcome === 'failed',
    beganAt: verdicts.at(-1)?.beganAt ?? '',
    seconds:
      whole.findLast(({ outcome }) => outcome === 'passed')?.seconds ??
      Math.max(0, ...verdicts.map(({ seconds }) => seconds)),
    failures: current.filter(({ outcome }) => outcome === 'failed'),
  }
}

/** Failed units come first, and then those that have not run for the longest time. Equal units keep their order. */
export function inOrder<Unit>(units: readonly Unit[], standing: (unit: Unit) => Standing): Unit[] {
  const keyOf = ({ hasFailedLast, beganAt }: Standing): string =>
    `${hasFailedLast ? 0 : 1} ${beganAt}`
  return units
    .map((unit) => ({ unit, key: keyOf(standing(unit)) }))
    .toSorted((a, b) => Number(a.key > b.key) - Number(a.key < b.key))
    .map(({ unit }) => unit)
}
