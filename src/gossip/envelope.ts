import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  hkdfSync,
  type KeyObject,
  randomInt,
} from 'node:crypto'
import { crc32 } from 'node:zlib'
import { keyId, withSpellings } from '../base/keys.ts'
import { Writer } from './bytes.ts'
import {
  HEADER_BYTES_MAX,
  type Header,
  KEY_ID_BYTES,
  KIND,
  type MapVersion,
  readHeader,
  stampHeader,
  writeHeader,
} from './header.ts'
import { DATAGRAM_BYTES_MAX } from './presets.ts'

const WORD_BITS = 32
/** Room for 1,024 counters, plus the word that is being filled. */
const WORDS = 1_024 / WORD_BITS + 1

/**
 * The counters of one sender that were seen, as far back as datagrams can be reordered (RFC 6479).
 */
export class ReplayWindow {
  readonly #bits = new Uint32Array(WORDS)
  #topWord = 0

  /** Returns whether the counter is new. */
  accept(counter: number): boolean {
    const word = Math.floor(counter / WORD_BITS)
    if (word + WORDS <= this.#topWord) return false
    if (word > this.#topWord) this.#advance(word)
    const slot = word % WORDS
    const bit = 1 << (counter % WORD_BITS)
    if ((this.#bits[slot]! & bit) !== 0) return false
    this.#bits[slot]! |= bit
    return true
  }

  #advance(word: number): void {
    const clear = Math.min(word - this.#topWord, WORDS)
    for (let i = 0; i < clear; i++) this.#bits[(word - i) % WORDS] = 0
    this.#topWord = word
  }
}

interface MemberRun {
  readonly id: string
  readonly boot: number
  readonly salt: number
}

const TAG_BYTES = 16
const CRC_BYTES = 4
const CIPHER = 'aes-256-gcm'
/** Names of the cluster and the receiver, and the separator. */
const RECEIVER_AAD_BYTES_MAX = 2 * 32 + 1
const NO_KEY = '00'.repeat(KEY_ID_BYTES)

/** Largest payload that fits into a datagram, for ids of any length. */
export const PAYLOAD_BYTES_MAX = DATAGRAM_BYTES_MAX - HEADER_BYTES_MAX - TAG_BYTES

interface OpenedPacket extends MapVersion {
  /** Boot number of the sender. */
  readonly boot: number
  readonly current: boolean
  /** Id of the sealing key; empty when the datagram is not sealed. */
  readonly keyId: string
  /** Largest payload of a response that is no larger than this datagram. */
  readonly answerBytesMax: number
  readonly payload: Buffer
}

interface Sender {
  readonly run: MemberRun
  readonly keys: Map<string, KeyObject>
  readonly window: ReplayWindow
}

export interface EnvelopeInit {
  readonly selfId: string
  readonly cluster: string
  /** The first key seals; all of them open. Without keys, datagrams only carry a checksum. */
  readonly keys: readonly string[]
  readonly boot: number
  readonly map: MapVersion
}

/**
 * Seals and opens datagrams: `header | payload | tag`. With a key, the payload is encrypted with
 * AES-256-GCM. The key is derived for each run of the sender (HKDF) and the counter is the nonce,
 * so no nonce repeats. The header, the cluster and the receiver are authenticated too. During a
 * change of the map, members hold different ones, so none is rejected.
 *
 * A datagram is only current if it names the present boot of its receiver and a counter that is new
 * for its sender. So recorded datagrams cannot be replayed, and no state on disk is needed. A sender
 * that does not know our boot yet receives it in the response.
 */
export class Envelope {
  readonly #cluster: string
  /** By id. The first one seals. */
  #keys: ReadonlyMap<string, string>
  readonly #senders = new Map<string, Sender>()
  /** Additional authenticated data besides header and payload, by receiver. */
  readonly #receiverAads = new Map<string, Buffer>()
  readonly #scratch = Buffer.allocUnsafe(RECEIVER_AAD_BYTES_MAX + DATAGRAM_BYTES_MAX)
  #map: MapVersion
  #self: MemberRun
  #sealing: KeyObject | undefined
  /** The current header, without the receiver's boot and the counter. */
  #header: Buffer = Buffer.alloc(0)
  #counter = 0

  constructor(init: EnvelopeInit) {
    this.#cluster = init.cluster
    this.#keys = byId(init.keys)
    this.#map = init.map
    this.#self = newRun(init.selfId, init.boot)
    this.#renewHeader()
  }

  /** Datagrams that were sent to the old boot become invalid. */
  setBoot(boot: number): void {
    this.#self = newRun(this.#self.id, boot)
    this.#renewHeader()
    this.#counter = 0
    this.#senders.clear()
  }

  setMap(map: MapVersion): void {
    this.#map = map
    this.#renewHeader()
  }

  /** Replaces the keys. The first one seals; all of them open. */
  setKeys(keys: readonly string[]): void {
    this.#keys = byId(keys)
    this.#renewHeader()
    for (const sender of this.#senders.values()) {
      for (const id of sender.keys.keys()) if (!this.#keys.has(id)) sender.keys.delete(id)
    }
  }

  forget(id: string): void {
    this.#senders.delete(id)
    this.#receiverAads.delete(id)
  }

  seal(to: string, toBoot: number, payload: Buffer): Buffer {
    const counter = ++this.#counter
    const header = this.#header
    const bodyAt = header.length
    const tagAt = bodyAt + payload.length
    const datagram = Buffer.allocUnsafe(tagAt + (this.#sealing ? TAG_BYTES : CRC_BYTES))
    header.copy(datagram)
    stampHeader(datagram, this.#self.id, toBoot, counter)
    if (!this.#sealing) {
      payload.copy(datagram, bodyAt)
      datagram.writeUInt32BE(this.#checksum(datagram, tagAt, to), tagAt)
      return datagram
    }
    const cipher = createCipheriv(CIPHER, this.#sealing, nonce(counter))
    cipher.setAAD(this.#aad(datagram, bodyAt, to))
    datagram.set(cipher.update(payload), bodyAt)
    cipher.final()
    datagram.set(cipher.getAuthTag(), tagAt)
    return datagram
  }

  /**
   * Opens a datagram from `from`. Returns undefined if it is from or for another member, damaged,
   * a replay, or from a boot after `latestBoot`: after such a one, later runs with a correct clock
   * would seem outdated.
   */
  open(
    datagram: Buffer,
    from: string,
    latestBoot = Number.POSITIVE_INFINITY,
  ): OpenedPacket | undefined {
    const parsed = readHeader(datagram)
    if (!parsed || parsed.header.from !== from) return undefined
    const { header } = parsed
    if (header.boot > latestBoot) return undefined
    if (header.kind !== (this.#sealing ? KIND.sealed : KIND.plain)) return undefined
    const latest = this.#senders.get(from)
    const sender = latest && isSameRun(latest.run, header) ? latest : newSender(header)
    const payload = this.#openBody(header, parsed.length, datagram, sender)
    if (!payload) return undefined
    const { boot, mapEpoch, mapHash } = header
    const isLatestRun =
      latest === undefined ||
      sender === latest ||
      boot > latest.run.boot ||
      // That run had a wrong clock, and so had we.
      latest.run.boot > latestBoot
    const current = header.toBoot === this.#self.boot && isLatestRun
    if (current && !sender.window.accept(header.counter)) return undefined
    if (current) this.#senders.set(from, sender)
    const keyId = this.#sealing ? header.keyId : ''
    const answerBytesMax = datagram.length - this.#overheadBytes
    return { boot, current, keyId, mapEpoch, mapHash, answerBytesMax, payload }
  }

  /**
   * Whether a datagram that `open` has refused names a key of this member, and another sender than `from` or another
   * receiver. That happens when an address has passed from one member to another, as between containers.
   */
  isMisdelivered(datagram: Buffer, from: string): boolean {
    if (from === this.#self.id) return true
    const header = readHeader(datagram)?.header
    if (header === undefined || !this.#keys.has(header.keyId)) return false
    return header.from !== from || (header.toBoot !== 0 && header.toBoot !== this.#self.boot)
  }

  #openBody(
    header: Header,
    headerBytes: number,
    datagram: Buffer,
    sender: Sender,
  ): Buffer | undefined {
    const sealed = header.kind === KIND.sealed
    const tagAt = datagram.length - (sealed ? TAG_BYTES : CRC_BYTES)
    if (tagAt < headerBytes) return undefined
    const content = datagram.subarray(headerBytes, tagAt)
    const selfId = this.#self.id
    if (!sealed) {
      const isWhole = datagram.readUInt32BE(tagAt) === this.#checksum(datagram, tagAt, selfId)
      return isWhole ? content : undefined
    }
    const key = this.#keyOf(sender, header.keyId)
    if (!key) return undefined
    const aad = this.#aad(datagram, headerBytes, selfId)
    return decipher(key, nonce(header.counter), { aad, content, tag: datagram.subarray(tagAt) })
  }

  #keyOf(sender: Sender, keyId: string): KeyObject | undefined {
    const cached = sender.keys.get(keyId)
    if (cached) return cached
    const key = this.#deriveKey(keyId, sender.run)
    if (key) sender.keys.set(keyId, key)
    return key
  }

  /**
   * Derives the key that one run of a sender seals with, by HKDF-SHA256 (RFC 5869). The salt
   * differs even if a boot number repeats because the clock was set back.
   */
  #deriveKey(id: string, run: MemberRun): KeyObject | undefined {
    const key = this.#keys.get(id)
    if (key === undefined) return undefined
    const info = `aries gossip ${run.id} ${run.boot} ${run.salt}`
    const bits = hkdfSync('sha256', key, this.#cluster, info, 32)
    return createSecretKey(Buffer.from(bits))
  }

  /** Updates the header and the key that seals. */
  #renewHeader(): void {
    const { id: from, boot, salt } = this.#self
    const [keyId = NO_KEY] = this.#keys.keys()
    this.#sealing = this.#deriveKey(keyId, this.#self)
    const kind = this.#sealing ? KIND.sealed : KIND.plain
    const header = { kind, keyId, from, boot, salt, toBoot: 0, counter: 0, ...this.#map }
    this.#header = writeHeader(new Writer(HEADER_BYTES_MAX), header)
  }

  get #overheadBytes(): number {
    return this.#header.length + (this.#sealing ? TAG_BYTES : CRC_BYTES)
  }

  #checksum(datagram: Buffer, length: number, to: string): number {
    const bound = this.#receiverAad(to)
    bound.copy(this.#scratch)
    datagram.copy(this.#scratch, bound.length, 0, length)
    return crc32(this.#scratch.subarray(0, bound.length + length))
  }

  /** The header and the additional authenticated data. Valid until the next call. */
  #aad(datagram: Buffer, headerBytes: number, to: string): Buffer {
    const bound = this.#receiverAad(to)
    datagram.copy(this.#scratch, 0, 0, headerBytes)
    bound.copy(this.#scratch, headerBytes)
    return this.#scratch.subarray(0, headerBytes + bound.length)
  }

  #receiverAad(to: string): Buffer {
    const cached = this.#receiverAads.get(to)
    if (cached) return cached
    const bound = Buffer.from(`${this.#cluster}\0${to}`, 'latin1')
    this.#receiverAads.set(to, bound)
    return bound
  }
}

function byId(keys: readonly string[]): Map<string, string> {
  return new Map(withSpellings(keys).map((key) => [keyId(key), key]))
}

function newRun(id: string, boot: number): MemberRun {
  return { id, boot, salt: randomInt(2 ** 32) }
}

function newSender({ from, boot, salt }: Header): Sender {
  return { run: { id: from, boot, salt }, keys: new Map(), window: new ReplayWindow() }
}

function isSameRun(run: MemberRun, header: Header): boolean {
  return run.boot === header.boot && run.salt === header.salt
}

function decipher(
  key: KeyObject,
  iv: Buffer,
  { aad, content, tag }: { aad: Buffer; content: Buffer; tag: Buffer },
): Buffer | undefined {
  const opener = createDecipheriv(CIPHER, key, iv, { authTagLength: TAG_BYTES })
  opener.setAAD(aad).setAuthTag(tag)
  const payload = opener.update(content)
  try {
    opener.final()
  } catch {
    return undefined
  }
  return payload
}

function nonce(counter: number): Buffer {
  const bytes = Buffer.alloc(12)
  bytes.writeUIntBE(counter, 6, 6)
  return bytes
}
