/**
 * Finds the scores that are worse beyond chance, in two rounds. The first only picks suspects, and the second judges
 * them on other seeds. So most seeds go to where there is doubt, and the correction counts the suspects alone.
 */
import { isBeyondChance } from './chance.ts'
import { type Gap, type Lane, type Pair, type Round, runPairs } from './pairs.ts'
import { type Listed, type Scores, titleOf } from './situation.ts'

/** A lower limit would overlook losses that show on few seeds. A higher one would only take more time. */
const SUSPECT_CHANCE_MAX = 0.2
/** A suspect gets this many times the seeds of the first round. */
export const SECOND_ROUND_FACTOR = 5
/** The chance that a run lists anything although no score is worse. The suspects share it (Bonferroni). */
export const FALSE_ALARM_CHANCE_MAX = 0.01

export interface Plan {
  readonly lanes: readonly Lane[]
  readonly from: number
  readonly seeds: number
  readonly onProgress: Round['onProgress']
}

/** One score of one situation, with its means in the last round that it took part in. */
export interface Row extends Pair<number> {
  readonly title: string
  readonly score: string
  readonly kind: keyof Scores
  readonly seeds: number
  /** `equal`: on every seed. `cleared`: it was a suspect. */
  readonly verdict: 'equal' | 'not suspected' | 'cleared' | 'worse'
}

export interface Comparison {
  readonly rows: Row[]
  readonly gaps: Gap[]
}

/** The scales on which scores are averaged. The logarithm adds 1, because a count may be 0. */
const SCALES = {
  shares: { to: (share: number) => share, back: (share: number) => share, lossSign: -1 },
  costs: { to: Math.log1p, back: Math.expm1, lossSign: 1 },
}

interface Measured {
  readonly situation: Listed
  readonly row: Omit<Row, 'verdict'>
  readonly losses: number[]
}

export async function compare(situations: readonly Listed[], plan: Plan): Promise<Comparison> {
  const gaps: Gap[] = []
  const measure = async (some: readonly Listed[], skipped: number, count: number) => {
    const seedsOf = ({ seedsFactor }: Listed): number[] =>
      Array.from({ length: count * seedsFactor }, (_, i) => plan.from + skipped * seedsFactor + i)
    const round = await runPairs(some, { ...plan, seedsOf })
    gaps.push(...round.gaps)
    return [...round.pairs].flatMap(([situation, pairs]) => scoresOf(situation, pairs, gaps))
  }
  const first = await measure(situations, 0, plan.seeds)
  const suspects = first.filter(({ losses }) => isBeyondChance(losses, SUSPECT_CHANCE_MAX))
  const suspected = [...new Set(suspects.map(({ situation }) => situation))]
  const second = await measure(suspected, plan.seeds, SECOND_ROUND_FACTOR * plan.seeds)
  const rows = first.flatMap((measured): Row[] => {
    const { situation, row, losses } = measured
    if (!suspects.includes(measured)) {
      return [{ ...row, verdict: losses.every((loss) => loss === 0) ? 'equal' : 'not suspected' }]
    }
    const again = second.find((it) => it.situation === situation && it.row.score === row.score)
    // A gap says why.
    if (!again) return []
    const isWorse = isBeyondChance(again.losses, FALSE_ALARM_CHANCE_MAX / suspects.length)
    return [{ ...again.row, verdict: isWorse ? 'worse' : 'cleared' }]
  })
  return { rows, gaps }
}

function scoresOf(situation: Listed, pairs: readonly Pair<Scores>[], gaps: Gap[]): Measured[] {
  const title = titleOf(situation)
  return (['shares', 'costs'] as const).flatMap((kind) => {
    const { to, back, lossSign } = SCALES[kind]
    const names = pairs.flatMap((it) => Object.keys({ ...it.release[kind], ...it.checkout[kind] }))
    return [...new Set(names)].flatMap((score): Measured[] => {
      const valuesOf = (side: keyof Lane): number[] =>
        pairs.map((pair) => to(pair[side][kind]?.[score] ?? Number.NaN))
      const [release, checkout] = [valuesOf('release'), valuesOf('checkout')]
      const losses = checkout.map((value, i) => lossSign * (value - release[i]!))
      if (losses.some(Number.isNaN)) {
        gaps.push({ kind: 'not compared', title, text: `some seeds lack the score "${score}"` })
        return []
      }
      const seeds = pairs.length
      const mean = (values: number[]): number => back(values.reduce((a, b) => a + b) / seeds)
      const row = { title, score, kind, seeds, release: mean(release), checkout: mean(checkout) }
      return [{ situation, row, losses }]
    })
  })
}
