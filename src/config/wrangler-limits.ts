/** Cloudflare's limits, which are the defaults of a configuration with a project. */
import type { ConfigDocument } from './document.ts'
import type { ClassOptions } from './schema/classes.ts'
import type { ConfigFile } from './schema.ts'

const MIB = 1024 * 1024
/** Projects call language models and other slow services. */
const TIMEOUT_MS = 100_000

const LIMITS = {
  front: { headBytesMax: 128 * 1024 },
  host: { requestTimeoutMs: TIMEOUT_MS, bodyBytesMax: 100 * MIB, messageBytesMax: 32 * MIB },
  // More than the 128 MB of Cloudflare: here the copies that bindings make count, too.
  pool: { taskTimeoutMs: TIMEOUT_MS, taskMemoryMb: 1024 },
} as const satisfies { [Name in keyof ConfigFile]?: Partial<ConfigFile[Name]> }

const SQL_BYTES_MAX = 10 * 1024 * MIB

/** Sets the limits that the document leaves open. */
export function withProjectLimits(config: ConfigFile, document: ConfigDocument): ConfigFile {
  const section = <Name extends keyof typeof LIMITS>(name: Name): ConfigFile[Name] => {
    const given = Object(document.setting(name)) as object
    const open = Object.entries(LIMITS[name]).filter(([key]) => !(key in given))
    return { ...config[name], ...Object.fromEntries(open) }
  }
  return { ...config, front: section('front'), host: section('host'), pool: section('pool') }
}

/** The options of the classes of a project: objects, D1, KV and queues. `files`: the module of each class. */
export function projectClassOptions(
  projectFile: string | undefined,
  files: ReadonlyMap<string, string>,
  document: ConfigDocument,
): Record<string, ClassOptions> {
  const given = new Map(document.section('classes').map(([[, name], options]) => [name, options]))
  const own = [...files.keys()].filter((name) => files.get(name) === projectFile)
  return Object.fromEntries(
    own.map((name) => [name, { sqlBytesMax: SQL_BYTES_MAX, ...Object(given.get(name)) }]),
  )
}
