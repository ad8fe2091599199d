import { type FileHandle, mkdir, open, rm } from 'node:fs/promises'
import { limitReached } from '../../../base/limits.ts'
import { encodeOutput, FRAME_BYTES_MAX, type Stream, segmentFile } from './job-output.ts'

/** A log consists of this many files. A full log drops the oldest one. */
const SEGMENTS = 8

/** Only the user that runs the node may read the output of jobs. */
const PRIVATE_FOLDER = 0o700
const PRIVATE_FILE = 0o600

/** Keeps the newest `bytesMax` bytes of a job's output in a folder. */
export class OutputLog {
  readonly #folder: string
  readonly #segmentBytes: number
  readonly #segments: { readonly from: number; readonly file: string }[] = []
  #at = 0
  #file: FileHandle | undefined
  #fileBytes = 0
  #writing: Promise<void> = Promise.resolve()
  /** Why output is being dropped. Undefined while it is kept. */
  failure: Error | undefined
  /** See `read`. */
  #readUntil = Number.POSITIVE_INFINITY
  #finishing = false
  #continueWriting: (() => void) | undefined

  constructor(init: { folder: string; bytesMax: number }) {
    this.#folder = init.folder
    this.#segmentBytes = Math.floor(init.bytesMax / SEGMENTS)
  }

  /**
   * A reader has read everything before `at` and wants the rest. When the log is full, writes wait
   * for the reader, as in a pipe. `Infinity`: there is no reader, and the oldest output is dropped.
   */
  read(at: number): void {
    this.#readUntil = at
    this.#continueWriting?.()
  }

  /** The job has ended: the little output that still arrives may exceed the limit. */
  finish(): void {
    this.#finishing = true
    this.#continueWriting?.()
  }

  /** Resolves when the output is written. If the disk fails, output is lost, but the job goes on. */
  write(stream: Stream, text: Uint8Array): Promise<void> {
    this.#writing = this.#writing
      .then(() => this.#write(stream, text))
      .catch((error: Error) => {
        this.failure ??= error
      })
    return this.#writing
  }

  async close(): Promise<void> {
    await this.#writing
    await this.#file?.close()
    this.#file = undefined
  }

  async #write(stream: Stream, text: Uint8Array): Promise<void> {
    for (let from = 0; from < text.length; from += FRAME_BYTES_MAX) {
      const frame = encodeOutput(stream, text.subarray(from, from + FRAME_BYTES_MAX))
      const file = await this.#fileFor(frame.length)
      await file.appendFile(frame)
      this.#at += frame.length
      this.#fileBytes += frame.length
    }
  }

  /** The file for the next frame. */
  async #fileFor(bytes: number): Promise<FileHandle> {
    if (this.failure) throw this.failure
    if (this.#file && this.#fileBytes + bytes <= this.#segmentBytes) return this.#file
    await this.#file?.close()
    this.#file = undefined
    await this.#dropOldest()
    if (this.#segments.length === 0) {
      await mkdir(this.#folder, { recursive: true, mode: PRIVATE_FOLDER })
    }
    const file = segmentFile(this.#folder, this.#at)
    this.#file = await open(file, 'wx', PRIVATE_FILE)
    this.#segments.push({ from: this.#at, file })
    this.#fileBytes = 0
    return this.#file
  }

  /** Makes room for another file. */
  async #dropOldest(): Promise<void> {
    if (this.#segments.length < SEGMENTS) return
    const readTo = this.#segments[1]!.from
    while (this.#readUntil < readTo && !this.#finishing) {
      await new Promise<void>((resolve) => {
        this.#continueWriting = resolve
      })
    }
    if (this.#readUntil === Number.POSITIVE_INFINITY) {
      limitReached('jobs.outputBytesMax', 'the oldest output of a job was deleted')
    }
    if (this.#readUntil >= readTo) await rm(this.#segments.shift()!.file, { force: true })
  }
}
