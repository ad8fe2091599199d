/** The folder of static assets: the files that are served, and their rules. */
import { readdir, readFile, realpath, stat } from 'node:fs/promises'
import { join, posix, sep } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { fileFingerprint } from '../../base/files.ts'
import { decodeText } from '../../base/text.ts'
import { formatFile } from '../../config/text/problems.ts'
import type { AssetSettings } from '../wrangler/project.ts'
import { type HeaderRule, parseHeaders, parseRedirects, type Redirect } from './rules.ts'

const HEADERS = '_headers'
const REDIRECTS = '_redirects'
const IGNORE = '.assetsignore'
/** Always ignored: rules, and the code of a Pages project. */
const NEVER = `/${HEADERS}\n/${REDIRECTS}\n/_worker.js\n`

/** How long the rules and the top level of the folder are cached. */
const FRESH_MS = 1_000

interface Top {
  /** The real path of the folder, which may be a link that a deploy replaces. */
  readonly root: string
  readonly names: ReadonlySet<string>
}

export class AssetFolder {
  readonly headers: () => Promise<readonly HeaderRule[]>
  readonly redirects: () => Promise<readonly Redirect[]>
  readonly #folder: string
  readonly #ignored: () => Promise<Ignore>
  #top: Promise<Top | undefined> | undefined
  #topUntilMs = 0

  constructor({ directory, html }: AssetSettings) {
    this.#folder = directory
    const read = <T>(name: string, parse: (text: string) => T): (() => Promise<T>) => {
      return following(join(directory, name), parse)
    }
    this.headers = read(HEADERS, (text) => parseHeaders(text).rules)
    this.redirects = read(REDIRECTS, (text) => parseRedirects(text, html !== 'none').rules)
    this.#ignored = read(IGNORE, (text) =>
      ignore({ ignorecase: false }).add(patternsIn(text)).add(NEVER),
    )
  }

  /** Returns the real path of a file that clients may request. `path` is decoded and begins with `/`. */
  async find(path: string): Promise<string | undefined> {
    const top = await this.#find()
    // Most requests for the project's code end here, without disk access.
    if (!top?.names.has(path.slice(1).split('/', 1)[0]!)) return undefined
    if (path.endsWith('/') || path.includes('\0') || isHidden(path)) return undefined
    const ignored = await this.#ignored()
    try {
      const file = await realpath(join(top.root, path))
      if (!file.startsWith(top.root + sep) || !(await stat(file)).isFile()) return undefined
      // The library remembers each path, so it gets only those of files.
      return ignored.ignores(posix.normalize(path).slice(1)) ? undefined : file
    } catch {
      return undefined
    }
  }

  #find(): Promise<Top | undefined> {
    if (!this.#top || performance.now() > this.#topUntilMs) {
      this.#topUntilMs = performance.now() + FRESH_MS
      this.#top = topOf(this.#folder)
    }
    return this.#top
  }
}

async function topOf(folder: string): Promise<Top | undefined> {
  try {
    const root = await realpath(folder)
    return { root, names: new Set(await readdir(root)) }
  } catch {
    return undefined
  }
}

/** The lines of `_headers` and `_redirects` that have no effect, with the reason. */
export async function ruleMistakes({ directory, html }: AssetSettings): Promise<string[]> {
  const read = (name: string): Promise<string> => {
    return readFile(join(directory, name)).then(decodeText, () => '')
  }
  const parsed = {
    [HEADERS]: parseHeaders(await read(HEADERS)),
    [REDIRECTS]: parseRedirects(await read(REDIRECTS), html !== 'none'),
  }
  return Object.entries(parsed).flatMap(([name, { mistakes }]) => {
    const file = formatFile(join(directory, name))
    return mistakes.map(({ line, words }) => `${file}:${line}: ${words}, so it has no effect`)
  })
}

/** A stored release, or a file that is edited meanwhile, may have garbled patterns. They hide what they could mean. */
function patternsIn(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.replaceAll('\0', '').trim())
    .map((line) => (line.startsWith('!') ? line : line.replaceAll('\ufffd', '?')))
}

/** Hidden files may contain secrets. Well-known files are public (RFC 8615). */
function isHidden(path: string): boolean {
  return path.replace(/^\/\.well-known\//, '/').includes('/.')
}

/** Caches a parsed file, which may be missing, and reloads it when it changes. */
function following<T>(file: string, parse: (text: string) => T): () => Promise<T> {
  let sign: string | undefined
  let parsed: Promise<T> | undefined
  let untilMs = 0
  return async () => {
    if (parsed && performance.now() < untilMs) return parsed
    const now = await fileFingerprint(file)
    untilMs = performance.now() + FRESH_MS
    if (!parsed || now !== sign)
      parsed = readFile(file)
        .then(decodeText, () => '')
        .then(parse)
    sign = now
    return parsed
  }
}
