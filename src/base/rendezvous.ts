/** 32-bit FNV-1a with a final mix, because names may differ only at their end. `seed`: the hash of the text before. */
export function hashText(text: string, seed = 0x811c9dc5): number {
  let hash = seed
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return mix(hash)
}

/** Combines two hashes into one. */
export function combineHashes(a: number, b: number): number {
  return mix(mix(a ^ 0x9e3779b9) ^ b)
}

function mix(value: number): number {
  let hash = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}

/**
 * Rendezvous hashing (Thaler and Ravishankar 1998): all nodes with the same candidates pick the same one for
 * `name`. When a candidate disappears, only its names move to others.
 */
export function rendezvous<T>(
  name: string,
  candidates: Iterable<T>,
  idOf: (candidate: T) => string,
): T | undefined {
  let best: T | undefined
  let bestWeight = -1
  for (const candidate of candidates) {
    const weight = hashText(`${idOf(candidate)}\n${name}`)
    if (weight <= bestWeight) continue
    best = candidate
    bestWeight = weight
  }
  return best
}

/**
 * The score of a candidate for a name. The highest score wins, and each candidate gets names in proportion
 * to its weight (weighted rendezvous hashing, Schindelhauer and Schomaker 2005). `hash`: the hash of
 * candidate and name combined.
 */
export function rendezvousScore(hash: number, weight: number): number {
  return -weight / Math.log((hash + 0.5) / 0x1_0000_0000)
}
