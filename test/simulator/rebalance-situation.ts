/** Situations of workers and nodes, as data, and how they are drawn from a seed. */
import { type Random, randomInt } from '../../src/base/world.ts'

export interface Situation {
  /**
   * `equal`, `unequal`: each node has a machine. `shared`: all are on one, and read its figures. `containers`: all are
   * on one, each under a quota whose figures it reads.
   */
  readonly machines: 'equal' | 'unequal' | 'shared' | 'containers'
  readonly cores: number
  /** Busy threads of other programs on each machine, or on the first only. */
  readonly foreign: { readonly threads: number; readonly on: 'first' | 'all' }
  readonly nodes: number
  /** All workers together: cores of speed 1, and requests a second. */
  readonly work: number
  readonly perSecond: number
  readonly busy: number
  readonly idle: number
  /** The i-th busy worker costs in proportion to `i ** -skew`. */
  readonly skew: number
  readonly newsDelayMsMax: number
  /** One for each phase after the first: so many nodes join at once, or the oldest leaves (-1). */
  readonly changes: readonly number[]
}

/** The quota of a container, in cores. */
export const QUOTA = 0.5

export function drawSituation(random: Random): Situation {
  const pick = <T>(...choices: T[]): T => choices[randomInt(random, choices.length)]!
  const between = (least: number, most: number): number => least + (most - least) * random.next()
  const machines = pick('equal', 'equal', 'unequal', 'shared', 'containers' as const)
  const cores = pick(2, 2, 4, 8)
  const nodes = pick(2, 2, 3, 4, 6, 10)
  const isSaturated = random.next() < 0.15
  const ofNode = { equal: 1, unequal: 1, shared: Math.min(1, cores / nodes), containers: QUOTA }
  const busy = nodes * pick(20, 50, 50, 100)
  return {
    machines,
    cores,
    foreign: {
      threads: random.next() < 0.6 ? 0 : cores * pick(0.25, 0.5, 1, 4),
      on: pick('first', 'all' as const),
    },
    nodes,
    work: round(nodes * ofNode[machines] * (isSaturated ? between(1.5, 4) : between(0.15, 0.8))),
    perSecond: nodes * pick(50, 50, 100, 300),
    busy,
    idle: busy * pick(0, 1, 2),
    skew: round(between(0, 1)),
    newsDelayMsMax: pick(100, 300, 1_000),
    changes: [pick(1, 1, 2, 4), pick(1, 2, -1, -1)],
  }
}

function round(value: number): number {
  return Math.round(value * 100) / 100
}

export function describe(situation: Situation): string {
  const { machines, cores, foreign, nodes, work, perSecond, busy, idle, skew, changes } = situation
  const changed = changes.map((count) => (count < 0 ? 'one leaves' : `${count} join`))
  return [
    `${nodes} nodes (${machines}, ${cores} cores), then ${changed.join(', then ')}`,
    `${busy} busy workers (skew ${skew}) and ${idle} idle ones`,
    `${work} cores of work in ${perSecond} requests a second`,
    ...(foreign.threads > 0 ? [`${foreign.threads} foreign threads on ${foreign.on}`] : []),
    `reports up to ${situation.newsDelayMsMax} ms late`,
  ].join('; ')
}
