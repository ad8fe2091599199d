/** Does one job on the folder of releases. It is a process of its own, so that requests do not wait for it. */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { toAriesError } from '../../base/errors.ts'
import { contentsOf, isFile, LIMITS, type Manifest, refuse } from '../shared/manifest.ts'
import { patched } from '../shared/manifest-patch.ts'
import type { Offer } from '../shared/steps.ts'
import { bundledFiles } from './bundled-files.ts'
import { changedFile, Draft, prepareSpare, renewTimes } from './disk.ts'
import { Objects } from './objects.ts'
import { deleteReleases, readJson, retire } from './room.ts'

/** A larger file is not searched for the names of assets. */
const SEARCHED_BYTES_MAX = 64 * 1024 ** 2

const [job, folder = '', folderId = '', member = '', ...releases] = process.argv.slice(2)
const [release = '', ...oldReleases] = releases
const objects = new Objects(folder, folderId)
const draft = new Draft(folder, member, release, objects)
const input = (): AsyncIterable<Buffer> => process.stdin.iterator({ destroyOnReturn: false })

async function wholeInput(): Promise<Buffer> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of input()) {
    bytes += chunk.length
    if (bytes > LIMITS.manifestBytes)
      refuse(
        'the list of the files in the release is larger than 64 MiB; name what the machines do not need in .ariesignore',
      )
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

async function send(): Promise<void> {
  const { entries } = readJson<Manifest>(join(folder, `${release}.manifest`))
  const indexes = JSON.parse((await wholeInput()).toString()) as number[]
  const wanted = indexes.map((i) => entries[i]!).filter(isFile)
  await pipeline(contentsOf(join(folder, release), wanted), process.stdout)
}

async function assets(): Promise<string[]> {
  const root = join(folder, release)
  const { entries } = readJson<Manifest>(`${root}.manifest`)
  const sizes = new Map(entries.filter(isFile).map(([path, , bytes]) => [path, bytes]))
  const served = (JSON.parse((await wholeInput()).toString()) as string[])
    .filter((path) => existsSync(join(root, path)))
    .map((path) => relative(root, realpathSync(join(root, path))))
  return bundledFiles([...sizes.keys()], served, (path) => {
    const file = join(root, path)
    return sizes.get(path)! <= SEARCHED_BYTES_MAX && existsSync(file)
      ? readFileSync(file, 'latin1')
      : ''
  })
}

async function offerPatch(): Promise<Offer> {
  const [base, ...old] = oldReleases
  const patch = await wholeInput()
  const known = await readFile(join(folder, `${base}.manifest`)).catch(() => undefined)
  const text = known && patched(known, patch, release)
  return text ? draft.begin(text, old, true) : { lacksBase: true }
}

async function work(): Promise<object> {
  try {
    if (job === 'offer' || job === 'offer-stored')
      return draft.begin(await wholeInput(), oldReleases, job === 'offer')
    if (job === 'offer-patch') return await offerPatch()
    if (job === 'verify') return { path: changedFile(folder, release, objects) }
    if (job === 'spare') return { path: await prepareSpare(folder, member, release, objects) }
    if (job === 'assets') return { assets: await assets() }
    if (job === 'fill') await draft.fill(input())
    else if (job === 'renew') renewTimes(folder, release, oldReleases[0]!)
    else if (job === 'discard') draft.discard()
    else {
      if (job === 'retire') retire(folder, release)
      deleteReleases(folder, releases)
    }
    return {}
  } catch (thrown) {
    if (!['delete', 'retire', 'verify', 'assets', 'renew', 'spare'].includes(job!)) draft.discard()
    const { code } = thrown as NodeJS.ErrnoException
    const isFull = code === 'ENOSPC' || code === 'EDQUOT'
    const error = isFull ? new Error(`the disk of ${folder} is full`) : thrown
    return toAriesError(error, 'ARIES_E_RELEASE_REFUSED').toBody()
  } finally {
    // A sender gets the error only when it has sent everything.
    process.stdin.resume()
  }
}

if (job === 'send') await send()
else process.stdout.write(JSON.stringify(await work()))
