import { keyId, seal, unseal, withSpellings } from '../../base/keys.ts'
import type { Config } from '../../config/schema.ts'

export type SealConfig = Pick<Config, 'keys' | 'encryption' | 'areKeysOnlyInMemory'>

const PURPOSE = 'aries front note'
/** Prefix of encrypted notes, with the id of the key. Other notes are JSON or PEM. */
const SEALED = /^sealed ([0-9a-f]+) /

/**
 * Encrypts notes that contain private keys with the cluster key, unless that key is lost when all members stop. Stored
 * data may be plain, or sealed with another spelling of the key.
 */
export class NoteSeal {
  terms: SealConfig

  constructor(terms: SealConfig) {
    this.terms = terms
  }

  encrypt(name: string, text: string): string {
    const key = this.#key
    return key === undefined ? text : `sealed ${keyId(key)} ${seal(key, PURPOSE, text, name)}`
  }

  /** Returns undefined if the text was encrypted with another key or for another name. */
  decrypt(name: string, text: string): string | undefined {
    const [prefix, id] = SEALED.exec(text) ?? []
    if (prefix === undefined) return text
    const key = withSpellings(this.terms.keys).find((each) => keyId(each) === id)
    return key && unseal(key, PURPOSE, text.slice(prefix.length), name)
  }

  /** Whether the text is encrypted with the current key, or plain if there is none. */
  isCurrent(text: string): boolean {
    return (SEALED.exec(text)?.[1] ?? '') === this.keyId
  }

  /** Of the key that encrypts. Empty if there is none. */
  get keyId(): string {
    const key = this.#key
    return key === undefined ? '' : keyId(key)
  }

  get #key(): string | undefined {
    const { keys, encryption, areKeysOnlyInMemory } = this.terms
    return encryption === 'preferred' || areKeysOnlyInMemory ? undefined : keys[0]
  }
}
