/** Chooses the certificates for a server name. */
import { createPrivateKey } from 'node:crypto'
import { DEFAULT_CIPHERS } from 'node:tls'
import type { Served } from './certificates.ts'

/** It parses no key until a client asks for the name, because a shard builds it between two requests. */
export class CertificateNames {
  /** Some name has several certificates, perhaps for several kinds of keys. */
  readonly hasChoices: boolean = false
  /** By name or wildcard. */
  readonly #byName = new Map<string, Served[]>()

  constructor(all: readonly Served[]) {
    let hasWildcards = false
    for (const each of all) {
      for (const name of each.names) {
        const others = this.#byName.get(name)
        if (others === undefined) this.#byName.set(name, [each])
        else others.push(each)
        this.hasChoices ||= others !== undefined
        hasWildcards ||= name.startsWith('*')
      }
    }
    const hasOtherWildcard = (each: Served): boolean =>
      each.names.some((name) => (this.#byName.get(wildcardOf(name))?.[0] ?? each) !== each)
    this.hasChoices ||= hasWildcards && all.some(hasOtherWildcard)
  }

  /** One certificate for each kind of key: the most specific one, or the first of several. */
  of(name: string): readonly Served[] {
    return oneOfEachKind([
      ...new Set([name, wildcardOf(name)].flatMap((each) => this.#byName.get(each) ?? [])),
    ])
  }
}

function oneOfEachKind(served: readonly Served[]): readonly Served[] {
  if (served.length === 1) return served
  const byKind = new Map<string, Served>()
  for (const each of served) if (!byKind.has(kindOf(each))) byKind.set(kindOf(each), each)
  return [...byKind.values()]
}

/** The wildcard that covers `name`. A wildcard is returned unchanged. */
function wildcardOf(name: string): string {
  return name.replace(/^[^.]*/, '*')
}

function kindOf(served: Served): string {
  return KINDS.getOrInsertComputed(
    served,
    () => createPrivateKey(served.key).asymmetricKeyType ?? '',
  )
}

const KINDS = new WeakMap<Served, string>()

/** The signature algorithms of OpenSSL by kind of key. */
const SIGNATURES: ReadonlyMap<string, string> = new Map([
  ['ec', 'ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ECDSA+SHA224:ECDSA+SHA1'],
  ['ed25519', 'ed25519'],
  ['ed448', 'ed448'],
  ['rsa-pss', 'rsa_pss_pss_sha256:rsa_pss_pss_sha384:rsa_pss_pss_sha512'],
  [
    'rsa',
    'rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:rsa_pss_rsae_sha512:RSA+SHA256:RSA+SHA384:RSA+SHA512:RSA+SHA224:RSA+SHA1',
  ],
  ['ml-dsa-44', 'mldsa44'],
  ['ml-dsa-65', 'mldsa65'],
  ['ml-dsa-87', 'mldsa87'],
])

/**
 * Options that make OpenSSL prefer the certificates in their order. TLS 1.3 chooses by signature algorithm, TLS 1.2
 * by cipher first.
 */
export function optionsOf(served: readonly Served[]) {
  const pem = { cert: served.map(({ cert }) => cert), key: served.map(({ key }) => key) }
  if (served.length < 2) return pem
  const kinds = served.map(kindOf)
  // All other algorithms follow, for other names on the same server.
  const all = new Set([...kinds, ...SIGNATURES.keys()])
  const [, ...later] = new Set(kinds.map((kind) => (kind.startsWith('rsa') ? 'aRSA' : 'aECDSA')))
  return {
    ...pem,
    sigalgs: [...all].flatMap((kind) => SIGNATURES.get(kind) ?? []).join(':'),
    // `+` moves ciphers to the end.
    ciphers: [DEFAULT_CIPHERS, ...later.map((auth) => `+${auth}`)].join(':'),
  }
}
