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
}

/** A part of Aries that runs in the seeded simulation. */
export interface SimArea {
  readonly name: string
  /** Description for `--help`, in one line. */
  readonly about: string
  /** Must depend only on `seed` and `quick`: no real clock and no real randomness. */
  runSeed(seed: number, options: { quick: boolean }): SeedResult | Promise<SeedResult>
}
