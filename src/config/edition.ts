/**
 * The defaults that `edition` chooses. A better default that a released program could notice is switched on here. No
 * other code asks for the edition: it reads the settings.
 */
import type { Lifecycle } from './schema/classes.ts'

interface EditionDefaults {
  readonly finishTimeoutMs: number | undefined
  readonly lifecycle: Lifecycle
}

export const EDITIONS: Readonly<Record<number, EditionDefaults>> = {
  1: { finishTimeoutMs: undefined, lifecycle: 'embedded' },
  2: { finishTimeoutMs: 300_000, lifecycle: 'start-first' },
}
