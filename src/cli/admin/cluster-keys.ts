import { resolve } from 'node:path'
import { parseAddress } from '../../base/address.ts'
import { toAriesError } from '../../base/errors.ts'
import { findConfig } from '../../config/find.ts'
import { keysOf } from '../../config/keys.ts'
import type { Config } from '../../config/schema.ts'
import type { AdminTerms } from '../../wire/admin-connector.ts'

/** `certificate` is used to request the keys from a member if there are none. */
type FoundTerms = AdminTerms & Partial<Pick<Config, 'certificate'>>

/** Reads the keys at each call, because they can be replaced while a command runs. */
export type KeySource = () => Promise<FoundTerms>

/** Time for which keys received from a member are cached. */
const KEYS_CACHE_MS = 2_000

/** The configuration of the service or of the nearest project, unless another file is named. */
export function localConfigFile(config = process.env['ARIES_CONFIG']): string | undefined {
  return config ? resolve(config) : findConfig(process.cwd())
}

/** The keys from ARIES_CLUSTER_KEY, then those in the configuration that this user can read. */
export function localKeys(config = process.env['ARIES_CONFIG']): KeySource {
  return async () => {
    const given = process.env['ARIES_CLUSTER_KEY']
    const file = localConfigFile(config)
    const { readKeys } = await import('../../config/read-keys.ts')
    const found = file === undefined ? { keys: [] } : await readKeys(file)
    return { ...found, keys: [...(given ? keysOf(given) : []), ...found.keys] }
  }
}

/** Returns the keys of `source`. If it has only a certificate, requests them from the member at `address`. */
export function localOrMemberKeys(address: string, source: KeySource): KeySource {
  let cached: { readonly atMs: number; readonly keys: Promise<readonly string[]> } | undefined
  return async () => {
    const found = await source()
    if (found.keys.length > 0 || found.certificate === undefined) return found
    if (cached === undefined || performance.now() - cached.atMs > KEYS_CACHE_MS) {
      cached = { atMs: performance.now(), keys: keysByCertificate(address, found.certificate) }
    }
    return { ...found, keys: await cached.keys }
  }
}

/** Empty if the member does not support the exchange. Rejects if it refuses the certificate. */
export async function keysByCertificate(
  address: string,
  files: NonNullable<Config['certificate']>,
): Promise<readonly string[]> {
  const to = parseAddress(address)
  if (to === undefined) return []
  const { MemberCertificate } = await import('../../net/member-certificate.ts')
  const { exchangeKeys } = await import('../../wire/keys/key-exchange.ts')
  try {
    return (await exchangeKeys(to, new MemberCertificate(files), { keys: [] })).keys
  } catch (thrown) {
    const error = toAriesError(thrown)
    // The request that needs the keys reports the same failure.
    if (error.code === 'ARIES_E_NODE_UNREACHABLE') return []
    throw error
  }
}
