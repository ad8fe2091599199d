import { crc32 } from 'node:zlib'
import type { Update } from './messages.ts'

const MODULUS = 2 ** 48

/**
 * A hash of one section, name and value, as an integer below 2^48.
 *
 * A CRC-32 finds every transfer error in one section. But if two sections miss the same change, the
 * errors of their CRCs are alike and can cancel out in the sum. So the CRC is mixed (the finalizer
 * of MurmurHash3, Austin Appleby, public domain) and combined with the length. This takes a third
 * of the time of SHA-1.
 */
export function sectionHash(name: string, value: Uint8Array): number {
  const crc = crc32(value, crc32(`${name}\0`))
  const first = Math.imul(crc ^ (crc >>> 16), 0x85eb_ca6b)
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2_ae35)
  const mixed = (second ^ (second >>> 16)) >>> 0
  return mixed * 2 ** 16 + (value.length % 2 ** 16)
}

/**
 * A digest of a set of sections: the sum of their hashes modulo 2^48. It does not depend on their
 * order and is updated with every section, so it needs no computation at the fence of a move.
 */
export class Digest {
  readonly #hashes = new Map<string, number>()
  #sum = 0

  get value(): number {
    return this.#sum
  }

  get count(): number {
    return this.#hashes.size
  }

  has(name: string): boolean {
    return this.#hashes.has(name)
  }

  apply({ set = [], remove = [] }: Update): void {
    for (const { name, value } of set) this.set(name, value)
    for (const name of remove) this.remove(name)
  }

  set(name: string, value: Uint8Array): void {
    this.remove(name)
    const hash = sectionHash(name, value)
    this.#hashes.set(name, hash)
    this.#sum = (this.#sum + hash) % MODULUS
  }

  remove(name: string): void {
    const hash = this.#hashes.get(name)
    if (hash === undefined) return
    this.#hashes.delete(name)
    this.#sum = (this.#sum - hash + MODULUS) % MODULUS
  }
}
