/** What the areas of `npm run score` offer. Each has a file of its name in `areas/`, which exports `situations`. */

export const AREAS = ['overload', 'targets', 'rebalancing', 'sickness', 'trials'] as const
export type Area = (typeof AREAS)[number]

/** The figures of one seed. Each seed of a situation has to give the same names. */
export interface Scores {
  /** From 0 to 1, and more is better. */
  readonly shares?: Readonly<Record<string, number>>
  /** Times and counts, of which less is better. They are compared as ratios, because the seeds differ widely in size. */
  readonly costs?: Readonly<Record<string, number>>
}

export interface Situation {
  readonly name: string
  /** It runs this many times the usual seeds, because it stands for many situations or its misses are rare. */
  readonly seedsFactor?: number
  /** Must depend only on the seed. */
  readonly run: (seed: number) => Scores
}

/** A situation as other threads know it. */
export interface Listed {
  readonly area: Area
  readonly name: string
  readonly seedsFactor: number
}

export const titleOf = ({ area, name }: Listed): string => `${area}: ${name}`
