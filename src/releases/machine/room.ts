/** Deletes releases, and makes room for a new one. It blocks, so only `disk-process.ts` and `disk.ts` call it. */
import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { type Entry, isFile, type Manifest, RELEASE_NAME, refuse } from '../shared/manifest.ts'

/** The store may be on the same disk. */
const RESERVE_BYTES = 16 * 1024 ** 2
/** A folder like that of a release, from which the next release is made. */
export const SPARE = 'spare'

/** The name of the file in `objects/` with this content. */
export function objectOf([, kind, , content]: Entry): string {
  return `${content}${kind === 'program' ? 'x' : ''}`
}

/**
 * Deletes as few of `oldReleases` as it can. Throws, and deletes none, if even all of them would not make room.
 * `entries`: those of the new release.
 */
export function makeRoom(
  folder: string,
  bytes: number,
  { oldReleases, entries }: { oldReleases: readonly string[]; entries: readonly Entry[] },
): void {
  const neededBytes = bytes + RESERVE_BYTES
  const freeBytes = (): number => freeBytesIn(folder)
  if (neededBytes <= freeBytes()) return
  const objects = new Set(entries.filter(isFile).map(objectOf))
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

function freeBytesIn(folder: string): number {
  const { bavail, bsize } = fs.statfsSync(folder)
  return bavail * bsize
}

/** Each entry of a folder may take a block. */
export function hasRoomForSpare(folder: string, entries: readonly Entry[]): boolean {
  return freeBytesIn(folder) > RESERVE_BYTES + entries.length * 4_096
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

/** Keeps the folder of an unused release as the spare folder, if there is none. */
export function retire(folder: string, release: string): void {
  try {
    fs.renameSync(join(folder, release), join(folder, SPARE))
  } catch {
    // It is deleted.
  }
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
