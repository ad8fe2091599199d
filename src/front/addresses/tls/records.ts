/**
 * The record layer of a TLS 1.3 server after its handshake (RFC 8446 §5), with KeyUpdate (§4.6.3). OpenSSL cannot export
 * its own. A pure core: bytes in, bytes out. The ciphers are those of Node.
 */
import { createCipheriv, createDecipheriv, createHmac, createSecretKey } from 'node:crypto'

const SUITES = {
  TLS_AES_128_GCM_SHA256: { cipher: 'aes-128-gcm', hash: 'sha256', keyBytes: 16 },
  TLS_AES_256_GCM_SHA384: { cipher: 'aes-256-gcm', hash: 'sha384', keyBytes: 32 },
  TLS_CHACHA20_POLY1305_SHA256: { cipher: 'chacha20-poly1305', hash: 'sha256', keyBytes: 32 },
} as const

export type Suite = keyof typeof SUITES

export function isSuite(name: string): name is Suite {
  return Object.hasOwn(SUITES, name)
}

const [ALERT, HANDSHAKE] = [21, 22]
export const APPLICATION_DATA = 23
export const HEAD_BYTES = 5
const TAG_BYTES = 16
const NONCE_BYTES = 12
const CONTENT_BYTES_MAX = 16_384
const ENCRYPTED_BYTES_MAX = CONTENT_BYTES_MAX + 256
/** AES-GCM is safe for 2^24.5 full records (§5.5). */
const RECORDS_PER_KEY_MAX = 2 ** 24
/** Its type and length. One byte follows: whether the peer has to answer with one. */
const KEY_UPDATE = Buffer.from([24, 0, 0, 1])
const [WARNING, FATAL] = [1, 2]
const ALERTS = {
  close_notify: 0,
  unexpected_message: 10,
  bad_record_mac: 20,
  record_overflow: 22,
  illegal_parameter: 47,
  decode_error: 50,
  user_canceled: 90,
}
const NOTHING: Buffer = Buffer.alloc(0)

/** `alert`: what the peer is told. Undefined: it has sent one itself. */
export class RecordError extends Error {
  readonly alert: keyof typeof ALERTS | undefined

  constructor(alert: RecordError['alert'], message: string = alert!) {
    super(`TLS: ${message}`)
    this.alert = alert
  }
}

export interface KeyState {
  /** The traffic secret. */
  readonly secret: Buffer
  /** The number of the next record. */
  readonly sequence: number
}

/** The keys of one direction. */
export class Direction {
  sequence: number
  readonly #suite: Suite
  readonly #secret: Buffer
  /** Many connections move again before they have another record. */
  #keys: ReturnType<typeof keysOf> | undefined

  constructor(suite: Suite, { secret, sequence }: KeyState) {
    this.#suite = suite
    this.#secret = secret
    this.sequence = sequence
  }

  get state(): KeyState {
    return { secret: this.#secret, sequence: this.sequence }
  }

  /** The keys after a KeyUpdate (§7.2). */
  next(): Direction {
    const secret = expand(this.#suite, this.#secret, 'traffic upd', this.#secret.length)
    return new Direction(this.#suite, { secret, sequence: 0 })
  }

  /** Appends the pieces of one record to `out`. */
  seal(type: number, content: Buffer, out: Buffer[]): void {
    const bytes = content.length + 1 + TAG_BYTES
    const head = Buffer.from([APPLICATION_DATA, 3, 3, bytes >> 8, bytes & 0xff])
    const cipher = createCipheriv(...this.#parameters()).setAAD(head)
    this.sequence++
    out.push(head, cipher.update(content), cipher.update(Buffer.of(type)))
    cipher.final()
    out.push(cipher.getAuthTag())
  }

  /** Returns the content with its type and padding. Undefined: this is not the next record. */
  open(record: Buffer): Buffer | undefined {
    if (record.length < HEAD_BYTES + TAG_BYTES) return undefined
    const cipher = createDecipheriv(...this.#parameters())
    cipher.setAAD(record.subarray(0, HEAD_BYTES)).setAuthTag(record.subarray(-TAG_BYTES))
    const inner = cipher.update(record.subarray(HEAD_BYTES, -TAG_BYTES))
    try {
      cipher.final()
    } catch {
      return undefined
    }
    this.sequence++
    return inner
  }

  #parameters() {
    this.#keys ??= keysOf(this.#suite, this.#secret)
    const nonce = Buffer.from(this.#keys.iv)
    nonce.writeInt32BE(nonce.readInt32BE(4) ^ Math.floor(this.sequence / 2 ** 32), 4)
    nonce.writeInt32BE(nonce.readInt32BE(8) ^ this.sequence, 8)
    // The three ciphers have the same methods.
    const cipher = SUITES[this.#suite].cipher as 'aes-128-gcm'
    return [cipher, this.#keys.key, nonce, { authTagLength: TAG_BYTES }] as const
  }
}

function keysOf(suite: Suite, secret: Buffer) {
  const key = createSecretKey(expand(suite, secret, 'key', SUITES[suite].keyBytes))
  return { key, iv: expand(suite, secret, 'iv', NONCE_BYTES) }
}

/** HKDF-Expand-Label (§7.1) with an empty context, for at most one block. */
function expand(suite: Suite, secret: Buffer, label: string, bytes: number): Buffer {
  const name = Buffer.from(`tls13 ${label}`)
  const info = Buffer.concat([Buffer.of(0, bytes, name.length), name, Buffer.of(0, 1)])
  return createHmac(SUITES[suite].hash, secret).update(info).digest().subarray(0, bytes)
}

/** The size of the record that begins at `at`. Undefined: it is not complete. */
export function recordBytes(bytes: Buffer, at: number): number | undefined {
  if (bytes.length - at < HEAD_BYTES) return undefined
  const length = bytes.readUInt16BE(at + 3)
  if (length > ENCRYPTED_BYTES_MAX) throw new RecordError('record_overflow')
  return bytes.length - at < HEAD_BYTES + length ? undefined : HEAD_BYTES + length
}

export interface RecordState {
  readonly suite: Suite
  readonly incoming: KeyState
  readonly outgoing: KeyState
  /** The beginning of a record, and that of a KeyUpdate which is split over several. */
  readonly partialRecord?: Buffer
  readonly partialUpdate?: Buffer
  /** The peer has asked for a KeyUpdate, which has to come before the next data. */
  readonly owesUpdate?: boolean
  /** close_notify was received, or sent. */
  readonly hasEnded?: boolean
  readonly isClosed?: boolean
}

export class RecordLayer {
  hasEnded: boolean
  readonly #suite: Suite
  #incoming: Direction
  /** Undefined: the state was taken. Whoever has it uses the next nonces. */
  #outgoing: Direction | undefined
  #partialRecord: Buffer
  #partialUpdate: Buffer
  #owesUpdate: boolean
  #isClosed: boolean

  constructor(state: RecordState) {
    this.#suite = state.suite
    this.#incoming = new Direction(state.suite, state.incoming)
    this.#outgoing = new Direction(state.suite, state.outgoing)
    this.#partialRecord = state.partialRecord ?? NOTHING
    this.#partialUpdate = state.partialUpdate ?? NOTHING
    this.#owesUpdate = state.owesUpdate ?? false
    this.hasEnded = state.hasEnded ?? false
    this.#isClosed = state.isClosed ?? false
  }

  /** After this, it seals nothing. */
  takeState(): RecordState {
    const state = {
      suite: this.#suite,
      incoming: this.#incoming.state,
      outgoing: this.#outgoing!.state,
      partialRecord: this.#partialRecord,
      partialUpdate: this.#partialUpdate,
      owesUpdate: this.#owesUpdate,
      hasEnded: this.hasEnded,
      isClosed: this.#isClosed,
    }
    this.#outgoing = undefined
    return state
  }

  /** Appends the data of the complete records to `out`. Throws a `RecordError`. */
  receive(chunk: Buffer, out: Buffer[]): void {
    const before = this.#partialRecord
    const bytes = before.length === 0 ? chunk : Buffer.concat([before, chunk])
    let at = 0
    while (!this.hasEnded) {
      const size = recordBytes(bytes, at)
      if (size === undefined) break
      this.#read(bytes.subarray(at, at + size), out)
      at += size
    }
    // What follows close_notify is ignored (§6.1).
    this.#partialRecord = this.hasEnded || at === bytes.length ? NOTHING : bytes.subarray(at)
  }

  #read(record: Buffer, out: Buffer[]): void {
    if (record[0] !== APPLICATION_DATA) throw new RecordError('unexpected_message')
    const inner = this.#incoming.open(record)
    if (inner === undefined) throw new RecordError('bad_record_mac')
    if (inner.length > CONTENT_BYTES_MAX + 1) throw new RecordError('record_overflow')
    const end = inner.findLastIndex((byte) => byte !== 0)
    const [type, content] = [inner[end], inner.subarray(0, end)]
    if (type === HANDSHAKE && end > 0) this.#readUpdate(content)
    else if (this.#partialUpdate.length > 0) throw new RecordError('unexpected_message')
    else if (type === ALERT && end > 0) this.#readAlert(content)
    else if (type !== APPLICATION_DATA) throw new RecordError('unexpected_message')
    else if (end > 0) out.push(content)
  }

  /** A client sends no other handshake message after Finished, unless it was asked for a certificate. */
  #readUpdate(content: Buffer): void {
    const message = Buffer.concat([this.#partialUpdate, content])
    if (message[0] !== KEY_UPDATE[0]) throw new RecordError('unexpected_message')
    const head = message.subarray(0, KEY_UPDATE.length)
    if (!head.equals(KEY_UPDATE.subarray(0, head.length))) throw new RecordError('decode_error')
    this.#partialUpdate = message
    if (message.length <= KEY_UPDATE.length) return
    // It must end its record (§5.1).
    if (message.length > KEY_UPDATE.length + 1) throw new RecordError('unexpected_message')
    if (message.at(-1)! > 1) throw new RecordError('illegal_parameter')
    if (message.at(-1) === 1) this.#owesUpdate = true
    this.#partialUpdate = NOTHING
    this.#incoming = this.#incoming.next()
  }

  #readAlert(content: Buffer): void {
    if (content.length !== 2) throw new RecordError('decode_error')
    if (content[1] === ALERTS.close_notify) this.hasEnded = true
    else if (content[1] !== ALERTS.user_canceled) {
      throw new RecordError(undefined, `the client sent alert ${content[1]}`)
    }
  }

  send(data: Buffer): Buffer {
    const out: Buffer[] = []
    for (let at = 0; at < data.length; at += CONTENT_BYTES_MAX) {
      if (this.#owesUpdate || this.#sealing.sequence >= RECORDS_PER_KEY_MAX) {
        this.#sealing.seal(HANDSHAKE, Buffer.concat([KEY_UPDATE, Buffer.of(0)]), out)
        this.#outgoing = this.#sealing.next()
        this.#owesUpdate = false
      }
      this.#sealing.seal(APPLICATION_DATA, data.subarray(at, at + CONTENT_BYTES_MAX), out)
    }
    return Buffer.concat(out)
  }

  /** The last record: close_notify, or the alert for an error. Empty if one was sent before. */
  close(alert: keyof typeof ALERTS = 'close_notify'): Buffer {
    if (this.#isClosed) return NOTHING
    const out: Buffer[] = []
    const level = alert === 'close_notify' ? WARNING : FATAL
    this.#sealing.seal(ALERT, Buffer.of(level, ALERTS[alert]), out)
    this.#isClosed = true
    return Buffer.concat(out)
  }

  get #sealing(): Direction {
    if (this.#outgoing === undefined || this.#isClosed)
      throw new Error('TLS: write after the end of the connection')
    return this.#outgoing
  }
}
