/** `aries checkpoint` and `aries recover` */
import { createReadStream } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { bytes } from '../../admin/text.ts'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { changing, withClient } from '../admin/client.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'
import { type RecoverOptions, readHead, saveAs, sendCheckpoint } from './file.ts'

/** The first bytes of the files that `aries recover` accepts. */
const STARTS = { checkpoint: 'aries-checkpoint', database: 'SQLite format 3\0' }

export interface CheckpointOptions extends ReadOptions {
  readonly all?: boolean
  readonly output?: string
  readonly sqlite?: string
}

export async function checkpoint(
  id: WorkerId | undefined,
  options: CheckpointOptions,
): Promise<void> {
  const { all, output, sqlite, json } = options
  if (all) {
    if (id || sqlite || !output) {
      throw new AriesError(
        'ARIES_E_USAGE',
        '--all needs a folder in --output, and takes neither a worker nor --sqlite',
      )
    }
    await (await import('./folder.ts')).checkpointAll(output, options)
    return
  }
  if (id === undefined) throw new AriesError('ARIES_E_USAGE', 'give a worker, or --all')
  if (output !== undefined && sqlite !== undefined) {
    throw new AriesError('ARIES_E_USAGE', '--output and --sqlite cannot be combined')
  }
  if (output === undefined && sqlite === undefined && (json || process.stdout.isTTY)) {
    throw new AriesError(
      'ARIES_E_USAGE',
      `${json ? 'a checkpoint cannot be printed with --json:' : 'a checkpoint is binary:'} name a file with --output`,
    )
  }
  if (sqlite !== undefined) {
    await refuseLog(sqlite)
    const { withDatabase } = await import('./sql.ts')
    const size = await withDatabase(id, options, (path) => {
      return saveAs(sqlite, async () => createReadStream(path))
    })
    reportSaved(id, sqlite, size, json)
    return
  }
  const size = await withClient(options, async (client) => {
    const download = (): Promise<Readable> => client.download('checkpoint', id)
    if (output !== undefined) return saveAs(output, download)
    await pipeline(await download(), process.stdout, { end: false })
    return 0
  })
  if (output !== undefined) reportSaved(id, output, size, json)
}

/** Rejects a file name whose old SQLite log still exists. SQLite would apply that log to the new file. */
async function refuseLog(file: string): Promise<void> {
  for (const log of [`${file}-wal`, `${file}-journal`]) {
    const found = await stat(log).catch(() => undefined)
    if (!found?.size) continue
    const why = `${log} exists: a program has ${file} open, or was interrupted; close it, or remove both files`
    throw new AriesError('ARIES_E_FILE', why)
  }
}

function reportSaved(id: WorkerId, file: string, size: number, json: boolean | undefined): void {
  if (json) printJson({ ...id, file, bytes: size })
  else remark(`${formatWorkerId(id)}: ${size} bytes in ${file}`)
}

export async function recover(file: string, options: RecoverOptions): Promise<void> {
  if ((await stat(file)).isDirectory()) {
    await (await import('./folder.ts')).recoverAll(file, options)
    return
  }
  const start = await startOf(file)
  if (start !== STARTS.checkpoint && start !== STARTS.database) {
    const why = `${file} is neither a checkpoint nor a SQLite file; an encrypted one must be decrypted first`
    throw new AriesError('ARIES_E_CHECKPOINT', why)
  }
  if (start === STARTS.checkpoint) {
    const { id, seq, takenAt } = await recoverFrom(file, options)
    if (!options.json) print(`${id} has the state of turn ${seq}, saved at ${takenAt}`)
    return
  }
  const { withCheckpointOf } = await import('./sql.ts')
  const { id } = await withCheckpointOf(file, options.as, (path) => recoverFrom(path, options))
  if (!options.json) print(`${id} has the database of ${file}`)
}

async function recoverFrom(
  file: string,
  options: RecoverOptions,
): Promise<{ readonly id: string; readonly seq: number; readonly takenAt: string }> {
  const head = await readHead(file)
  const { size } = await stat(file)
  const report = await changing(options, (client) =>
    withProgress(
      async () => `sending ${bytes(size)}`,
      () => sendCheckpoint(client, file, options, head),
    ),
  )
  if (options.json) printJson(report)
  return { id: formatWorkerId(options.as ?? head), seq: head.seq, takenAt: head.takenAt }
}

async function startOf(path: string): Promise<string> {
  await using file = await open(path)
  const { length } = STARTS.database
  const { buffer } = await file.read(Buffer.alloc(length), 0, length, 0)
  return buffer.toString('latin1')
}
