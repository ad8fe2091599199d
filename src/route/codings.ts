/** Content codings that a client accepts (RFC 9110 §12.5.3). */

/** The codings that the front supports, best compression first. */
export const CODINGS = ['br', 'zstd', 'gzip'] as const
export type Coding = (typeof CODINGS)[number]

/** Returns those of `offered` that the client prefers over plain content, the best one first. */
export function acceptedCodings(
  acceptEncoding: string | undefined,
  offered: readonly Coding[] = CODINGS,
): readonly Coding[] {
  if (acceptEncoding === undefined || acceptEncoding === '') return []
  const weights = new Map<string, number>()
  for (const part of acceptEncoding.toLowerCase().split(',')) {
    const [name = '', ...parameters] = part.split(';').map((each) => each.trim())
    const weight = parameters.find((each) => each.startsWith('q='))?.slice(2)
    weights.set(name === 'x-gzip' ? 'gzip' : name, weight === undefined ? 1 : Number(weight))
  }
  const weightOf = (name: string): number => weights.get(name) ?? weights.get('*') ?? 0
  const plain = weights.get('identity') ?? 0
  return offered
    .filter((name) => weightOf(name) > 0 && weightOf(name) >= plain)
    .toSorted((a, b) => weightOf(b) - weightOf(a))
}
