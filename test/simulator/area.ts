/** The result of one seed. */
export interface SeedResult {
  /**
   * One sentence for each violation: what failed, where, and at which virtual time. Empty if
   * everything held.
   */
  readonly violations: readonly string[]
  /** Figures of the run. The command sums them over all seeds. */
  readonly stats: Readonly<Record<string, number>>
  /** Hash of all events (`Trace.hash`). */
  readonly traceHash: string
  /** The last trace lines before the first violation, if the area records them. */
  readonly trace?: readonly string[]
  /** In an area with rivals: our figure to that of the best one, and a sentence. The command prints the worst. */
  readonly standing?: { readonly loss: number; readonly text: string }
  /** Our figures as multiples of the best rival's, for `SimArea.ratiosMax`. */
  readonly ratios?: Readonly<Record<string, number>>
  /** Seconds until something happened; Infinity: it did not. The command prints their distribution. */
  readonly times?: Readonly<Record<string, number>>
}

/** The geometric means of a ratio over all seeds, and over the worst twentieth of them. */
export interface Distribution {
  readonly mean: number
  readonly worst: number
}

/** A part of Aries that runs in the seeded simulation. */
export interface SimArea {
  readonly name: string
  /** Description for `--help`, in one line. */
  readonly about: string
  /** Limits for the distribution of each of `SeedResult.ratios`. */
  readonly ratiosMax?: Readonly<Record<string, Distribution>>
  /** Must depend only on `seed` and `quick`: no real clock and no real randomness. */
  runSeed(seed: number, options: { quick: boolean }): SeedResult | Promise<SeedResult>
}
