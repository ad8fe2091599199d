/** Saves all workers of a cluster to a folder with a checkpoint for each, and recovers them. */
import { createHash } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { bytes, count } from '../../admin/text.ts'
import { workConcurrently } from '../../base/concurrency.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { WorkerId } from '../../base/identity.ts'
import { WORKERS_LIMIT_MAX } from '../../wire/rpc.ts'
import type { StoredWorkers } from '../../wire/stored.ts'
import { type AdminClient, changing, withClient } from '../admin/client.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { withProgress } from '../terminal/progress.ts'
import { type RecoverOptions, saveAs, sendCheckpoint } from './file.ts'
import { checkpointsIn, ENDING, filesIn } from './folder-check.ts'
import { ManifestWriter } from './manifest.ts'

const AT_A_TIME = 8
/** File systems allow 255 bytes. */
const NAME_LENGTH_MAX = 200

export async function checkpointAll(folder: string, options: ReadOptions): Promise<void> {
  await mkdir(folder, { recursive: true })
  if ((await filesIn(folder)).length > 0) {
    throw new AriesError('ARIES_E_FILE', `${folder} is not empty; name a new folder`)
  }
  const report = await withClient(options, async (client) => {
    // A cluster that does not answer leaves the folder empty, for the next try.
    const first = await pageAfter(client, null)
    const manifest = await ManifestWriter.create(folder)
    try {
      const size = await withProgress(
        async () => `saved ${count(manifest.workers, 'worker')}`,
        () => saveAll(client, first, { folder, manifest }),
      )
      return { folder, workers: manifest.workers, bytes: size + (await manifest.finish()) }
    } catch (error) {
      remark(`the backup ${folder} is incomplete`)
      throw error
    } finally {
      await manifest.close()
    }
  })
  if (options.json) printJson(report)
  else print(`${folder} has ${count(report.workers, 'worker')} with ${bytes(report.bytes)}`)
}

function pageAfter(client: AdminClient, after: string | null): Promise<StoredWorkers> {
  return client.call('stored', { limit: WORKERS_LIMIT_MAX, after: after ?? undefined })
}

/** Saves the workers from the page `first` on. Resolves with the size of their files. */
async function saveAll(
  client: AdminClient,
  first: StoredWorkers,
  { folder, manifest }: { folder: string; manifest: ManifestWriter },
): Promise<number> {
  let total = 0
  const errors: unknown[] = []
  const save = async (id: WorkerId): Promise<void> => {
    if (errors.length > 0) return
    const name = `${id.class}/${nameOf(id.key)}`
    try {
      const size = await saveAs(join(folder, name), () =>
        client.download('checkpoint', { class: id.class, key: id.key }),
      )
      total += size
      await manifest.add(name)
    } catch (error) {
      // A worker may be deleted in the meantime.
      if (toAriesError(error).code !== 'ARIES_E_WORKER_UNKNOWN') errors.push(error)
    }
  }
  for (let page = first; ; page = await pageAfter(client, page.next)) {
    for (const name of new Set(page.workers.map((worker) => worker.class))) {
      // The names of the files are the keys of workers, which may be secrets.
      await mkdir(join(folder, name), { recursive: true, mode: 0o700 })
    }
    await eachOf(page.workers, save)
    if (errors.length > 0) throw errors[0]
    await manifest.flush()
    if (page.next === null) return total
  }
}

/** `aries recover FOLDER`. Recovers what it can, and then throws the first error. */
export async function recoverAll(folder: string, options: RecoverOptions): Promise<void> {
  if (options.as)
    throw new AriesError(
      'ARIES_E_USAGE',
      '--as works only with the file of one worker, not with a folder',
    )
  const files = await checkpointsIn(folder)
  let recovered = 0
  const errors: AriesError[] = []
  const report = await changing(options, (client) =>
    withProgress(
      async () => `recovered ${recovered} of ${count(files.length, 'worker')}`,
      async () => {
        await eachOf(files, async (file) => {
          try {
            await sendCheckpoint(client, file, options)
            recovered += 1
          } catch (error) {
            errors.push(toAriesError(error))
            remark(`${relative(folder, file)}: ${toAriesError(error).message}`)
          }
        })
        return { folder, workers: recovered, failed: errors.length }
      },
    ),
  )
  if (options.json) printJson(report)
  else print(`${count(recovered, 'worker')} recovered from ${folder}`)
  const [first] = errors
  if (first === undefined) return
  const why = `${errors.length} of ${count(files.length, 'worker')} were not recovered`
  throw new AriesError(first.code, why, { cause: first })
}

function eachOf<T>(all: readonly T[], work: (one: T) => Promise<void>): Promise<void> {
  const rest = all.values()
  return workConcurrently(AT_A_TIME, () => rest.next().value, work)
}

/** A unique file name for each key, also on file systems that ignore case. */
function nameOf(key: string): string {
  const name = Array.from(Buffer.from(key), (byte) => {
    const letter = String.fromCharCode(byte)
    return /[a-z0-9_-]/.test(letter) ? letter : `%${byte.toString(16).padStart(2, '0')}`
  }).join('')
  const short =
    name.length > NAME_LENGTH_MAX ? createHash('sha256').update(key).digest('hex') : name
  return short + ENDING
}
