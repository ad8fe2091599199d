import { isDeepStrictEqual } from 'node:util'
import { hasKeys } from './keys.ts'
import type { Config } from './schema.ts'
import { storeAtStart } from './store.ts'

/** The sections that a running member does not reload. */
const AT_START = {
  node: ['store', 'gossip', 'pool', 'host', 'calls', 'move', 'jobs', 'log', 'locale'],
  front: ['gossip', 'log'],
} as const satisfies Record<string, readonly (keyof Config)[]>

/** A note for `aries status` if a change needs a restart to take effect. */
export function restartNote(
  role: 'node' | 'front',
  id: string,
  started: Config,
  current: Config,
): string | undefined {
  const entry = ({ map }: Config): unknown =>
    (role === 'node' ? map.nodes : map.fronts).find((member) => member.id === id)
  const changed: string[] = AT_START[role].filter(
    (name) => !isDeepStrictEqual(atStart(started, name), atStart(current, name)),
  )
  if (hasKeys(started) !== hasKeys(current)) changed.push('key')
  if (role === 'front') {
    for (const name of ['shards', 'sockets'] as const) {
      if (started.front[name] !== current.front[name]) changed.push(`front.${name}`)
    }
  }
  // A member that is removed from the map stops by itself.
  const own = entry(current)
  if (own !== undefined && !isDeepStrictEqual(entry(started), own))
    changed.push('its entry in the cluster file')
  if (changed.length === 0) return undefined
  return `changed in the configuration, takes effect after a restart of this ${role}: ${changed.join(', ')}`
}

/** The part of a section that is only read at startup. */
function atStart(config: Config, name: keyof Config): unknown {
  if (name === 'store') return storeAtStart(config.store)
  if (name !== 'host') return config[name]
  // These are defaults for classes, which are reloaded at runtime.
  const { queueMax: _, requestTimeoutMs: __, ...rest } = config.host
  return rest
}
