import { type BigIntStats, fstatSync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { inFolder } from '../../base/file-calls.ts'

/** An open file that several requests use. It is closed after the last one. */
export class OpenFile {
  readonly #handle: FileHandle
  readonly #stat: BigIntStats
  readonly #folder: string
  #uses = 0
  #isCached = true

  /** `stat`: the state of the file when it was opened. `folder`: that of the route. */
  constructor(handle: FileHandle, stat: BigIntStats, folder: string) {
    this.#folder = folder
    this.#handle = handle
    this.#stat = stat
  }

  get fd(): number {
    return this.#handle.fd
  }

  /** Whether the file is unchanged and not deleted. Only for local disks, because the call is synchronous. */
  get isCurrent(): boolean {
    const { size, mtimeNs, ctimeNs } = this.#stat
    const now = fstatSync(this.fd, { bigint: true })
    // Deleting a file changes its `ctime`, too.
    return now.ctimeNs === ctimeNs && now.mtimeNs === mtimeNs && now.size === size
  }

  /** Reads at most `bytes` from the position `at`. The result is empty at the end of the file. */
  read(at: number, bytes: number): Promise<Buffer> {
    return inFolder(this.#folder, async () => {
      const { buffer, bytesRead } = await this.#handle.read(
        Buffer.allocUnsafeSlow(bytes),
        0,
        bytes,
        at,
      )
      return buffer.subarray(0, bytesRead)
    })
  }

  /** Takes a reference, which `release` returns. */
  use(): this {
    this.#uses++
    return this
  }

  release(): void {
    this.#uses--
    this.#closeUnused()
  }

  /** Closes the file after the last `release`. */
  drop(): void {
    this.#isCached = false
    this.#closeUnused()
  }

  #closeUnused(): void {
    if (this.#uses > 0 || this.#isCached) return
    this.#isCached = true
    // The system has nothing to write for a file that was only read.
    inFolder(this.#folder, () => this.#handle.close()).catch(() => {})
  }
}
