/** A manifest as its differences from another. That of 30,000 files has 3 MB, and a push mostly changes a few entries. */
import { LIMITS, nameOf } from './manifest.ts'

/** Pieces of the new text: a text, or the start and the end of a range of bytes in the old text. */
type Patch = (string | readonly [start: number, end: number])[]

/** Stands between two entries. It does no harm that a path may contain it, too. */
const SEAM = '"],["'
/** With more differences, an index of the old entries pays. */
const SEARCHES_MAX = 30

export function patchOf(base: Buffer, text: Buffer): Buffer {
  // In Latin-1, a character is a byte.
  const old = base.toString('latin1').split(SEAM)
  const starts = [0]
  for (const piece of old) starts.push(starts.at(-1)! + piece.length + SEAM.length)
  const patch: (string | [number, number])[] = []
  let indexes: Map<string, number> | undefined
  let next = 0
  const indexOf = (piece: string): number => {
    if (old[next] === piece) return next
    if (patch.length < SEARCHES_MAX) return old.indexOf(piece)
    indexes ??= new Map(old.map((each, i) => [each, i]))
    return indexes.get(piece) ?? -1
  }
  for (const piece of text.toString('latin1').split(SEAM)) {
    const i = indexOf(piece)
    const last = patch.at(-1)
    if (i === -1) patch.push(piece)
    else if (Array.isArray(last) && i === next) last[1] = starts[i]! + piece.length
    else patch.push([starts[i]!, starts[i]! + piece.length])
    if (i !== -1) next = i + 1
  }
  return Buffer.from(JSON.stringify(patch))
}

/** Undefined: the result is not the manifest of the release, as when `base` is damaged. */
export function patched(base: Buffer, patch: Buffer, release: string): Buffer | undefined {
  const seam = Buffer.from(SEAM)
  const pieces = (JSON.parse(patch.toString()) as Patch).flatMap((each) => [
    seam,
    typeof each === 'string' ? Buffer.from(each, 'latin1') : base.subarray(...each),
  ])
  if (pieces.reduce((sum, { length }) => sum + length, 0) > LIMITS.manifestBytes) return undefined
  const text = Buffer.concat(pieces.slice(1))
  return nameOf(text) === release ? text : undefined
}
