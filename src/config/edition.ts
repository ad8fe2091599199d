/**
 * The defaults that `edition` chooses. A better default that a released program could notice is switched on here. No
 * other code asks for the edition: it reads the settings.
 */
import type { Lifecycle } from './schema/classes.ts'
import type { PushDefaults } from './schema/push.ts'

interface EditionDefaults extends PushDefaults {
  readonly finishTimeoutMs: number | undefined
  readonly lifecycle: Lifecycle
}

export const EDITIONS: Readonly<Record<number, EditionDefaults>> = {
  1: {
    finishTimeoutMs: undefined,
    lifecycle: 'embedded',
    workingDirectory: 'member',
    nodeEnv: undefined,
    keepAssetsMs: 0,
    sparePackages: 'travel',
    rollout: 'serial',
    missingFiles: 'warn',
  },
  2: {
    finishTimeoutMs: 300_000,
    lifecycle: 'start-first',
    workingDirectory: 'release',
    nodeEnv: 'production',
    keepAssetsMs: 86_400_000,
    sparePackages: 'stay',
    rollout: 'parallel',
    missingFiles: 'ask',
  },
}
