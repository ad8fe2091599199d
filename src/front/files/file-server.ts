import { createRequire } from 'node:module'
import { basename, matchesGlob } from 'node:path'
import type Mime from 'mime'
import { AriesError, REQUEST_ID, requestIdOf } from '../../base/errors.ts'
import { inFolder } from '../../base/file-calls.ts'
import type { HeaderReader } from '../../base/file-conditions.ts'
import { FileContents } from '../../base/file-contents.ts'
import { limitError } from '../../base/limits.ts'
import { isLocal } from '../../base/local-disks.ts'
import type { IsPrivate } from '../../base/private-files.ts'
import type { RealPaths } from '../../base/real-paths.ts'
import type { FilesConfig } from '../../config/schema/files.ts'
import type { PushedFiles } from '../../config/schema/push.ts'
import { acceptedCodings, type Coding } from '../../route/codings.ts'
import { HEADER } from '../../wire/headers.ts'
import { fieldLines } from '../plan/field-lines.ts'
import type { FileAnswer, FileRequest, ServedFolder } from '../plan/file-answer.ts'
import type { Target } from '../plan/target.ts'
import { FileCache } from './file-cache.ts'
import {
  encodeName,
  FileFinder,
  type FinderConfig,
  type Found,
  type FoundContent,
  type FoundFile,
} from './file-finder.ts'
import { type Entry, FolderListings, listingPage } from './folder-listing.ts'
import { headOf, ServedFile } from './served-file.ts'

const require = createRequire(import.meta.url)

const NO_FILE = 'there is no such file'

/** Types of text that browsers would read in a legacy encoding without a `charset`. */
const UTF8_TYPE = /^text\/|^application\/(?:javascript|json)$/

/** Programs that a web server runs. They lie among the files of a site, and their source often has passwords. */
const SERVER_SCRIPT = /\.(?:php\d?|phtml|cgi|aspx?|as[hm]x|jspx?|cf[cm]|cshtml|shtml)$/i

export class FileServer implements ServedFolder {
  readonly #config: FilesConfig
  readonly #finder: FileFinder
  readonly #contents = new FileContents((work) => inFolder(this.#config.files, work))
  readonly #files = new FileCache()
  readonly #listings = new FolderListings()
  readonly #mime: typeof Mime

  constructor(
    config: FilesConfig & FinderConfig,
    pushed: PushedFiles | undefined,
    privateFiles: RealPaths<IsPrivate>,
  ) {
    this.#config = config
    this.#finder = new FileFinder(config, pushed, privateFiles)
    // Load the table of types only when a route uses it.
    this.#mime = (require('mime') as { default: typeof Mime }).default
  }

  /** For `tryFiles`: whether `path` names a file to send, and neither a folder nor a script of the upstreams. */
  has(path: string): boolean | Promise<boolean> {
    if (path.endsWith('/')) return false
    const isFile = (found: Found): boolean =>
      found?.kind === 'file' && !SERVER_SCRIPT.test(found.path)
    const found = this.#finder.find(path)
    return found instanceof Promise ? found.then(isFile) : isFile(found)
  }

  /** What a request for `path` may get. */
  contentOf(path: string): FoundContent | undefined | Promise<FoundContent | undefined> {
    const { fallback } = this.#config
    const contentOf = (found: Found) => (found?.kind === 'folder' ? undefined : found)
    const orFallback = (found: Found) => {
      if (found !== undefined || fallback === undefined) return contentOf(found)
      const page = this.#finder.find(encodeName(`/${fallback}`))
      return page instanceof Promise ? page.then(contentOf) : contentOf(page)
    }
    const found = this.#finder.find(path)
    return found instanceof Promise ? found.then(orFallback) : orFallback(found)
  }

  answer(request: FileRequest, hasEdits: boolean): FileAnswer | Promise<FileAnswer> {
    const { method, target } = request
    if (method !== 'GET' && method !== 'HEAD') {
      const why = 'allowed methods: GET, HEAD'
      return refusal(request, 'ARIES_E_METHOD_NOT_ALLOWED', why, 'Allow: GET, HEAD\r\n')
    }
    const query = target.indexOf('?')
    const path = query < 0 ? target : target.slice(0, query)
    const found = this.#finder.find(path)
    if (!(found instanceof Promise) && found?.kind === 'file') {
      const headerOf: HeaderReader = (name) => request.fields.list(name)
      const file = this.#files.get(keyOf(found, codingFor(found, headerOf)))
      if (file !== undefined) return file.answer(headerOf, method === 'HEAD', hasEdits)
    }
    return this.#findAndServe(request, path, hasEdits)
  }

  /** `isRetry`: do not search again if the file has disappeared. */
  async #findAndServe(
    request: FileRequest,
    path: string,
    hasEdits: boolean,
    isRetry = false,
  ): Promise<FileAnswer> {
    const found = await this.#finder.find(path)
    if (found?.kind === 'folder') {
      // Relative, because the path of the client may begin with something else.
      const name = path.slice(path.lastIndexOf('/') + 1)
      const location = `./${name}/${request.target.slice(path.length)}`
      return { response: headOf(301, fieldLines([['Location', location]]), 0) }
    }
    if (found?.kind === 'listed') {
      const entries = await this.#listings
        .list(found.path, found.bounds, this.#config.files)
        .catch(() => undefined)
      return entries === undefined
        ? refusal(request, 'ARIES_E_NO_FILE', NO_FILE)
        : listing(request, decodeURIComponent(path), entries)
    }
    const hasExtension = /\.[^/]*$/.test(path)
    const dependsOnAccept =
      found === undefined && this.#config.fallback !== undefined && hasExtension
    const vary = dependsOnAccept ? 'Vary: Accept\r\n' : ''
    const file = found ?? (await this.#findFallback(request, hasExtension))
    if (file === undefined) return refusal(request, 'ARIES_E_NO_FILE', NO_FILE, vary)
    const headerOf: HeaderReader = (name) => request.fields.list(name)
    const servedFile = await this.#open(file, codingFor(file, headerOf))
    if (servedFile !== undefined)
      return servedFile.answer(headerOf, request.method === 'HEAD', hasEdits, vary)
    if (isRetry) return refusal(request, 'ARIES_E_NO_FILE', NO_FILE, vary)
    // A deploy has replaced the folder since the file was found.
    this.#finder.clearCache()
    return this.#findAndServe(request, path, hasEdits, true)
  }

  /** The `fallback` page of an app that routes paths in the browser. Not returned for scripts and images. */
  async #findFallback(
    { fields }: FileRequest,
    hasExtension: boolean,
  ): Promise<FoundFile | undefined> {
    const { fallback } = this.#config
    if (fallback === undefined) return undefined
    if (hasExtension && fields.list('accept')?.includes('text/html') !== true) return undefined
    const found = await this.#finder.find(encodeName(`/${fallback}`))
    return found?.kind === 'file' ? found : undefined
  }

  /** Undefined: the file does not exist any more. */
  async #open(found: FoundFile, coding: Coding | undefined): Promise<ServedFile | undefined> {
    const key = keyOf(found, coding)
    try {
      const read = () => this.#read(found, coding)
      const cacheMs = this.#finder.cacheMsOf(found.path)
      return this.#files.get(key) ?? (await this.#files.open(key, read, cacheMs))
    } catch (thrown) {
      const { code } = thrown as NodeJS.ErrnoException
      if (code === 'ENOENT') return undefined
      if (code !== 'EMFILE' && code !== 'ENFILE') throw thrown
      this.#files.clear()
      throw limitError(
        'fixed.openFiles',
        'ARIES_E_OVERLOADED',
        'the front has too many open files; raise its limit (ulimit -n, or LimitNOFILE of its unit)',
      )
    }
  }

  async #read({ path, compressed }: FoundFile, coding: Coding | undefined): Promise<ServedFile> {
    const real = coding === undefined ? path : compressed.get(coding)!
    const folder = this.#config.files
    const content = await this.#contents.read(real)
    const mayStayOpen = content.stat !== undefined && (await isLocal(real, content.stat.dev))
    const found = this.#headersOf(path)
    const hasType = found.has('content-type')
    return new ServedFile(
      { ...content, mayGoBack: this.#finder.isPushed(path) },
      {
        found: [...found],
        content: [
          ...(hasType ? [] : [['Content-Type', this.#typeOf(path)] as const]),
          ...(coding === undefined ? [] : [['Content-Encoding', coding] as const]),
        ],
        vary: compressed.size > 0 ? [['Vary', 'Accept-Encoding']] : [],
        mayStayOpen,
        folder,
      },
    )
  }

  /** `fileHeaders` for a file. */
  #headersOf(path: string): Headers {
    const headers = new Headers()
    const name = basename(path).toLowerCase()
    for (const [pattern, values] of Object.entries(this.#config.fileHeaders ?? {})) {
      if (!matchesGlob(name, pattern.toLowerCase())) continue
      for (const [header, value] of Object.entries(values)) headers.set(header, value)
    }
    return headers
  }

  #typeOf(path: string): string {
    const type = this.#mime.getType(path) ?? 'application/octet-stream'
    return UTF8_TYPE.test(type) ? `${type}; charset=utf-8` : type
  }
}

function keyOf({ path }: FoundFile, coding: Coding | undefined): string {
  return coding === undefined ? path : `${path}\0${coding}`
}

function codingFor({ compressed }: FoundFile, headerOf: HeaderReader): Coding | undefined {
  // With several ranges, clients would take the coding for that of the whole multipart body.
  if (compressed.size === 0 || headerOf('range')?.includes(',')) return undefined
  return acceptedCodings(headerOf('accept-encoding'), [...compressed.keys()])[0]
}

/** `more`: further header lines. */
function refusal(
  { method, fields }: FileRequest,
  code: 'ARIES_E_NO_FILE' | 'ARIES_E_METHOD_NOT_ALLOWED',
  why: string,
  extraLines = '',
): FileAnswer {
  const error = new AriesError(code, why)
  const text = JSON.stringify(error.toBody(requestIdOf(fields.get(REQUEST_ID))))
  const lines = `${extraLines}Content-Type: application/json\r\n${HEADER.fault}: ${code}\r\n`
  return withBody(method, error.status, lines, text)
}

function listing(
  { method, fields }: FileRequest,
  path: string,
  entries: readonly Entry[],
): FileAnswer {
  const accept = fields.list('accept') ?? ''
  const isJson = accept.includes('application/json') && !accept.includes('text/html')
  const type = isJson ? 'application/json' : 'text/html; charset=utf-8'
  const lines = `Content-Type: ${type}\r\nCache-Control: no-cache\r\nVary: Accept\r\n`
  return withBody(method, 200, lines, isJson ? JSON.stringify(entries) : listingPage(path, entries))
}

function withBody(method: string, status: number, lines: string, text: string): FileAnswer {
  const body = Buffer.from(text)
  const response = headOf(status, lines, body.length)
  return method === 'HEAD' ? { response } : { response, body }
}

/** Wraps the folder as a target for the engine. */
export function filesTarget(folder: FileServer): Target {
  return {
    id: 'files',
    poolKey: 'files',
    host: 'localhost',
    port: 80,
    folder,
  }
}
