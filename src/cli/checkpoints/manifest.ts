/**
 * The manifest of a backup lists its files as `sha256sum` does. Its last line is written when all workers are saved, so
 * neither an interrupted command nor an interrupted copy leaves one that looks whole.
 */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'

export const MANIFEST = 'aries-backup.sha256'
const LINE = /^([0-9a-f]{64}) {2}([\w-]+\/[\w%-]+\.checkpoint)$/

function lastLine(workers: number): string {
  return `# end of the backup, workers: ${workers}`
}

export async function digestOf(file: string): Promise<string> {
  const hash = createHash('sha256')
  await pipeline(createReadStream(file), hash)
  return hash.digest('hex')
}

export class ManifestWriter {
  readonly #folder: string
  readonly #file: FileHandle
  readonly #lines: string[] = []
  workers = 0

  private constructor(folder: string, file: FileHandle) {
    this.#folder = folder
    this.#file = file
  }

  /** Of two commands with one folder, the second fails here. The names are keys of workers, so the file is private. */
  static async create(folder: string): Promise<ManifestWriter> {
    const file = await open(join(folder, MANIFEST), 'wx', 0o600)
    await file.sync()
    return new ManifestWriter(folder, file)
  }

  /** `name`: a path in the folder, with `/`. */
  async add(name: string): Promise<void> {
    const digest = await digestOf(join(this.#folder, name))
    this.#lines.push(`${digest}  ${name}\n`)
    this.workers += 1
  }

  /** Writes the lines that were added. */
  async flush(): Promise<void> {
    await this.#file.appendFile(this.#lines.splice(0).join(''))
  }

  /** Marks the backup as whole. Resolves with the size of the manifest. */
  async finish(): Promise<number> {
    this.#lines.push(`${lastLine(this.workers)}\n`)
    await this.flush()
    await this.#file.sync()
    return (await this.#file.stat()).size
  }

  close(): Promise<void> {
    return this.#file.close()
  }
}

/** The digest of each file of the backup, by its path in the folder. Undefined: the manifest is not whole. */
export async function readManifest(folder: string): Promise<Map<string, string> | undefined> {
  const lines = (await readFile(join(folder, MANIFEST), 'utf8')).trimEnd().split(/\r?\n/)
  const last = lines.pop()
  const digests = new Map<string, string>()
  for (const line of lines) {
    const [, digest, name] = LINE.exec(line) ?? []
    if (name !== undefined) digests.set(name, digest!)
  }
  return last === lastLine(digests.size) ? digests : undefined
}
