/** What it takes to score today's situations on an older commit. Entries are kept by commit, so a new release begins with none. */

export interface Exceptions {
  /**
   * They fit today's simulator to the interfaces of that commit, and must leave the situations as they are. A text
   * that the file does not have is an error.
   */
  readonly patches?: readonly (readonly [file: string, text: string, replacement: string])[]
  /** Why an area, or `area: situation`, cannot be compared. The report still names it. This excuses no worse score. */
  readonly excused?: Readonly<Record<string, string>>
}

export const EXCEPTIONS: Readonly<Record<string, Exceptions>> = {
  // In 0.7.0, a node is only suspect or not, and a move that gives way ends its batch.
  '13f7177d': {
    patches: [
      [
        'test/simulator/gain/node.ts',
        'doubtOf(peer, this.#clock.nowMs(), undefined, workers) !== undefined',
        'isSuspect(peer, this.#clock.nowMs())',
      ],
      [
        'test/simulator/gain/cluster.ts',
        'from.rebalancer.skipped(move)',
        'return from.rebalancer.giveUp(batch)',
      ],
    ],
  },
  // The gate of 0.6.0 has no judge, whose invariant the simulator checks.
  '7bd04193': {
    patches: [
      ['test/simulator/overload/run.ts', 'check.onRefused()', '{}'],
      ['test/simulator/overload/run.ts', 'check.look(clock.nowMs(), hasQueue)', '{}'],
    ],
  },
}
