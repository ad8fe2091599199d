/** The edit distance of two words, where swapping adjacent letters counts as one edit. */
function distance(a: string, b: string): number {
  let before: number[] = []
  let last = Array.from({ length: b.length + 1 }, (_, column) => column)
  for (let i = 1; i <= a.length; i++) {
    const row = [i]
    for (let j = 1; j <= b.length; j++) {
      const replaced = last[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1)
      row[j] = Math.min(replaced, last[j]! + 1, row[j - 1]! + 1)
      const swapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
      if (swapped) row[j] = Math.min(row[j]!, before[j - 2]! + 1)
    }
    before = last
    last = row
  }
  return last[b.length]!
}

export function suggest(
  word: string,
  candidates: Iterable<string>,
  editsMax = Number.POSITIVE_INFINITY,
): string | undefined {
  const small = word.slice(0, 64).toLowerCase()
  let best: string | undefined
  let bestDistance = Math.min(editsMax, Math.max(1, Math.floor(small.length / 3))) + 1
  for (const candidate of candidates) {
    const editDistance = distance(small, candidate.toLowerCase())
    if (editDistance < bestDistance) {
      best = candidate
      bestDistance = editDistance
    }
  }
  return best
}

/** The `count` candidates that are most like the word, the nearest first. */
export function nearest(word: string, candidates: readonly string[], count: number): string[] {
  const small = word.slice(0, 64).toLowerCase()
  // Relative to the length, or short names would be near to every word.
  const gap = (name: string): number =>
    distance(small, name.toLowerCase()) / Math.max(small.length, name.length)
  return candidates.toSorted((a, b) => gap(a) - gap(b)).slice(0, count)
}
