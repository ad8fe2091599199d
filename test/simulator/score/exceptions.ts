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
  '62efb7b7': {
    patches: [['test/simulator/trial-world.ts', 'node/deploy/course.ts', 'node/trial/course.ts']],
  },
}
