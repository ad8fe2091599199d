/** The files of a project, as Cloudflare serves them. */
import { Readable } from 'node:stream'
import mime from 'mime'
import { answerTo } from '../../base/file-conditions.ts'
import { type FileContent, FileContents } from '../../base/file-contents.ts'
import { has } from '../wrangler/compatibility.ts'
import type { AssetSettings, CloudflareProject } from '../wrangler/project.ts'
import { AssetFolder } from './folder.ts'
import { type AssetLocation, locationOf, missingPage } from './paths.ts'
import { filledIn, isOneOf } from './rules.ts'

/** Navigation requests without a file get the page of `not_found_handling`, not the Worker. */
const NAVIGATION = {
  since: '2025-04-01',
  on: 'assets_navigation_prefers_asset_serving',
  off: 'assets_navigation_has_no_effect',
}

type Project = Pick<CloudflareProject, 'assets' | 'bundle' | 'compatibility'>

export class Assets {
  readonly #settings: AssetSettings
  readonly #folder: AssetFolder
  readonly #contents = new FileContents()
  readonly #hasWorker: boolean
  readonly #knowsNavigation: boolean

  constructor(settings: AssetSettings, { bundle, compatibility }: Project) {
    this.#settings = settings
    this.#folder = new AssetFolder(settings)
    this.#hasWorker = bundle.main !== undefined
    this.#knowsNavigation = has(NAVIGATION, compatibility)
  }

  /** `env.ASSETS.fetch` */
  async fetch(request: Request): Promise<Response> {
    const response = await this.#answer(request, this.#settings.notFound)
    return response ?? this.#withHeaders(request, new Response(null, { status: 404 }))
  }

  /** Answers a client. Undefined: the request is for the project's code. */
  async answer(request: Request): Promise<Response | undefined> {
    if (!this.#hasWorker) return this.fetch(request)
    const { workerFirst, notFound } = this.#settings
    const { pathname } = new URL(request.url)
    const patterns = Array.isArray(workerFirst) ? (workerFirst as readonly string[]) : []
    const excepted = patterns.flatMap((each) => (each.startsWith('!') ? each.slice(1) : []))
    if (isOneOf(excepted, pathname)) return this.fetch(request)
    if (workerFirst === true || isOneOf(patterns, pathname)) return undefined
    const isNavigation =
      this.#knowsNavigation && request.headers.get('sec-fetch-mode') === 'navigate'
    return this.#answer(request, patterns.length > 0 || isNavigation ? notFound : 'none')
  }

  async #answer(
    request: Request,
    notFound: AssetSettings['notFound'],
  ): Promise<Response | undefined> {
    const response = await this.#respond(request, notFound)
    return response && this.#withHeaders(request, response)
  }

  async #respond(
    request: Request,
    notFound: AssetSettings['notFound'],
  ): Promise<Response | undefined> {
    const { method } = request
    const url = new URL(request.url)
    const shown = await this.#redirect(url)
    if (shown instanceof Response) return shown
    const pathname = shown ?? url.pathname
    const path = decoded(pathname)
    const asset = await this.#locate(path, shown ? this.#settings.notFound : notFound)
    if (asset === undefined) {
      return shown === undefined ? undefined : new Response(null, { status: 404 })
    }
    if (method !== 'GET' && method !== 'HEAD') return new Response(null, { status: 405 })
    const address = encoded('redirect' in asset ? asset.redirect : path)
    if ('redirect' in asset || address !== pathname) return redirect(address + url.search, 307)
    const file = await this.#folder.find(asset.file)
    // The file was removed in the meantime.
    if (file === undefined) return undefined
    return responseOf(request, await this.#contents.open(file), asset)
  }

  async #locate(path: string, notFound: AssetSettings['notFound']): Promise<AssetLocation> {
    const exists = async (file: string): Promise<boolean> => {
      return (await this.#folder.find(file)) !== undefined
    }
    const asset = await locationOf(path, this.#settings.html, exists)
    return asset ?? missingPage(path, notFound, exists)
  }

  /** Applies `_redirects`: returns a redirect, or the path of a file to serve instead. */
  async #redirect(url: URL): Promise<Response | string | undefined> {
    for (const { matches, to, status } of await this.#folder.redirects()) {
      const found = matches(url)
      if (!found) continue
      const text = filledIn(to, found)
      const target = new URL(/^\w+:\/\//.test(text) ? text : text.replace(/\/+/g, '/'), url)
      if (status === 200) return target.pathname
      target.search ||= url.search
      return redirect(
        target.origin === url.origin ? target.href.slice(url.origin.length) : target.href,
        status,
      )
    }
    return undefined
  }

  async #withHeaders(request: Request, response: Response): Promise<Response> {
    const url = new URL(request.url)
    const set = new Set<string>()
    for (const { matches, ...rule } of await this.#folder.headers()) {
      const found = matches(url)
      if (!found) continue
      for (const name of rule.removed) response.headers.delete(name)
      for (const [name, value] of rule.set) {
        // Later rules append to the values of earlier ones.
        response.headers[set.has(name) ? 'append' : 'set'](name, filledIn(value, found))
        set.add(name)
      }
    }
    return response
  }
}

function responseOf(
  { method, headers: requestHeaders }: Request,
  content: FileContent,
  { file, status }: Extract<AssetLocation, { readonly file: string }>,
): Response {
  const { etag, bytes, body, handle } = content
  const headers = new Headers({ etag })
  const type = mime.getType(file)
  if (type) headers.set('content-type', type.startsWith('text/') ? `${type}; charset=utf-8` : type)
  if (!requestHeaders.has('authorization') && !requestHeaders.has('range')) {
    headers.set('cache-control', 'public, max-age=0, must-revalidate')
  }
  const answer =
    status === 200 ? answerTo((name) => requestHeaders.get(name) ?? undefined, content) : { status }
  const isPart = answer.status === 206
  const { start, end } = isPart ? answer.part : { start: 0, end: bytes - 1 }
  if (isPart) headers.set('content-range', `bytes ${start}-${end}/${bytes}`)
  if (answer.status === 416) headers.set('content-range', `bytes */${bytes}`)
  const hasBody = isPart || answer.status === status
  if (hasBody) headers.set('content-length', String(end - start + 1))
  if (!hasBody || method === 'HEAD') {
    void handle?.close()
    return new Response(null, { status: answer.status, headers })
  }
  const stream = handle?.createReadStream({ start, end })
  const part = stream ? Readable.toWeb(stream) : body!.subarray(start, end + 1)
  return new Response(part as unknown as ReadableStream, { status: answer.status, headers })
}

function redirect(location: string, status: number): Response {
  return new Response(null, { status, headers: { location } })
}

function decoded(pathname: string): string {
  const parts = pathname.split('/').map((part) => {
    try {
      return decodeURIComponent(part)
    } catch {
      return part
    }
  })
  return parts.join('/').replace(/\/+/g, '/')
}

function encoded(path: string): string {
  return path.split('/').map(encodeURIComponent).join('/')
}
