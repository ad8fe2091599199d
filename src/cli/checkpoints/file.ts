import { createReadStream, createWriteStream, openAsBlob } from 'node:fs'
import { rename, rm, stat } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { WorkerId } from '../../base/identity.ts'
import { type Checkpoint, CheckpointReader } from '../../store/checkpoint.ts'
import type { RecoverReport } from '../../wire/rpc.ts'
import type { AdminClient } from '../admin/client.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { remark } from '../terminal/output.ts'

/** A checkpoint contains the whole state of the worker, so only the owner of the file may read it. */
const PRIVATE = 0o600
/** Ends the name of a file while it is written. */
export const PART = '.part'

/** The file is complete or absent. Devices and pipes are written directly. Resolves with its size. */
export async function saveAs(file: string, download: () => Promise<Readable>): Promise<number> {
  const found = await stat(file).catch(() => undefined)
  if (found && !found.isFile()) return write(file, download, false)
  const part = file + PART
  try {
    const bytes = await write(part, download, true)
    await rename(part, file)
    return bytes
  } catch (error) {
    await rm(part, { force: true })
    throw error
  }
}

async function write(
  file: string,
  download: () => Promise<Readable>,
  flush: boolean,
): Promise<number> {
  const content = await download()
  const to = createWriteStream(file, { mode: PRIVATE, flush })
  await pipeline(content, to)
  return to.bytesWritten
}

export interface RecoverOptions extends ReadOptions {
  readonly as?: WorkerId
  readonly replace?: boolean
}

export async function sendCheckpoint(
  client: AdminClient,
  file: string,
  { as, replace }: RecoverOptions,
  head?: Checkpoint,
): Promise<RecoverReport> {
  const { class: name, key } = as ?? head ?? (await readHead(file))
  const content = await openAsBlob(file)
  const report = await client.upload('recover', { class: name, key, replace }, content)
  if (report.untold) {
    remark(
      `the node ${report.untold} does not answer; until it does, it may still serve reads from the old state of the worker`,
    )
  }
  return report
}

/** Validates the whole file before it is sent, and returns its header. */
export async function readHead(file: string): Promise<Checkpoint> {
  const reader = new CheckpointReader()
  try {
    for await (const piece of createReadStream(file)) reader.push(piece as Buffer)
    return reader.finish()
  } finally {
    reader.close()
  }
}
