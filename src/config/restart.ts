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

/** What neither role reloads: its `name` in the note, its `description` in the reference, and the value to compare. */
export const BOTH_AT_START: readonly {
  readonly name: string
  readonly description: string
  readonly read: (config: Config) => unknown
}[] = [
  { name: 'releases', description: '`releases.folder`', read: ({ releases }) => releases?.folder },
  { name: 'key', description: 'adding the first cluster key or removing the last', read: hasKeys },
]

/** No member reloads its own entry either. */
export const OWN_ENTRY = 'its entry in the cluster file'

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
  for (const { name, read } of BOTH_AT_START) {
    if (read(started) !== read(current)) changed.push(name)
  }
  if (role === 'front') {
    for (const name of FRONT_AT_START) {
      if (started.front[name] !== current.front[name]) changed.push(`front.${name}`)
    }
  }
  // A member that is removed from the map stops by itself.
  const own = entry(current)
  if (own !== undefined && !isDeepStrictEqual(entry(started), own)) changed.push(OWN_ENTRY)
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
