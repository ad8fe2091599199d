/** The parts of the schema that running members need. They are apart, so that the validator need not be loaded for them. */
import { posix } from 'node:path'

/** The most copies of a command on one node. */
export const COPIES_MAX = 64

export type LinkedFolder = string | { readonly path: string; readonly kind: 'cache' | 'shared' }

/** Without `./` and the slash at its end. */
export function linkedPathOf(written: LinkedFolder): string {
  return posix.normalize(typeof written === 'string' ? written : written.path).replace(/\/$/, '')
}
