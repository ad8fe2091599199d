import { dirname, resolve } from 'node:path'
import { formatAddress, parseAddress } from '../base/address.ts'
import { ConfigDocument } from './document.ts'
import { isAbsent, standaloneMap } from './standalone.ts'
import { type Environment, interpolate } from './text/interpolate.ts'
import { adminHostOf } from './text/places.ts'
import { type KeyPath, Problems } from './text/problems.ts'
import { isSshDestination, SSH_DESTINATION_WORDS } from './text/ssh-destination.ts'

export interface AdminSource {
  readonly configFile: string
  /** Overrides the map file that the configuration names. */
  readonly mapFile?: string
  readonly env?: Environment
}

/**
 * Returns the admin addresses of the members in the configuration, fronts first. Throws `ARIES_E_CONFIG` if the
 * files do not contain that of the first one, because a default address could belong to another cluster. The rest of
 * the files may be invalid, and other environment variables may be unset.
 */
export async function adminsOf({
  configFile,
  ...options
}: AdminSource): Promise<[string, ...string[]]> {
  const { env = process.env } = options
  const problems = new Problems(configFile)
  const read = async (file: string, only: readonly string[]): Promise<ConfigDocument> => {
    const document = await ConfigDocument.read(file, undefined, problems, only)
    if (document === undefined) throw problems.toError()
    return document
  }
  let { mapFile } = options
  if (mapFile === undefined) {
    const document = await read(configFile, ['map'])
    const named = textOf(document, ['map'], document.setting('map'), env) ?? './cluster.yaml'
    mapFile = resolve(dirname(configFile), named)
  }
  let standalone: ConfigDocument | undefined
  if (options.mapFile === undefined && isAbsent(mapFile)) {
    // A front keeps running while its routes are not valid YAML.
    const whole = await ConfigDocument.read(configFile, undefined, new Problems(configFile))
    standalone = standaloneMap(
      whole ?? (await read(configFile, ['map', 'admin'])),
      mapFile,
      problems,
    )
  }
  const map = standalone ?? (await read(mapFile, ['fronts', 'nodes']))
  const addressOf = ([path, member]: readonly [KeyPath, unknown]): string | undefined => {
    const before = problems.count
    const at = (key: string): string | undefined =>
      textOf(map, [...path, key], Object(member)[key], env)
    const adminHost = at('adminHost')
    const host = adminHostOf({ host: at('host') ?? '', ...(adminHost && { adminHost }) })
    const port = at('admin')
    const address = host && port ? formatAddress(host, Number(port)) : ''
    return problems.count === before && parseAddress(address) ? address : undefined
  }
  const [first = [['nodes', 0], {}], ...others] = [...map.list('fronts'), ...map.list('nodes')]
  const address = addressOf(first)
  if (problems.count === 0 && address === undefined)
    map.add(first[0], 'needs a host and an admin port, so that this command can reach the cluster')
  if (problems.count > 0) throw problems.toError()
  return [address!, ...others.flatMap((member) => addressOf(member) ?? [])]
}

/** The machines through which commands reach the cluster. Like `adminsOf`, it reads no other setting. */
export async function sshDestinationsOf(configFile: string): Promise<string[]> {
  const problems = new Problems(configFile)
  const document = await ConfigDocument.read(configFile, undefined, problems, ['ssh'])
  if (document === undefined) throw problems.toError()
  const written = document.setting('ssh')
  if (written === undefined) return []
  const entries = Array.isArray(written) ? document.list('ssh') : [[['ssh'], written] as const]
  const destinations = entries.map(([path, value]) => {
    const text = textOf(document, path, value, process.env) ?? ''
    if (problems.count === 0 && !isSshDestination(text)) document.add(path, SSH_DESTINATION_WORDS)
    return text
  })
  if (destinations.length === 0) document.add(['ssh'], SSH_DESTINATION_WORDS)
  if (problems.count > 0) throw problems.toError()
  return destinations
}

/** Replaces environment variables. Returns undefined for a value that is not a text or number. */
function textOf(
  document: ConfigDocument,
  path: KeyPath,
  value: unknown,
  env: Environment,
): string | undefined {
  if (typeof value === 'number') return String(value)
  if (typeof value !== 'string') return undefined
  const { text, problems } = interpolate(value, env)
  for (const words of problems) document.add(path, words)
  return text
}
