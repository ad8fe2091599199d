/**
 * A worker's committed state in one file. The format is a magic line, a line of JSON with the
 * worker's name and the names and lengths of its sections, the values one after the other, and the
 * SHA-256 of all bytes before it. A state need not fit into memory.
 */
import { createHash } from 'node:crypto'
import { closeSync, readSync } from 'node:fs'
import { AriesError } from '../base/errors.ts'
import { openTemporary, temporaryFolder, writeAll } from '../base/files.ts'
import type { WorkerId } from '../base/identity.ts'
import { checkCount, checkId, isSectionName } from './arguments.ts'
import { FROZEN_SECTION, SESSION_SECTIONS } from './sections.ts'
import type { LoadedWorker, Section } from './store.ts'

const MAGIC = 'aries-checkpoint 1\n'
const DIGEST_BYTES = 32
const HEAD_BYTES_MAX = 64 * 1024 * 1024
/** Maximum size of a file. A database takes up to half as much again as the largest `sqlBytesMax`. */
export const CHECKPOINT_BYTES_MAX = 16 * 1024 * 1024 * 1024
/** Size of the pieces in which the spool is read. */
const PIECE_BYTES = 1024 * 1024

interface CheckpointHead {
  readonly class: string
  readonly key: string
  /** Version of the class that wrote the state. */
  readonly version: number
  readonly epoch: number
  /** Number of the last turn in the state. */
  readonly seq: number
  /** ISO 8601. */
  readonly takenAt: string
}

export interface Checkpoint extends CheckpointHead {
  /** Size of all values. */
  readonly bytes: number
  readonly sections: Iterable<Section>
}

type Length = readonly [name: string, bytes: number]

interface FileHead extends CheckpointHead {
  readonly sections: readonly Length[]
}

/** Collects the sections of a checkpoint in a temporary file. Close it at the end. */
export class SectionSpool {
  readonly #file = openTemporary()
  readonly lengths: Length[] = []
  #bytes = 0

  set(name: string, value: Uint8Array): void {
    if (!isSaved(name)) return
    this.lengths.push([name, value.byteLength])
    this.#bytes += write(this.#file, value, this.#bytes)
  }

  /** The values one after the other, in pieces. */
  *values(): Generator<Uint8Array> {
    for (let at = 0; at < this.#bytes; at += PIECE_BYTES) {
      yield read(this.#file, at, Math.min(PIECE_BYTES, this.#bytes - at))
    }
  }

  close(): void {
    closeSync(this.#file)
  }
}

/** The frozen state of a worker and its clients are not part of a checkpoint. */
function isSaved(name: string): boolean {
  return name !== FROZEN_SECTION && !name.startsWith(SESSION_SECTIONS)
}

/** Encodes the file in chunks. `spool` has the sections of a large state. */
export function* encodeCheckpoint(
  id: WorkerId,
  { epoch, seq, version, sections }: LoadedWorker,
  takenAt: string,
  spool?: Pick<SectionSpool, 'lengths' | 'values'>,
): Generator<Uint8Array> {
  const saved = sections.filter(({ name }) => isSaved(name))
  const lengths =
    spool?.lengths ?? saved.map(({ name, value }) => [name, value.byteLength] as const)
  const head: FileHead = { ...id, version, epoch, seq, takenAt, sections: lengths }
  const hash = createHash('sha256')
  const first = Buffer.from(`${MAGIC}${JSON.stringify(head)}\n`)
  yield hashed(first)
  for (const value of spool?.values() ?? saved.map((section) => section.value)) yield hashed(value)
  yield hash.digest()

  function hashed(piece: Uint8Array): Uint8Array {
    hash.update(piece)
    return piece
  }
}

/** Receives a checkpoint in pieces, and keeps it in a temporary file. Close it at the end. */
export class CheckpointReader {
  readonly #file = openTemporary()
  readonly #hash = createHash('sha256')
  #bytes = 0
  /** The last bytes so far, which may be the digest. */
  #tail: Buffer = Buffer.alloc(0)

  push(piece: Uint8Array): void {
    if (this.#bytes + piece.length > CHECKPOINT_BYTES_MAX) {
      throw damaged(`it has more than ${CHECKPOINT_BYTES_MAX} bytes`)
    }
    this.#bytes += write(this.#file, piece, this.#bytes)
    const end = piece.length - DIGEST_BYTES
    if (end < 0) {
      const last = Buffer.concat([this.#tail, piece])
      this.#hash.update(last.subarray(0, Math.max(0, last.length - DIGEST_BYTES)))
      this.#tail = last.subarray(-DIGEST_BYTES)
      return
    }
    this.#hash.update(this.#tail)
    this.#hash.update(piece.subarray(0, end))
    this.#tail = Buffer.from(piece.subarray(end))
  }

  /** Throws `ARIES_E_CHECKPOINT` when that is not a checkpoint, or it is damaged. */
  finish(): Checkpoint {
    if (read(this.#file, 0, MAGIC.length).toString('latin1') !== MAGIC) {
      throw damaged('it does not start like a checkpoint of this version of Aries')
    }
    const end = this.#bytes - DIGEST_BYTES
    if (end < MAGIC.length || !this.#hash.digest().equals(this.#tail)) {
      throw damaged('its digest does not match its content: it was truncated or changed')
    }
    const start = read(this.#file, MAGIC.length, Math.min(HEAD_BYTES_MAX, end - MAGIC.length))
    const headEnd = start.indexOf('\n')
    const { sections: lengths, ...head } = parseHead(start.toString('utf8', 0, headEnd))
    const valuesAt = MAGIC.length + headEnd + 1
    const bytes = lengths.reduce((sum, [, length]) => sum + length, 0)
    if (valuesAt + bytes !== end) throw damaged('the lengths of its sections are wrong')
    const file = this.#file
    const sections = {
      *[Symbol.iterator](): Generator<Section> {
        let at = valuesAt
        for (const [name, length] of lengths) {
          yield { name, value: read(file, at, length) }
          at += length
        }
      },
    }
    return { ...head, bytes, sections }
  }

  close(): void {
    closeSync(this.#file)
  }
}

function write(file: number, bytes: Uint8Array, position: number): number {
  try {
    writeAll(file, bytes, position)
  } catch (error) {
    // The file has no name, so the message names its folder.
    const { message } = error as Error
    throw Object.assign(error as Error, { message: `${temporaryFolder()}: ${message}` })
  }
  return bytes.length
}

/** Returns fewer bytes at the end of the file. */
function read(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafeSlow(length)
  let done = 0
  for (let got = 1; got > 0 && done < length; done += got) {
    got = readSync(file, bytes, done, length - done, position + done)
  }
  return bytes.subarray(0, done)
}

/** Validates every field: a correct digest does not prove that the content is valid. */
function parseHead(text: string): FileHead {
  try {
    const head = JSON.parse(text) as FileHead
    const { class: name, key, version, epoch, seq, sections } = head
    checkId(head)
    for (const [what, count] of Object.entries({ version, epoch, seq })) checkCount(what, count)
    for (const [section, bytes] of sections) {
      checkCount('bytes', bytes)
      if (!isSectionName(section) || section === FROZEN_SECTION) {
        throw new Error(`${JSON.stringify(section)} is not a valid section name`)
      }
    }
    if (new Set(sections.map(([section]) => section)).size < sections.length) {
      throw new Error('it contains a section twice')
    }
    const takenAt = new Date(head.takenAt).toISOString()
    return { class: name, key, version, epoch, seq, takenAt, sections }
  } catch (error) {
    throw damaged(error instanceof Error ? error.message : String(error))
  }
}

function damaged(why: string): AriesError {
  return new AriesError('ARIES_E_CHECKPOINT', `not a usable checkpoint: ${why}`)
}
