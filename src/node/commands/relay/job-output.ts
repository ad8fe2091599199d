import { type FileHandle, open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type Clock, sleep } from '../../../base/world.ts'

/** The files with the output of a job, named by their offset in the whole output. */
const NAME = /^output-(\d{15})$/

interface Segment {
  readonly file: string
  /** The offset of its first byte in the whole output. */
  readonly from: number
}

export function segmentFile(folder: string, from: number): string {
  return join(folder, `output-${String(from).padStart(15, '0')}`)
}

/** The existing files in order. None when the folder does not exist. */
async function listSegments(folder: string): Promise<Segment[]> {
  const names = await readdir(folder).catch(() => [])
  return names
    .flatMap((name) => {
      const from = NAME.exec(name)?.[1]
      return from === undefined ? [] : [{ file: join(folder, name), from: Number(from) }]
    })
    .toSorted((a, b) => a.from - b.from)
}

const CHUNK_BYTES = 65_536
const POLL_MIN_MS = 20
const POLL_MAX_MS = 200

interface ReadOptions {
  /** The start of a frame: 0, or where an earlier reader stopped (`OutputDecoder.at`). */
  readonly from: number
  /** Whether more output may come. Called before each read. */
  readonly isLive: () => boolean
  /** The output before `at` has been read. */
  readonly onRead?: (at: number) => void
}

/** The output of a job as frames. While the job runs, the reader waits for more. */
export async function* readOutput(
  clock: Clock,
  folder: string,
  { from, isLive, onRead }: ReadOptions,
): AsyncGenerator<Buffer> {
  let at = from
  let pollMs = POLL_MIN_MS
  let file: FileHandle | undefined
  let fileFrom = 0
  let isComplete = false
  try {
    for (;;) {
      const live = isLive()
      // An open file stays readable when it is dropped meanwhile.
      const read = file && (await readAt(file, at - fileFrom))
      if (read && read.length > 0) {
        at += read.length
        isComplete = false
        pollMs = POLL_MIN_MS
        yield read
        onRead?.(at)
        continue
      }
      const next = nextSegment(await listSegments(folder), at, file ? fileFrom : -1)
      // More may have been written to this file before the next one was begun.
      if (next && file && !isComplete) {
        isComplete = true
        continue
      }
      if (next) {
        isComplete = false
        await file?.close()
        file = await open(next.file).catch(() => undefined)
        if (!file) continue
        if (next.from > at) {
          yield gapFrame(next.from - at)
          at = next.from
        }
        fileFrom = next.from
        continue
      }
      if (!live) return
      await sleep(clock, pollMs)
      pollMs = Math.min(pollMs * 2, POLL_MAX_MS)
    }
  } finally {
    await file?.close()
  }
}

/** The file with the byte `at`, or else the first one after it. Undefined when it is open already. */
function nextSegment(
  segments: readonly Segment[],
  at: number,
  openFrom: number,
): Segment | undefined {
  const own = segments.findLast((segment) => segment.from <= at)
  const next = own && own.from > openFrom ? own : undefined
  return next ?? segments.find((segment) => segment.from > Math.max(at, openFrom))
}

async function readAt(file: FileHandle, position: number): Promise<Buffer> {
  const { bytesRead, buffer } = await file.read(
    Buffer.allocUnsafe(CHUNK_BYTES),
    0,
    CHUNK_BYTES,
    position,
  )
  return buffer.subarray(0, bytesRead)
}

/**
 * The format in which the output of a job is kept and sent: frames of one byte (the stream), four
 * bytes (the length, big-endian) and the text. Both streams share one sequence, which keeps their
 * order.
 */

/** `gap`: this many bytes of frames, given in eight bytes, are no longer kept. */
export const STREAM = { gap: 0, out: 1, err: 2 } as const
export type Stream = (typeof STREAM)[keyof typeof STREAM]

export const FRAME_BYTES_MAX = 65_536
const HEAD_BYTES = 5
const GAP_BYTES = 8

export interface OutputFrame {
  readonly stream: Stream
  readonly bytes: Buffer
}

/** Encodes `text` of at most `FRAME_BYTES_MAX` bytes as a frame. */
export function encodeOutput(stream: Stream, text: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(HEAD_BYTES + text.length)
  frame[0] = stream
  frame.writeUInt32BE(text.length, 1)
  frame.set(text, HEAD_BYTES)
  return frame
}

export function gapFrame(bytes: number): Buffer {
  const count = Buffer.alloc(GAP_BYTES)
  count.writeBigUInt64BE(BigInt(bytes))
  return encodeOutput(STREAM.gap, count)
}

/** Decodes frames from a stream of bytes. Throws on invalid data. */
export class OutputDecoder {
  #rest: Buffer = Buffer.alloc(0)
  /** Where the next frame begins in the job's output: the offset to continue from. */
  at = 0

  /** The next chunk begins with a frame. */
  restart(): void {
    this.#rest = Buffer.alloc(0)
  }

  push(chunk: Uint8Array): OutputFrame[] {
    const bytes = this.#rest.length === 0 ? Buffer.from(chunk) : Buffer.concat([this.#rest, chunk])
    const frames: OutputFrame[] = []
    let from = 0
    while (bytes.length - from >= HEAD_BYTES) {
      const stream = bytes[from] as Stream
      const length = bytes.readUInt32BE(from + 1)
      const isFrame = stream === STREAM.gap ? length === GAP_BYTES : length <= FRAME_BYTES_MAX
      if (stream > STREAM.err || !isFrame)
        throw new Error('invalid job output: the stored output cannot be decoded')
      const end = from + HEAD_BYTES + length
      if (end > bytes.length) break
      const text = bytes.subarray(from + HEAD_BYTES, end)
      this.at += stream === STREAM.gap ? Number(text.readBigUInt64BE()) : end - from
      frames.push({ stream, bytes: text })
      from = end
    }
    this.#rest = bytes.subarray(from)
    return frames
  }
}
