/** Lists the folder of a project as the manifest of a release. */
import { createHash } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join, posix, relative, resolve, sep } from 'node:path'
import ignore from 'ignore'
import { readTextSync } from '../../base/text.ts'
import {
  checkLimits,
  type Entry,
  type Manifest,
  nameOf,
  parseManifest,
  refuse,
} from '../shared/manifest.ts'
import { FOLDER_MARK } from '../shared/project-folder.ts'
import { isWithin, type ProjectSettings } from './project-settings.ts'

const IGNORE_FILE = '.ariesignore'
const ALWAYS_LEFT_OUT: readonly (readonly [RegExp, string])[] = [
  [/(?:^|\/)\.git$/, 'Git'],
  [/(?:^|\/)(?:\.env[^/]*|\.dev\.vars[^/]*|\.npmrc|\.ssh)$/, 'secrets'],
  [/^(?!.*node_modules\/).*\.(?:key|p12|pfx)$/, 'a key'],
  [/(?:^|\/)(?:\.aries|\.wrangler\/(?:state|tmp)|node_modules\/\.cache)$/, 'data'],
  [
    /^(?:node_modules\/(?:\.bin\/|\.pnpm\/)?aries(?:@[^/]*)?|aries[-_]\d[^/]*\.(?:tgz|deb))$/,
    'Aries',
  ],
]
const PRIVATE_KEY = /^-----BEGIN [A-Z ]*PRIVATE KEY-----\r?$/m
/** The file with the variables of a cluster, which may be another one than that of the push. */
const KEY_VARIABLE = /^(?:export )?ARIES_CLUSTER_KEY=["']?[^\s$"']{16}/m
const CODE = /\.[cm]?[jt]sx?$/
const BUFFER_BYTES = 1024 ** 2

export interface Packed {
  readonly release: string
  readonly folder: string
  readonly manifest: Manifest
  readonly text: Buffer
  readonly leftOut: readonly (readonly [path: string, why: string])[]
}

/** `keys`: files that contain a cluster key are left out. Throws `ARIES_E_RELEASE_REFUSED`. */
export function pack(settings: ProjectSettings, keys: readonly string[]): Packed {
  const pathOf = (file: string): string => slashed(relative(settings.folder, file))
  const named = new Map(Array.from(settings.leftOut, ([file, why]) => [pathOf(file), why]))
  const isIgnored = ignoreRulesIn(settings.folder)
  const whyLeftOut: WhyLeftOut = (path, isFolder) =>
    isIgnored(path, isFolder) ? IGNORE_FILE : named.get(path)
  const walk = new Walk(fs.realpathSync(settings.folder), whyLeftOut, keys)
  walk.addFolder('')
  const { folder, entries, leftOut } = walk
  const config = pathOf(settings.configFile)
  const why = leftOut.find(([path]) => `${config}/`.startsWith(`${path}/`))?.[1]
  if (why) refuse(`${config} would be left out (${why}), but a release needs its configuration`)
  const map = settings.mapFile && pathOf(settings.mapFile)
  const hasMap = entries.some(([path]) => path === map)
  const { linked } = settings
  for (const path of linked) addFoldersAbove(path, entries)
  const paths = { config, ...(hasMap && { map }), ...(linked.length > 0 && { linked }) }
  const text = Buffer.from(JSON.stringify({ ...paths, entries }))
  const release = nameOf(text)
  return { release, folder, manifest: parseManifest(text, release), text, leftOut }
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
  readonly folder: string
  readonly entries: Entry[] = []
  readonly leftOut: [path: string, why: string][] = []
  readonly #whyLeftOut: WhyLeftOut
  readonly #keys: readonly string[]
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES)
  #bytes = 0

  constructor(folder: string, whyLeftOut: WhyLeftOut, keys: readonly string[]) {
    this.folder = folder
    this.#whyLeftOut = whyLeftOut
    this.#keys = keys
  }

  addFolder(parent: string): void {
    const found = fs.readdirSync(join(this.folder, parent), { withFileTypes: true })
    if (parent !== '') {
      if (found.some(({ name }) => name === FOLDER_MARK)) {
        this.leftOut.push([parent, 'releases'])
        return
      }
      this.entries.push([parent, 'folder', 0, ''])
    }
    for (const each of found.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      const path = parent === '' ? each.name : `${parent}/${each.name}`
      const why =
        this.#whyLeftOut(path, each.isDirectory()) ??
        ALWAYS_LEFT_OUT.find(([rule]) => rule.test(path))?.[1]
      if (why !== undefined) this.leftOut.push([path, why])
      else if (each.isDirectory()) this.addFolder(path)
      else if (each.isSymbolicLink()) this.#addLink(path)
      else if (each.isFile()) this.#addFile(path)
      else this.leftOut.push([path, 'no regular file'])
      checkLimits(this.entries.length, this.#bytes)
    }
  }

  #addLink(path: string): void {
    const link = join(this.folder, path)
    const target = fs.existsSync(link)
      ? fs.realpathSync(link)
      : resolve(dirname(link), fs.readlinkSync(link))
    if (!isWithin(this.folder, target)) {
      const todo = `copy the files into the project, or list the link in ${IGNORE_FILE}`
      refuse(`the link ${path} leads out of the project, to ${target}; ${todo}`)
    }
    this.entries.push([path, 'link', 0, slashed(relative(dirname(link), target)) || '.'])
  }

  #addFile(path: string): void {
    const file = fs.openSync(`${this.folder}/${path}`, 'r')
    try {
      const { size, mode } = fs.fstatSync(file)
      checkLimits(this.entries.length, this.#bytes + size)
      const hash = createHash('sha256')
      let bytes = 0
      while (bytes < size) {
        const chunk = this.#buffer.subarray(0, fs.readSync(file, this.#buffer))
        if (chunk.length === 0) break
        if (bytes === 0 && this.#hasKey(path, chunk)) {
          this.leftOut.push([path, 'contains a key'])
          return
        }
        hash.update(chunk)
        bytes += chunk.length
      }
      this.#bytes += bytes
      this.entries.push([path, mode & 0o100 ? 'program' : 'file', bytes, hash.digest('hex')])
    } finally {
      fs.closeSync(file)
    }
  }

  /** Packages have keys for their own tests. */
  #hasKey(path: string, start: Buffer): boolean {
    if (path.includes('node_modules/')) return false
    if (this.#keys.some((key) => start.includes(key))) return true
    if (CODE.test(path) || !start.includes('KEY')) return false
    const text = start.toString('latin1')
    return PRIVATE_KEY.test(text) || KEY_VARIABLE.test(text)
  }
}

/** The ignore file has the syntax of `.gitignore`, in which the path of a folder ends with a slash. */
function ignoreRulesIn(folder: string): (path: string, isFolder: boolean) => boolean {
  const file = join(folder, IGNORE_FILE)
  if (!fs.existsSync(file)) return () => false
  const rules = ignore({ ignorecase: false, allowRelativePaths: true })
  rules.add(readTextSync(file, 'lines'))
  return (path, isFolder) => rules.ignores(isFolder ? `${path}/` : path)
}

function slashed(path: string): string {
  return path.replaceAll(sep, '/')
}
