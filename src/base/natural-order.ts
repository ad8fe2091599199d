/** An id has no more characters. */
const DIGITS_MAX = 32

/** Orders ids and versions by their numbers: `n9` before `n10`. `localeCompare` would first load its tables, for 50 ms. */
export function compareNaturally(a: string, b: string): number {
  const [first, second] = [padded(a), padded(b)]
  return Number(first > second) - Number(first < second)
}

function padded(text: string): string {
  return text.replace(/\d+/g, (digits) => digits.padStart(DIGITS_MAX, '0'))
}
