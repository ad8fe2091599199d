/**
 * Builds the folders of releases. It blocks, so only `disk-process.ts` calls it. Each content is on the disk
 * once: the files of all releases are hard links to those in `objects/`. A release and its objects get their names only
 * when they are complete and on the disk, so a power cut leaves nothing but a draft.
 */
import { spawnSync } from 'node:child_process'
import { createHash, randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isLarge, TICK_MS } from '../shared/file-memo.ts'
import {
  bytesOf,
  changesOf,
  codeHashOf,
  type Entry,
  interpretersOf,
  isFile,
  linksOf,
  type Manifest,
  parseManifest,
  refuse,
  withoutCommon,
} from '../shared/manifest.ts'
import type { Offer } from '../shared/steps.ts'
import { addOnProblem } from './add-ons.ts'
import type { Objects } from './objects.ts'
import {
  deleteReleases,
  hasRoomForSpare,
  makeRoom,
  objectOf,
  readJson,
  remove,
  SPARE,
  unless,
} from './room.ts'

/** What members need to know of a release without reading its manifest. */
export interface Summary extends Omit<Manifest, 'entries'> {
  readonly codeHash: string
  readonly addOnProblem?: string | undefined
  /** The interpreters that its virtual environments of Python link to. */
  readonly interpreters?: readonly string[]
  /** Absent if the release was pushed to 0.7.0 to 0.9.0, where its configuration has chosen the working directory. */
  readonly worksInRelease?: boolean
  /** The machine keeps a spare folder for the release after it. */
  readonly isLarge?: boolean
}

/** A commit of the store waits for all that is being flushed to its disk, so the files are flushed in small parts. */
const FLUSH_BYTES = 2 * 1024 ** 2

interface Progress {
  readonly release: string
  readonly worksInRelease: boolean
  readonly missing: readonly number[]
  /** How many of them have arrived. */
  readonly done: number
  /** Linux reports a lost write to only one flush of the file system, so later ones prove nothing. */
  readonly hasFlushFailed?: boolean
}

export class Draft {
  readonly #folder: string
  readonly #draft: string
  readonly #unfinishedSpare: string
  readonly #release: string
  readonly #objects: Objects

  /** Each member has one draft. */
  constructor(folder: string, member: string, release: string, objects: Objects) {
    this.#objects = objects
    this.#folder = folder
    this.#draft = join(folder, `draft-${member}`)
    this.#unfinishedSpare = join(folder, `${SPARE}-${member}`)
    this.#release = release
  }

  /** Builds as much of the release as the machine has. `oldReleases`: those that may give way, in that order. */
  begin(text: Buffer, oldReleases: readonly string[], isNew: boolean): Offer {
    const manifest = parseManifest(text, this.#release)
    const target = join(this.#folder, this.#release)
    if (fs.existsSync(target) && !firstChanged(target, manifest, this.#objects)) return {}
    // A repair does not change what the release has done, or the assets that it has withdrawn would return.
    const worksInRelease = fs.existsSync(target)
      ? readJson<Summary>(`${target}.summary`).worksInRelease === true
      : isNew
    this.discard()
    fs.mkdirSync(join(this.#folder, 'objects'), { recursive: true })
    const absent = startFromSpare(this.#folder, this.#draft, manifest.entries, this.#objects)
    const lacked = this.#objects.lackedOf(absent)
    makeRoom(this.#folder, bytesOf(lacked), { oldReleases, entries: manifest.entries })
    const wanted = new Set(add(this.#draft, absent, this.#objects))
    const missing = manifest.entries.flatMap((entry, i) => (wanted.has(entry) ? i : []))
    add(this.#draft, linksOf(manifest), this.#objects)
    const progress = {
      release: this.#release,
      worksInRelease,
      missing,
      done: 0,
    }
    fs.writeFileSync(`${this.#draft}.manifest`, text)
    if (missing.length === 0) this.#complete(manifest, [], progress)
    else fs.writeFileSync(`${this.#draft}.progress`, JSON.stringify(progress))
    return missing.length === 0 ? {} : { missing }
  }

  /** Takes the contents of the next missing files. The last of them completes the release. */
  async fill(contents: AsyncIterable<Buffer>): Promise<void> {
    const progressFile = `${this.#draft}.progress`
    const progress = fs.existsSync(progressFile) ? readJson<Progress>(progressFile) : undefined
    if (progress?.release !== this.#release)
      refuse(
        'this machine received files that do not belong to the current upload (they were not offered at its start); push again',
      )
    const manifest = readJson<Manifest>(`${this.#draft}.manifest`)
    const missing = progress.missing.map((i) => manifest.entries[i]!)
    let { done, hasFlushFailed = false } = progress
    let file: ArrivingFile | undefined
    const write = (chunk: Buffer): void => {
      for (let rest = chunk; rest.length > 0 || missing[done]?.[2] === 0;) {
        const entry =
          missing[done] ?? refuse('more data has arrived than the release contains; push again')
        file ??= new ArrivingFile(this.#draft, entry)
        rest = file.write(rest)
        if (file.bytesLeft > 0) return
        file = undefined
        done++
      }
    }
    write(Buffer.alloc(0))
    let unflushedBytes = 0
    for await (const chunk of contents) {
      write(chunk)
      unflushedBytes += chunk.length
      if (unflushedBytes < FLUSH_BYTES) continue
      hasFlushFailed ||= !flushFileSystem(this.#draft)
      unflushedBytes = 0
    }
    if (file)
      refuse(
        `the connection has ended while ${missing[done]![0]} was being sent; check the network, and push again`,
      )
    if (done === missing.length) this.#complete(manifest, missing, { ...progress, hasFlushFailed })
    else fs.writeFileSync(progressFile, JSON.stringify({ ...progress, done, hasFlushFailed }))
  }

  discard(): void {
    for (const ending of ['.progress', '.manifest', '.summary', '']) remove(this.#draft + ending)
    remove(this.#unfinishedSpare)
  }

  #complete(manifest: Manifest, arrived: readonly Entry[], progress: Progress): void {
    const { worksInRelease, hasFlushFailed } = progress
    const { entries, ...paths } = manifest
    const inDraft = ([path]: Entry): string => `${this.#draft}/${path}`
    const firsts = new Map(arrived.map((entry) => [objectOf(entry), entry]))
    for (const entry of entries) {
      const first = isFile(entry) ? firsts.get(objectOf(entry)) : undefined
      // The spare folder may have had an intact copy.
      if (first && first !== entry && !fs.existsSync(inDraft(entry)))
        share(inDraft(first), inDraft(entry))
    }
    const interpreters = interpretersOf(entries)
    const summary: Summary = {
      ...paths,
      codeHash: codeHashOf(manifest),
      addOnProblem: addOnProblem(this.#draft, entries),
      ...(interpreters.length > 0 && { interpreters }),
      ...(worksInRelease && { worksInRelease }),
      ...(isLarge(entries) && { isLarge: true }),
    }
    fs.writeFileSync(`${this.#draft}.summary`, JSON.stringify(summary))
    const folders = [this.#draft, ...entries.filter(([, kind]) => kind === 'folder').map(inDraft)]
    lock(folders)
    if (hasFlushFailed || !flushFileSystem(this.#draft)) {
      const lists = [`${this.#draft}.manifest`, `${this.#draft}.summary`]
      for (const path of [...arrived.map(inDraft), ...folders, ...lists]) flush(path)
    }
    for (const entry of arrived)
      unless(['EEXIST', 'EMLINK'], () => fs.linkSync(inDraft(entry), this.#objects.pathOf(entry)))
    const target = join(this.#folder, this.#release)
    for (const ending of ['.manifest', '.summary'])
      fs.renameSync(this.#draft + ending, target + ending)
    // Another member of the machine may have been faster.
    if (!fs.existsSync(target)) unless(['ENOTEMPTY'], () => fs.renameSync(this.#draft, target))
    else if (firstChanged(target, manifest, this.#objects)) this.#repair(target, manifest)
    flush(this.#folder)
    this.discard()
  }

  /** Code may work in any folder of the release, so the folders stay, and each damaged entry is replaced in one step. */
  #repair(target: string, manifest: Manifest): void {
    const entries = [...manifest.entries, ...linksOf(manifest)]
    const changed = new Set<string>()
    const unlock = (folder: string): void => {
      fs.chmodSync(folder, 0o755)
      changed.add(folder)
    }
    for (const entry of entries) {
      if (isIntact(target, entry, manifest, this.#objects)) continue
      const [path, kind] = entry
      const [from, to] = [join(this.#draft, path), join(target, path)]
      unlock(dirname(to))
      if (kind === 'folder' || fs.lstatSync(to, { throwIfNoEntry: false })?.isDirectory())
        remove(to)
      if (kind === 'folder') {
        fs.mkdirSync(to, { recursive: true })
        changed.add(to)
      } else {
        fs.chmodSync(dirname(from), 0o755)
        fs.renameSync(from, to)
      }
    }
    // An editor may have left a backup, which a route would serve.
    const pushed = new Set(entries.map(([path]) => join(target, path)))
    const folders = entries
      .filter(([, kind]) => kind === 'folder')
      .map(([path]) => join(target, path))
    for (const folder of [target, ...folders]) {
      for (const name of fs.readdirSync(folder)) {
        if (pushed.has(join(folder, name))) continue
        unlock(folder)
        remove(join(folder, name))
      }
    }
    for (const folder of changed) {
      fs.chmodSync(folder, 0o555)
      flush(folder)
    }
  }
}

/**
 * Makes the spare folder like the release, and reads all its contents. A new link changes the times of a file, so only
 * with this folder can the next push tell from the times that a file is still as it was read. Resolves with a damaged file.
 */
export async function prepareSpare(
  folder: string,
  member: string,
  release: string,
  objects: Objects,
): Promise<string | undefined> {
  const { entries } = readJson<Manifest>(join(folder, `${release}.manifest`))
  const root = join(folder, `${SPARE}-${member}`)
  remove(root)
  try {
    const absent = startFromSpare(folder, root, entries, objects)
    // The folder may be that of a deleted release, whose contents it has kept on the disk.
    deleteReleases(folder, [])
    if (!hasRoomForSpare(folder, absent)) return undefined
    add(root, absent, objects)
    lock(absent.flatMap(([path, kind]) => (kind === 'folder' ? `${root}/${path}` : [])))
    // Otherwise the next push would wait for it.
    flushFileSystem(root)
    await sleep(TICK_MS)
    const damaged = objects.readAll(root, entries)
    unless(['ENOTEMPTY'], () => fs.renameSync(root, join(folder, SPARE)))
    return damaged[0]?.[0]
  } finally {
    remove(root)
  }
}

/** Moves the spare folder to `root`, if there is one, and leaves nothing but intact entries in it. Returns the other entries. */
function startFromSpare(
  folder: string,
  root: string,
  entries: readonly Entry[],
  objects: Objects,
): readonly Entry[] {
  unless(['ENOENT'], () => fs.renameSync(join(folder, SPARE), root))
  if (!fs.existsSync(root)) return entries
  const absent = new Map(entries.map((entry) => [entry[0], entry]))
  const prune = (parent: string): void => {
    for (const found of fs.readdirSync(`${root}/${parent}`, { withFileTypes: true })) {
      const path = parent + found.name
      const at = `${root}/${path}`
      const entry = absent.get(path)
      const isRight =
        entry !== undefined &&
        (isFile(entry)
          ? objects.isAsPushed(at, entry)
          : entry[1] === 'folder'
            ? found.isDirectory()
            : found.isSymbolicLink() && fs.readlinkSync(at) === entry[3])
      if (isRight) absent.delete(path)
      else {
        fs.chmodSync(dirname(at), 0o755)
        // It throws for a name that is not in UTF-8, which `remove` would pass over.
        fs.lstatSync(at)
        remove(at)
      }
      if (isRight && found.isDirectory()) prune(`${path}/`)
    }
  }
  try {
    prune('')
  } catch {
    // Somebody has left something in it that this user cannot remove.
    fs.renameSync(root, join(folder, `trash-${randomUUID()}`))
    return entries
  }
  return [...absent.values()]
}

/** Creates `root` if need be. Returns an entry for each content that the machine lacks. */
function add(root: string, entries: readonly Entry[], objects: Objects): Entry[] {
  fs.mkdirSync(root, { recursive: true })
  const missing = new Map<string, Entry>()
  const writable = new Set<string>()
  for (const entry of entries) {
    const [path, kind, , content] = entry
    const to = `${root}/${path}`
    const parent = dirname(to)
    if (!writable.has(parent)) fs.chmodSync(parent, 0o755)
    writable.add(parent)
    if (kind === 'folder') fs.mkdirSync(to)
    else if (kind === 'link') fs.symlinkSync(content, to)
    else {
      const object = objects.pathOf(entry)
      if (!missing.has(object) && !share(object, to)) missing.set(object, entry)
    }
  }
  return [...missing.values()]
}

/** A change of the mode would have to be flushed, so it is made only where it is needed. */
function lock(folders: readonly string[]): void {
  for (const folder of folders)
    if ((fs.statSync(folder).mode & 0o777) !== 0o555) fs.chmodSync(folder, 0o555)
}

class ArrivingFile {
  bytesLeft: number
  readonly #entry: Entry
  readonly #file: number
  readonly #hash = createHash('sha256')

  constructor(folder: string, entry: Entry) {
    const [path, kind, bytes] = entry
    this.#entry = entry
    this.bytesLeft = bytes
    this.#file = fs.openSync(`${folder}/${path}`, 'wx', kind === 'program' ? 0o555 : 0o444)
  }

  /** Returns the bytes that belong to the next files. */
  write(chunk: Buffer): Buffer {
    const own = chunk.subarray(0, this.bytesLeft)
    fs.writeFileSync(this.#file, own)
    this.#hash.update(own)
    this.bytesLeft -= own.length
    if (this.bytesLeft === 0) {
      fs.closeSync(this.#file)
      const [path, , , content] = this.#entry
      if (this.#hash.digest('hex') !== content)
        refuse(
          `${path} has arrived with a wrong hash; it may have changed while it was sent; push again`,
        )
    }
    return chunk.subarray(own.length)
  }
}

/** The path of a file of the release that is no longer as it was pushed. */
export function changedFile(folder: string, release: string, objects: Objects): string | undefined {
  const path = join(folder, release)
  return firstChanged(path, readJson<Manifest>(`${path}.manifest`), objects)?.[0]
}

/**
 * Makes each file of the release newer than the other content that `before` has at its path. A content keeps the time of its
 * first arrival, so after a rollback, `If-Modified-Since` would confirm the file that was taken back.
 */
export function renewTimes(folder: string, release: string, before: string): void {
  const [root, oldRoot] = [join(folder, release), join(folder, before)]
  const [oldText, text] = withoutCommon(
    fs.readFileSync(`${oldRoot}.manifest`),
    fs.readFileSync(`${root}.manifest`),
  )
  const filesOf = (json: string): Manifest => {
    const manifest = JSON.parse(json) as Manifest
    return { ...manifest, entries: manifest.entries.filter(isFile) }
  }
  const secondOf = (path: string): number => Math.floor(fs.statSync(path).mtimeMs / 1_000)
  const { added, changed } = changesOf(filesOf(oldText), filesOf(text))
  const isNew = new Set(added)
  for (const path of [...added, ...changed]) {
    const oldS = secondOf(isNew.has(path) ? `${oldRoot}.manifest` : join(oldRoot, path))
    const timeS = Math.max(Date.now() / 1_000, oldS + 1)
    if (secondOf(join(root, path)) <= oldS) fs.utimesSync(join(root, path), timeS, timeS)
  }
}

function firstChanged(root: string, manifest: Manifest, objects: Objects): Entry | undefined {
  const entries = [...linksOf(manifest), ...manifest.entries]
  return entries.find((entry) => !isIntact(root, entry, manifest, objects))
}

function isIntact(
  root: string,
  entry: Entry,
  { linked = [] }: Manifest,
  objects: Objects,
): boolean {
  const [path, kind, , content] = entry
  const at = `${root}/${path}`
  if (isFile(entry)) return objects.isAsPushed(at, entry)
  try {
    const stats = fs.lstatSync(at)
    if (kind === 'folder') return stats.isDirectory()
    // Stored data: a release that 0.7.0 has built has folders in place of these links, and code may have written there.
    return linked.includes(path) || fs.readlinkSync(at) === content
  } catch {
    return false
  }
}

/** Returns false if there is no such file. */
function share(from: string, to: string): boolean {
  try {
    fs.linkSync(from, to)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT') return false
    // File systems limit the number of links to a file.
    if (code !== 'EMLINK') throw error
    fs.copyFileSync(from, to, fs.constants.COPYFILE_EXCL)
  }
  return true
}

/** Takes a fraction of the time of one call for each file. Returns false if it fails, or the system has no such command. */
function flushFileSystem(path: string): boolean {
  return spawnSync('sync', ['-f', path]).status === 0
}

function flush(path: string): void {
  const file = fs.openSync(path, 'r')
  fs.fsyncSync(file)
  fs.closeSync(file)
}
