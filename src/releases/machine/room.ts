/** Deletes releases, and makes room for a new one. It blocks, so only `disk-process.ts` and `disk.ts` call it. */
import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { type Entry, isFile, type Manifest, RELEASE_NAME, refuse } from '../shared/manifest.ts'

/** The store may be on the same disk. */
const SPARE_BYTES = 16 * 1024 ** 2

/** The name of the file in `objects/` with this content. */
export function objectOf([, kind, , content]: Entry): string {
  return `${content}${kind === 'program' ? 'x' : ''}`
}

/**
 * Deletes as few of `oldReleases` as it can. Throws, and deletes none, if even all of them would not make room.
 * `objects`: those that the new release shares.
 */
export function makeRoom(
  folder: string,
  bytes: number,
  { oldReleases, objects }: { oldReleases: readonly string[]; objects: ReadonlySet<string> },
): void {
  const neededBytes = bytes + SPARE_BYTES
  const freeBytes = (): number => {
    const { bavail, bsize } = fs.statfsSync(folder)
    return bavail * bsize
  }
  if (neededBytes <= freeBytes()) return
  // An operator may have deleted the folders of releases, which leaves their contents.
  deleteReleases(folder, [], objects)
  const gainBytes = bytesOnlyIn(folder, oldReleases, objects)
  for (const release of neededBytes <= freeBytes() + gainBytes ? oldReleases : []) {
    if (neededBytes <= freeBytes()) break
    deleteReleases(folder, [release], objects)
  }
  if (neededBytes <= freeBytes()) return
  const [wanted, free, gain] = [neededBytes, freeBytes(), gainBytes].map((each) =>
    Math.ceil(each / 1e6),
  )
  refuse(
    `the disk of ${folder} is full: the release needs ${wanted} MB, ${free} MB are free, and old releases have ${gain} MB; make room there, or name what the machines do not need in .ariesignore`,
  )
}

/** The size of the contents that no other release has. */
function bytesOnlyIn(
  folder: string,
  releases: readonly string[],
  shared: ReadonlySet<string>,
): number {
  const filesOf = (release: string): Entry[] => {
    const file = join(folder, `${release}.manifest`)
    return fs.existsSync(file) ? readJson<Manifest>(file).entries.filter(isFile) : []
  }
  const sizes = new Map(releases.flatMap(filesOf).map((entry) => [objectOf(entry), entry[2]]))
  for (const name of fs.readdirSync(folder)) {
    if (!RELEASE_NAME.test(name) || releases.includes(name)) continue
    for (const entry of filesOf(name)) sizes.delete(objectOf(entry))
  }
  for (const object of shared) sizes.delete(object)
  return [...sizes.values()].reduce((sum, size) => sum + size, 0)
}

/** Deletes the releases, and the contents that no other release has, except for those in `kept`. */
export function deleteReleases(
  folder: string,
  releases: readonly string[],
  kept: ReadonlySet<string> = new Set(),
): void {
  for (const release of releases) {
    const path = join(folder, release)
    unless(['ENOENT'], () => fs.renameSync(path, join(folder, `trash-${randomUUID()}`)))
    for (const ending of ['.manifest', '.summary']) remove(path + ending)
  }
  for (const name of fs.readdirSync(folder)) {
    // Another member of the machine may delete the same.
    if (name.startsWith('trash-')) unless(['ENOENT'], () => remove(join(folder, name)))
  }
  for (const name of fs.readdirSync(join(folder, 'objects'))) {
    const object = `${folder}/objects/${name}`
    if (!kept.has(name) && fs.statSync(object, { throwIfNoEntry: false })?.nlink === 1)
      fs.rmSync(object, { force: true })
  }
}

export function readJson<T>(file: string): T {
  return JSON.parse(fs.readFileSync(file, 'utf8')) as T
}

export function remove(path: string): void {
  const makeWritable = (folder: string): void => {
    fs.chmodSync(folder, 0o700)
    for (const entry of fs.readdirSync(folder, { withFileTypes: true })) {
      if (entry.isDirectory()) makeWritable(join(folder, entry.name))
    }
  }
  if (fs.lstatSync(path, { throwIfNoEntry: false })?.isDirectory()) makeWritable(path)
  fs.rmSync(path, { recursive: true, force: true })
}

export function unless(codes: readonly string[], act: () => void): void {
  try {
    act()
  } catch (error) {
    if (!codes.includes((error as NodeJS.ErrnoException).code!)) throw error
  }
}
