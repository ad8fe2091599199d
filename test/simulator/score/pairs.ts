/** Runs each seed on both sides. */
import type { Side } from './side.ts'
import { type Listed, type Scores, titleOf } from './situation.ts'

/** If the checkout fails on more of the seeds, the situation is not compared, because those that are left may be the easy ones. */
const LOST_SHARE_MAX = 0.1

export interface Pair<T> {
  readonly release: T
  readonly checkout: T
}

/** The two sides take turns, so a lane needs one core. */
export type Lane = Pair<Pick<Side, 'run'>>

/** Something that has no score. */
export interface Gap {
  /** `fails`: only the checkout does. `left out`: some seeds on which the release fails. */
  readonly kind: 'fails' | 'not compared' | 'left out'
  /** That of a situation, or the name of an area. */
  readonly title: string
  readonly text: string
}

export interface Round {
  readonly lanes: readonly Lane[]
  readonly seedsOf: (situation: Listed) => number[]
  readonly onProgress: (done: number, all: number, situation: Listed) => void
}

/** The pairs are in the order of their seeds. A situation that cannot be compared has no entry. */
export async function runPairs(
  situations: readonly Listed[],
  { lanes, seedsOf, onProgress }: Round,
): Promise<{ pairs: Map<Listed, Pair<Scores>[]>; gaps: Gap[] }> {
  const all = situations.reduce((sum, situation) => sum + seedsOf(situation).length, 0)
  const pairs = new Map<Listed, Pair<Scores>[]>()
  const gaps: Gap[] = []
  let done = 0
  for (const situation of situations) {
    const seeds = seedsOf(situation)
    const queue = [...seeds]
    const results = new Map<number, Pair<Scores | Error>>()
    let lost = 0
    const isLost = (): boolean => lost > LOST_SHARE_MAX * seeds.length
    const work = async (lane: Lane): Promise<void> => {
      for (let seed = queue.shift(); seed !== undefined && !isLost(); seed = queue.shift()) {
        const release = await attempt(lane.release, situation, seed)
        const result = { release, checkout: await attempt(lane.checkout, situation, seed) }
        results.set(seed, result)
        if (result.checkout instanceof Error) lost++
        onProgress(done + results.size, all, situation)
      }
    }
    await Promise.all(lanes.map(work))
    done += seeds.length
    const sorted = [...results].sort(([a], [b]) => a - b)
    const whole = sorted.map(([, result]) => result).filter(isWhole)
    // A fault of the release is not held against the checkout. If no seed runs, though, the simulator does not fit the release.
    const isCompared = !isLost() && whole.length > 0
    gaps.push(...gapsOf(titleOf(situation), sorted, !isCompared))
    if (isCompared) pairs.set(situation, whole)
  }
  return { pairs, gaps }
}

function isWhole(result: Pair<Scores | Error>): result is Pair<Scores> {
  return !(result.release instanceof Error || result.checkout instanceof Error)
}

async function attempt(
  side: Lane['release'],
  situation: Listed,
  seed: number,
): Promise<Scores | Error> {
  try {
    const scores = await side.run(situation, seed)
    const entries = Object.entries({ ...scores.shares, ...scores.costs })
    if (entries.length === 0) return new Error('it gives no score')
    const [name, value] = entries.find(([, each]) => !(Number.isFinite(each) && each >= 0)) ?? []
    return name === undefined ? scores : new Error(`the score "${name}" is ${value}`)
  } catch (error) {
    return error instanceof Error ? error : new Error(String(error))
  }
}

interface Failure {
  readonly seed: number
  readonly kind: Gap['kind']
  readonly who: string
  readonly error: Error
}

function gapsOf(title: string, results: [number, Pair<Scores | Error>][], isLost: boolean): Gap[] {
  const failures = results.flatMap(([seed, { release, checkout }]): Failure[] => {
    if (release instanceof Error) {
      const who = checkout instanceof Error ? 'both sides fail' : 'the release fails'
      const kind = isLost ? 'not compared' : 'left out'
      return [{ seed, kind, who, error: checkout instanceof Error ? checkout : release }]
    }
    return checkout instanceof Error
      ? [{ seed, kind: 'fails', who: 'the checkout fails', error: checkout }]
      : []
  })
  return Array.from(Map.groupBy(failures, ({ who }) => who).values(), (alike): Gap => {
    const { kind, who, error } = alike[0]!
    const seeds = alike.map(({ seed }) => `seed ${seed}`).join(', ')
    return { kind, title, text: `${who} on ${seeds}: ${error.message}` }
  })
}
