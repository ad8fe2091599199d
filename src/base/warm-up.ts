/** The longest time that a front or a pool prepares for its first requests. */
export const WARM_UP_MS_MAX = 3_000

/** False for tests, which start many members and do not care about their first seconds. */
export function warmsUp(): boolean {
  return process.env['ARIES_WARM_UP'] !== 'off'
}
