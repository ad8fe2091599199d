import t, { type Test } from 'tap'

/** Each step needs the steps before it, so it is skipped after a failure. */
export async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { timeout: 0, skip: !t.passing() }, run)
}
