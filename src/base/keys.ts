/** Cluster keys. The first one encrypts, and all are accepted, so that a rotation needs no pause. */
import {
  createCipheriv,
  createDecipheriv,
  hkdfSync,
  randomBytes,
  timingSafeEqual,
} from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'

// The tokens that members send in `aries-auth`, and the keys of their TLS connections. They are derived from the cluster
// keys, so the keys themselves, which also encrypt gossip, are never sent.

/** Returns the HKDF-SHA256 (RFC 5869) of each key in hex, in the same order. */
export function dataTokens(keys: readonly string[]): string[] {
  return keys.map((key) => deriveKeyHex(key, 'aries data'))
}

/** Like `dataTokens`, but only valid for the parts of the admin API that run code. */
export function adminTokens(keys: readonly string[]): string[] {
  return keys.map((key) => deriveKeyHex(key, 'aries admin'))
}

/**
 * The keys, and after them the other spellings of each that members accept. Windows leaves a byte-order mark, a
 * carriage return or a space in variables. A running member of 0.9.0 sends with its key as it got it, and stored data is
 * sealed with that spelling.
 */
export function withSpellings(keys: readonly string[]): string[] {
  const spellings = keys.flatMap((each) => {
    const key = each.trim()
    return [key, `${key}\r`, `\ufeff${key}`, `\ufeff${key}\r`, `${key} `, `${key} \r`]
  })
  return [...new Set([...keys, ...spellings])]
}

function deriveKey(key: string, purpose: string): Buffer {
  return Buffer.from(hkdfSync('sha256', key, '', purpose, 32))
}

function deriveKeyHex(key: string, purpose: string): string {
  return deriveKey(key, purpose).toString('hex')
}

/** A pre-shared key of TLS. */
export interface TlsKey {
  readonly id: string
  /** In hex. */
  readonly secret: string
}

/** What the processes of a member need in order to talk to others. Of each list, the first is used and all are accepted. */
export interface MemberCredentials {
  /** Empty: no token is sent, and every request is accepted. */
  readonly tokens: readonly string[]
  readonly tlsKeys: readonly TlsKey[]
  /** Other machines must encrypt. */
  readonly requiresTls: boolean
  /** There is no key, so only root and the user of the member may connect. */
  readonly requiresOwnUser?: boolean
}

export const NO_TOKENS: MemberCredentials = {
  tokens: [],
  tlsKeys: [],
  requiresTls: false,
}

export function credentialsFor({
  keys,
  encryption,
  admin,
}: {
  readonly keys: readonly string[]
  readonly encryption?: 'preferred' | 'required' | undefined
  readonly admin?: { readonly loopback?: boolean | undefined }
}): MemberCredentials {
  if (keys.length === 0) return { ...NO_TOKENS, requiresOwnUser: admin?.loopback !== true }
  const accepted = withSpellings(keys)
  const requiresTls = encryption !== 'preferred'
  return { tokens: dataTokens(accepted), tlsKeys: tlsKeysOf(accepted), requiresTls }
}

export function tlsKeysOf(keys: readonly string[]): TlsKey[] {
  return keys.map((key) => ({ id: keyId(key), secret: deriveKeyHex(key, 'aries tls') }))
}

/** The token that a process sends and the tokens that it accepts. Both change during a key rotation. */
export class Tokens {
  #set: MemberCredentials

  constructor(set: MemberCredentials = NO_TOKENS) {
    this.#set = set
  }

  /** For other processes and threads of this member. */
  get current(): MemberCredentials {
    return this.#set
  }

  set(set: MemberCredentials): boolean {
    const before = this.#set
    this.#set = set
    return !isDeepStrictEqual(set, before)
  }

  /** The token to send. Empty: none. */
  get sent(): string {
    return this.#set.tokens[0] ?? ''
  }

  /** Encrypts connections to other machines. Undefined: the cluster has no key. */
  get tlsKey(): TlsKey | undefined {
    return this.#set.tlsKeys[0]
  }

  get tlsKeys(): readonly TlsKey[] {
    return this.#set.tlsKeys
  }

  get requiresTls(): boolean {
    return this.#set.requiresTls
  }

  get requiresOwnUser(): boolean {
    return this.#set.requiresOwnUser === true
  }

  accept(token: string | undefined): boolean {
    return this.#set.tokens.length === 0 || matchesInConstantTime(this.#set.tokens, token)
  }
}

/** Whether `received` is one of the tokens. The time of a refusal depends only on its length. */
export function matchesInConstantTime(
  tokens: readonly string[],
  received: string | undefined,
): boolean {
  const bytes = Buffer.from(received ?? '')
  return tokens.some((token) => {
    const expected = Buffer.from(token)
    return bytes.length === expected.length && timingSafeEqual(bytes, expected)
  })
}

/** Maximum number of keys that a member accepts. A rotation needs two. */
export const KEYS_MAX = 4

/** Minimum key length. Packets can be captured and tested offline, so a key must not be guessable. */
export const KEY_CHARACTERS_MIN = 16

const ID_BYTES = 4
const NONCE_BYTES = 12
const TAG_BYTES = 16
const CIPHER = 'aes-256-gcm'

/** The public id of a key, safe to log: 4 bytes in hex that do not reveal the key. */
export function keyId(key: string): string {
  return Buffer.from(hkdfSync('sha256', key, '', 'aries key id', ID_BYTES)).toString('hex')
}

/** An operator's command to change the keys of a member. */
export type KeyOrder = {
  /** The member, and the ids of its current keys. The order is only valid while it has exactly these. */
  readonly member: string
  readonly has: readonly string[]
} & (
  | { readonly do: 'install'; readonly key: string }
  | { readonly do: 'use'; readonly id: string }
  | { readonly do: 'remove'; readonly id: string }
)

/** Returns the keys after the order, or a string with the reason why it is refused. */
export function applyKeyOrder(
  keys: readonly string[],
  order: KeyOrder,
): readonly string[] | string {
  if (order.do === 'install') {
    if (keys.includes(order.key)) return keys
    return keys.length < KEYS_MAX
      ? [...keys, order.key]
      : `the member already has ${KEYS_MAX} keys, which is the limit`
  }
  const key = keys.find((each) => keyId(each) === order.id)
  if (order.do === 'use') {
    return key === undefined
      ? `the member has no key ${order.id}`
      : [key, ...keys.filter((each) => each !== key)]
  }
  if (key !== undefined && key === keys[0])
    return `${order.id} is the key that the member currently encrypts with`
  return keys.filter((each) => each !== key)
}

/** AES-256-GCM, with a key derived for `purpose`. `aad`: additional authenticated data. */
export function seal(key: string, purpose: string, text: string, aad = ''): string {
  const nonce = randomBytes(NONCE_BYTES)
  const cipher = createCipheriv(CIPHER, deriveKey(key, purpose), nonce).setAAD(Buffer.from(aad))
  const sealed = Buffer.concat([cipher.update(text), cipher.final()])
  return Buffer.concat([nonce, sealed, cipher.getAuthTag()]).toString('base64')
}

/** Undefined: it was not sealed with that key, or is damaged. */
export function unseal(key: string, purpose: string, sealed: string, aad = ''): string | undefined {
  const bytes = Buffer.from(sealed, 'base64')
  if (bytes.length < NONCE_BYTES + TAG_BYTES) return undefined
  const nonce = bytes.subarray(0, NONCE_BYTES)
  const decipher = createDecipheriv(CIPHER, deriveKey(key, purpose), nonce, {
    authTagLength: TAG_BYTES,
  })
  decipher.setAAD(Buffer.from(aad)).setAuthTag(bytes.subarray(-TAG_BYTES))
  try {
    const text = decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES))
    return Buffer.concat([text, decipher.final()]).toString()
  } catch {
    return undefined
  }
}

const ORDER = 'aries key order'

/** Encrypts an order. Only holders of a key can create an order, and only holders of that key can read it. */
export function sealOrder(key: string, order: KeyOrder): string {
  return seal(key, ORDER, JSON.stringify(order))
}

/** Decrypts an order with one of `keys`. Returns undefined if none fits or it is not an order. */
export function openOrder(keys: readonly string[], sealed: string): KeyOrder | undefined {
  for (const key of keys) {
    const text = unseal(key, ORDER, sealed)
    if (text !== undefined) return orderOf(JSON.parse(text))
  }
  return undefined
}

function orderOf(value: unknown): KeyOrder | undefined {
  const order = Object(value) as Partial<Record<'member' | 'has' | 'do' | 'key' | 'id', unknown>>
  const hasMember = typeof order.member === 'string' && Array.isArray(order.has)
  const target = order.do === 'install' ? order.key : order.id
  const isKnownAction = order.do === 'install' || order.do === 'use' || order.do === 'remove'
  return hasMember && isKnownAction && typeof target === 'string' ? (value as KeyOrder) : undefined
}
