/** Lists the folder of a project as the manifest of a release. */
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join, posix, relative, resolve, sep } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { readTextSync } from '../../base/text.ts'
import { VERSION } from '../../base/version.ts'
import { FileMemo, isLarge } from '../shared/file-memo.ts'
import {
  checkLimits,
  checkManifest,
  type Entry,
  isInterpreterLink,
  type Manifest,
  nameOf,
  refuse,
} from '../shared/manifest.ts'
import { FOLDER_MARK } from '../shared/project-folder.ts'
import { ProjectCache } from './project-cache.ts'
import { isOwn, isWithin, type ProjectSettings } from './project-settings.ts'
import { KeySearch, secretByName } from './secrets.ts'
import { type Mentions, SparePackages } from './spare-packages.ts'
import { isVenvProgram, relocatedScript } from './venv.ts'

export const IGNORE_FILE = '.ariesignore'
const ALWAYS_LEFT_OUT: readonly (readonly [RegExp, string])[] = [
  [/(?:^|\/)\.git$/, 'Git'],
  [/(?:^|\/)(?:\.DS_Store|Thumbs\.db)$/, 'a file manager'],
  [/(?:^|\/)(?:\.aries|\.wrangler\/(?:state|tmp)|node_modules\/\.cache)$/, 'data'],
  [
    /^(?:node_modules\/(?:\.bin\/|\.pnpm\/)?aries(?:@[^/]*)?|aries[-_]\d[^/]*\.(?:tgz|deb))$/,
    'Aries',
  ],
]
/** The reasons to leave a file out that also hold for its other names. */
const SECRET = ['secrets', 'a key']
const BUFFER_BYTES = 1024 ** 2
/** Through a memory mapping, a program changes a file without new times until the kernel has flushed it. */
const FLUSH_MS = 60_000

export interface Packed {
  readonly release: string
  readonly folder: string
  readonly manifest: Manifest
  readonly text: Buffer
  readonly leftOut: readonly (readonly [path: string, why: string])[]
  /** By path: the contents that differ from those in the folder. */
  readonly rewritten: ReadonlyMap<string, Buffer>
  /** The manifest of an earlier release, if this computer has kept it. */
  keptManifestOf(release: string): Buffer | undefined
  /** Lets the next push skip the files that stay the same. */
  remember(): void
}

/** A file that no rule leaves out, and that has no key. `inode`: only for the project's own files that have several names. */
type Found = readonly [
  kind: 'file' | 'program',
  bytes: number,
  content: string,
  mentions?: Mentions | undefined,
  inode?: string | undefined,
]

/** `keys`: files that contain a cluster key are left out. Throws `ARIES_E_RELEASE_REFUSED`. */
export function pack(settings: ProjectSettings, keys: readonly string[]): Packed {
  const pathOf = (file: string): string => slashed(relative(settings.folder, file))
  const named = new Map(Array.from(settings.leftOut, ([file, why]) => [pathOf(file), why]))
  const ignoreText = ignoreTextIn(settings.folder)
  const rules = ignoreRulesOf(ignoreText)
  const whyLeftOut: WhyLeftOut = (path, isFolder) =>
    rules.ignores(isFolder ? `${path}/` : path) ? IGNORE_FILE : named.get(path)
  const folder = fs.realpathSync.native(settings.folder)
  const packages = new SparePackages(folder, settings)
  const cache = ProjectCache.of(folder)
  const terms = JSON.stringify([VERSION, keys, packages.terms, ignoreText, [...named]])
  const memo = new FileMemo<Found>(terms, cache?.memoFile, FLUSH_MS)
  const walk = new Walk(folder, whyLeftOut, new KeySearch(keys), packages, memo)
  for (const [file, why] of settings.leftOut) if (SECRET.includes(why)) walk.noteSecret(file, why)
  const { entries, leftOut, rewritten } = walk.run()
  const config = pathOf(settings.configFile)
  const why = leftOut.find(([path]) => `${config}/`.startsWith(`${path}/`))?.[1]
  if (why) refuse(`${config} would be left out (${why}), but a release needs its configuration`)
  const map = settings.mapFile && pathOf(settings.mapFile)
  const hasMap = entries.some(([path]) => path === map)
  const { linked } = settings
  for (const path of linked) addFoldersAbove(path, entries)
  const paths = { config, ...(map && hasMap && { map }), ...(linked.length > 0 && { linked }) }
  const manifest = checkManifest({ ...paths, entries })
  const text = Buffer.from(JSON.stringify(manifest))
  return {
    release: nameOf(text),
    folder,
    manifest,
    text,
    leftOut,
    rewritten,
    keptManifestOf: (release) => cache?.manifestOf(release),
    remember() {
      if (isLarge(entries)) cache?.save(memo, text)
    },
  }
}

/** The link to a linked folder needs them, also if the project lacks them. */
function addFoldersAbove(path: string, entries: Entry[]): void {
  const parent = posix.dirname(path)
  if (parent === '.') return
  addFoldersAbove(parent, entries)
  const kind = entries.find(([other]) => other === parent)?.[1]
  if (kind === undefined) entries.push([parent, 'folder', 0, ''])
  else if (kind !== 'folder')
    refuse(
      `push.linkedFolders: ${parent} is a ${kind === 'link' ? 'symbolic link' : 'file'}, so it cannot contain ${path}; name the folder by its real path`,
    )
}

type WhyLeftOut = (path: string, isFolder: boolean) => string | undefined

class Walk {
  readonly #folder: string
  readonly #whyLeftOut: WhyLeftOut
  readonly #keys: KeySearch
  readonly #packages: SparePackages
  readonly #memo: FileMemo<Found>
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES)
  readonly #entries: Entry[] = []
  readonly #leftOut: [path: string, why: string][] = []
  /** The spare packages that no file has needed so far. */
  readonly #spare = new Set<string>()
  /** Why the targets of links stay out: by path for symbolic links, and by inode for hard links. */
  readonly #targets = new Map<string, string>()
  readonly #secretInodes = new Map<string, string>()
  /** By path, for the project's own files that have several names. */
  readonly #inodes = new Map<string, string>()
  readonly #rewritten = new Map<string, Buffer>()
  #readsMentions = true
  #bytes = 0

  constructor(
    folder: string,
    whyLeftOut: WhyLeftOut,
    keys: KeySearch,
    packages: SparePackages,
    memo: FileMemo<Found>,
  ) {
    this.#memo = memo
    this.#folder = folder
    this.#whyLeftOut = whyLeftOut
    this.#keys = keys
    this.#packages = packages
  }

  /** Keeps the secret from travelling under another name. */
  noteSecret(file: string, why: string): void {
    if (!fs.existsSync(file)) return
    const stats = fs.statSync(file, { bigint: true })
    // Python projects have a folder with the name `.env`.
    if (stats.isDirectory() && !file.endsWith('.ssh')) return
    const reason = `${why}, through a link`
    this.#targets.set(slashed(relative(this.#folder, fs.realpathSync.native(file))), reason)
    if (stats.size > 0) this.#secretInodes.set(inodeOf(stats), reason)
  }

  run(): Pick<Packed, 'leftOut' | 'rewritten'> & { readonly entries: Entry[] } {
    this.#addFolder('')
    this.#addPackages((paths) => this.#packages.needed(paths))
    this.#readsMentions = false
    this.#addPackages((paths) => this.#packages.alsoNeeded(paths))
    for (const path of this.#spare) this.#leftOut.push([path, this.#packages.whySpare(path)!])
    // The target of a link may come before the link, so the links count only now.
    const gone = new Set<string>()
    const entries = inOrder(this.#entries).filter(([path, kind, , content]) => {
      const parent = posix.dirname(path)
      const why = this.#targets.get(path) ?? this.#secretInodes.get(this.#inodes.get(path) ?? '')
      if (why !== undefined && !gone.has(parent)) this.#leftOut.push([path, why])
      if (why !== undefined || gone.has(parent)) gone.add(path)
      return !gone.has(path) && !(kind === 'link' && this.#isSpare(posix.join(parent, content)))
    })
    return { entries, leftOut: inOrder(this.#leftOut), rewritten: this.#rewritten }
  }

  #addPackages(choose: (paths: readonly string[]) => readonly string[]): void {
    for (let paths = choose([...this.#spare]); paths.length > 0; paths = choose([...this.#spare])) {
      for (const path of paths) {
        this.#spare.delete(path)
        this.#addFolder(path)
      }
    }
  }

  #isSpare(path: string): boolean {
    return path !== '.' && (this.#spare.has(path) || this.#isSpare(posix.dirname(path)))
  }

  #addFolder(parent: string): void {
    const found = fs.readdirSync(join(this.#folder, parent), { withFileTypes: true })
    if (parent !== '') {
      if (found.some(({ name }) => name === FOLDER_MARK)) {
        this.#leftOut.push([parent, 'releases'])
        return
      }
      this.#entries.push([parent, 'folder', 0, ''])
    }
    for (const each of found) {
      const path = parent === '' ? each.name : `${parent}/${each.name}`
      const known = each.isFile() && this.#memo.get(path, `${this.#folder}/${path}`)
      if (known) {
        this.#addFile(path, known)
        continue
      }
      const secret = secretByName(path)
      if (secret && isOwn(path)) this.noteSecret(join(this.#folder, path), secret)
      const why =
        this.#whyLeftOut(path, each.isDirectory()) ??
        secret ??
        ALWAYS_LEFT_OUT.find(([rule]) => rule.test(path))?.[1]
      if (why !== undefined) this.#leftOut.push([path, why])
      else if (isMisread(`${this.#folder}/${path}`))
        refuse(
          `the name of ${path} is not in UTF-8, but probably in Latin-1; rename it, as with \`convmv -f latin1 -t utf8\`, or list it in ${IGNORE_FILE} with * for each \ufffd`,
        )
      else if (this.#packages.whySpare(path)) this.#spare.add(path)
      else if (each.isDirectory()) this.#addFolder(path)
      else if (each.isSymbolicLink()) this.#addLink(path)
      else if (each.isFile()) this.#addFile(path, this.#read(path))
      else this.#leftOut.push([path, 'no regular file'])
      checkLimits(this.#entries.length, this.#bytes)
    }
  }

  #addLink(path: string): void {
    const link = join(this.#folder, path)
    const target = fs.existsSync(link)
      ? fs.realpathSync.native(link)
      : resolve(dirname(link), fs.readlinkSync(link))
    if (!isWithin(this.#folder, target)) {
      if (isVenvProgram(link) && isInterpreterLink(path, target)) {
        this.#entries.push([path, 'link', 0, target])
        return
      }
      const todo = `copy the files into the project, or list the link in ${IGNORE_FILE}`
      refuse(`the link ${path} leads out of the project, to ${target}; ${todo}`)
    }
    const targetPath = slashed(relative(this.#folder, target))
    if (isOwn(path)) this.#packages.note({ names: this.#packages.namesIn(targetPath) })
    this.#packages.readLink(path, targetPath)
    this.#entries.push([path, 'link', 0, slashed(relative(dirname(link), target)) || '.'])
  }

  #addFile(path: string, found: Found | undefined): void {
    if (!found) {
      this.#leftOut.push([path, 'contains a key'])
      return
    }
    const [kind, bytes, content, mentions, inode] = found
    if (mentions && this.#readsMentions) this.#packages.note(mentions)
    if (inode) this.#inodes.set(path, inode)
    const script = kind === 'program' ? relocatedScript(join(this.#folder, path)) : undefined
    if (script) this.#rewritten.set(path, script)
    const entry: Entry = script
      ? [path, kind, script.length, createHash('sha256').update(script).digest('hex')]
      : [path, kind, bytes, content]
    this.#bytes += entry[2]
    this.#entries.push(entry)
  }

  /** Undefined: the file contains a key. */
  #read(path: string): Found | undefined {
    const file = `${this.#folder}/${path}`
    const readMs = Date.now()
    const opened = fs.openSync(file, 'r')
    try {
      const stats = fs.fstatSync(opened)
      const { size, mode, nlink } = stats
      checkLimits(this.#entries.length, this.#bytes + size)
      const hash = createHash('sha256')
      const hasKey = this.#keys.inFile(path)
      let chunk = this.#buffer.subarray(0, 0)
      let bytes = 0
      while (bytes < size) {
        chunk = this.#buffer.subarray(0, fs.readSync(opened, this.#buffer))
        if (chunk.length === 0) break
        bytes += chunk.length
        if (hasKey(chunk, bytes >= size)) return undefined
        hash.update(chunk)
      }
      const found: Found = [
        mode & 0o100 ? 'program' : 'file',
        bytes,
        hash.digest('hex'),
        this.#packages.mentionsIn(path, chunk.length === bytes ? chunk : undefined),
        nlink > 1 && isOwn(path) ? inodeOf(fs.fstatSync(opened, { bigint: true })) : undefined,
      ]
      this.#memo.set(path, file, stats, readMs, found)
      return found
    } finally {
      fs.closeSync(opened)
    }
  }
}

/** Node replaces the bytes of a name that are no UTF-8, and then cannot open the file. */
function isMisread(file: string): boolean {
  return file.includes('\ufffd') && !fs.lstatSync(file, { throwIfNoEntry: false })
}

function inodeOf({ dev, ino }: fs.BigIntStats): string {
  return `${dev} ${ino}`
}

/** Sorts by name in each folder, with the contents of a folder right behind it. */
function inOrder<T extends readonly [path: string, ...unknown[]]>(list: readonly T[]): T[] {
  return list
    .map((each) => ({ each, key: each[0].replaceAll('/', '\0') }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ each }) => each)
}

/** The ignore file has the syntax of `.gitignore`, in which the path of a folder ends with a slash. */
export function ignoreRulesIn(folder: string): Ignore {
  return ignoreRulesOf(ignoreTextIn(folder))
}

function ignoreRulesOf(text: string): Ignore {
  return ignore({ ignorecase: false, allowRelativePaths: true }).add(text)
}

function ignoreTextIn(folder: string): string {
  const file = join(folder, IGNORE_FILE)
  return fs.existsSync(file) ? readTextSync(file, 'lines') : ''
}

function slashed(path: string): string {
  return path.replaceAll(sep, '/')
}
