import { hash } from 'node:crypto'

/** A number of 32 bits by which members compare what they run. It only has to show mistakes. */
export function fingerprintOf(parts: readonly string[]): number {
  return hash('sha256', parts.join('\n'), 'buffer').readUInt32BE()
}
