import { isDeepStrictEqual } from 'node:util'
import { hasKeys } from './keys.ts'
import type { Config } from './schema.ts'
import { storeAtStart } from './store.ts'

/** The sections that a running member does not reload. */
export const AT_START = {
  node: ['store', 'gossip', 'pool', 'host', 'calls', 'move', 'jobs', 'log', 'locale'],
  front: ['gossip', 'log'],
} as const satisfies Record<string, readonly (keyof Config)[]>

/** The keys of `front` that a front does not reload. */
export const FRONT_AT_START = ['shards', 'sockets'] as const

/** The keys of `host` that a node does reload, because they are defaults for classes. */
export const HOST_RELOADED: readonly string[] = ['queueMax', 'requestTimeoutMs']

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
  if (started.releases?.folder !== current.releases?.folder) changed.push('releases')
  if (hasKeys(started) !== hasKeys(current)) changed.push('key')
  if (role === 'front') {
    for (const name of FRONT_AT_START) {
      if (started.front[name] !== current.front[name]) changed.push(`front.${name}`)
    }
  }
  // A member that is removed from the map stops by itself.
  const own = entry(current)
  if (own !== undefined && !isDeepStrictEqual(entry(started), own))
    changed.push('its entry in the cluster file')
  if (changed.length === 0) return undefined
  return `a setting has changed in the configuration, and takes effect after a restart of this ${role}: ${changed.join(', ')}`
}

/** The part of a section that is only read at startup. */
function atStart(config: Config, name: keyof Config): unknown {
  if (name === 'store') return storeAtStart(config.store)
  if (name !== 'host') return config[name]
  return Object.fromEntries(
    Object.entries(config.host).filter(([key]) => !HOST_RELOADED.includes(key)),
  )
}
