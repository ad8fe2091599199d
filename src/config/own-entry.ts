/** The addresses and ports of the member that this process runs. */
import { isLoopback } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { checkJoining } from './joining.ts'
import { hasKeys } from './keys.ts'
import type { RunOptions } from './running.ts'
import type { Config, FrontEntry, NodeEntry } from './schema.ts'
import { bindOf, type OwnAddress, withOwnAddress } from './text/places.ts'

export interface OwnEntry<E> {
  /** The entry from the map, with the address of this process. */
  readonly entry: E
  /** Set if the map does not declare the member. */
  readonly joining: NodeEntry | undefined
  readonly own: OwnAddress | undefined
}

type EntryOptions = Pick<RunOptions, 'config' | 'id' | 'own' | 'joining'>

/**
 * Returns the entry of the member `id`. `joining` only counts if the map does not declare the
 * member. Throws `ARIES_E_CONFIG` if it cannot run with this configuration.
 */
export function ownEntry(role: 'node', given: EntryOptions): OwnEntry<NodeEntry>
export function ownEntry(role: 'front', given: EntryOptions): OwnEntry<FrontEntry>
export function ownEntry(
  role: 'node' | 'front',
  { config, id, own, joining }: EntryOptions,
): OwnEntry<FrontEntry> {
  const { map, mapFile } = config
  const declared = (role === 'node' ? map.nodes : map.fronts).find((member) => member.id === id)
  if (declared === undefined && joining) {
    checkJoining(config, joining)
    return { entry: joining, joining, own: undefined }
  }
  if (declared === undefined) throw unknown(role, id, config)
  const entry = withOwnAddress(declared, own ?? {})
  const exposed = [entry.host, bindOf(entry)].find((host) => !isLoopback(host))
  if (exposed !== undefined && !hasKeys(config)) {
    const words = `other machines can reach ${id} at ${exposed}, but no key is set; set \`key\` or \`keyFile\` in the configuration`
    throw new AriesError('ARIES_E_CONFIG', `${mapFile}: ${words}`)
  }
  return { entry, joining: undefined, own }
}

function unknown(role: 'node' | 'front', id: string, { map, mapFile }: Config): AriesError {
  const ids = map[`${role}s`].map((member) => member.id).join(', ') || 'none'
  return new AriesError(
    'ARIES_E_CONFIG',
    `${mapFile}: ${role}s: there is no ${role} "${id}" (it has ${ids}); add it to that file and raise \`epoch\`, or let it join with --advertise and --ports`,
  )
}
