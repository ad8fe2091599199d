/** Workers AI: `env.AI`, by the REST API of Cloudflare or a server with the same paths. */

import { toOptions } from './http/arguments.ts'
import { fetch } from './http/external.ts'
import { pathOf } from './http/path.ts'
import type { AiSettings } from './wrangler/remote.ts'

interface RunOptions {
  readonly gateway?: GatewayOptions
  readonly extraHeaders?: Readonly<Record<string, string>>
  readonly returnRawResponse?: boolean
  readonly signal?: AbortSignal
}

interface GatewayOptions {
  readonly id: string
  readonly skipCache?: boolean
  readonly cacheTtl?: number
  readonly cacheKey?: string
  readonly collectLog?: boolean
  readonly metadata?: object
}

type Inputs = Readonly<Record<string, unknown>>

/** An input that is sent unchanged, for example audio. */
interface RawInput {
  readonly body: ReadableStream
  readonly contentType: string
}

interface Document {
  readonly name: string
  readonly blob: Blob
}

interface MarkdownOptions {
  readonly conversionOptions?: object
  readonly extraHeaders?: Readonly<Record<string, string>>
}

interface Question {
  /** Path after `run`. */
  readonly path: string
  readonly type: string
  readonly body: string | ReadableStream
}

const JSON_TYPE = 'application/json'

export class Ai {
  lastRequestId: string | null = null
  aiGatewayLogId: string | null = null
  readonly #settings: AiSettings

  constructor(settings: AiSettings) {
    this.#settings = settings
  }

  /** Resolves with the model's output: an object, or a stream of events or bytes. */
  async run(model: string, inputs: Inputs, options?: RunOptions): Promise<unknown> {
    const { gateway, extraHeaders, returnRawResponse, signal } = toOptions(options, 'options')
    const { path, type, body } = questionFor(model, inputs, gateway !== undefined)
    const headers = { ...extraHeaders, ...headersFor(gateway), 'content-type': type }
    const response = await this.#request(`run${path}`, { headers, body, ...(signal && { signal }) })
    this.lastRequestId = response.headers.get('cf-ai-req-id')
    this.aiGatewayLogId = response.headers.get('cf-aig-log-id')
    return returnRawResponse ? response : contentOf(response)
  }

  /** Resolves with the text of a document, or with a list of them for a list. */
  async toMarkdown(
    files: Document | readonly Document[],
    options?: MarkdownOptions,
  ): Promise<unknown> {
    const { conversionOptions, extraHeaders: headers = {} } = toOptions(options, 'options')
    const body = new FormData()
    for (const { name, blob } of [files].flat()) body.append('files', blob, name)
    if (conversionOptions) body.append('conversionOptions', JSON.stringify(conversionOptions))
    const results = await contentOf(await this.#request('tomarkdown', { headers, body }))
    return Array.isArray(files) ? results : (results as readonly unknown[])[0]
  }

  async #request(path: string, init: RequestInit): Promise<Response> {
    const { url, token } = this.#settings
    const headers = new Headers(init.headers)
    headers.set('authorization', `Bearer ${token}`)
    return unwrapped(await fetch(`${url}/${path}`, { ...init, method: 'POST', headers }))
  }
}

for (const name of ['aiSearch', 'autorag', 'gateway', 'models']) {
  const refuse = (): never => {
    throw new Error(`env.AI.${name} is not supported; call the REST API of Cloudflare`)
  }
  Object.defineProperty(Ai.prototype, name, { value: refuse })
}

function questionFor(model: string, inputs: Inputs, hasGateway: boolean): Question {
  // Only Cloudflare's own models have a path.
  if (hasGateway || !model.startsWith('@')) {
    return { path: '', type: JSON_TYPE, body: JSON.stringify({ model, input: inputs }) }
  }
  const name = pathOf(model)?.replace('%40', '@')
  if (name === undefined)
    throw new TypeError(
      `no model can have the name ${JSON.stringify(model)}; give the name of a model of Workers AI`,
    )
  const raw = Object.entries(inputs).find(([, value]) => isRaw(value))
  if (!raw) return { path: `/${name}`, type: JSON_TYPE, body: JSON.stringify(inputs) }
  const { body, contentType } = raw[1] as RawInput
  const others = Object.entries(inputs).filter((one) => one[0] !== raw[0])
  const query = new URLSearchParams(
    Object.fromEntries(others.map(([of, value]) => [of, String(value)])),
  )
  return { path: `/${name}?${query}`, type: contentType, body }
}

function isRaw(value: unknown): boolean {
  return (Object(value) as Partial<RawInput>).body instanceof ReadableStream
}

function headersFor(gateway: GatewayOptions | undefined): Record<string, string> {
  if (!gateway) return {}
  const { id, skipCache, cacheTtl, cacheKey, collectLog, metadata } = gateway
  const values = {
    'cf-aig-gateway-id': id,
    'cf-aig-skip-cache': skipCache,
    'cf-aig-cache-ttl': cacheTtl,
    'cf-aig-cache-key': cacheKey,
    'cf-aig-collect-log': collectLog,
    'cf-aig-metadata': metadata && JSON.stringify(metadata),
  }
  const given = Object.entries(values).filter(([, value]) => value !== undefined)
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]))
}

/** The REST API wraps the model's output in `{ result }`. */
async function unwrapped(response: Response): Promise<Response> {
  if (!response.ok || !isJson(response)) return response
  const whole = Object(await response.json()) as { readonly result?: unknown }
  const headers = new Headers(response.headers)
  for (const name of ['content-length', 'content-encoding']) headers.delete(name)
  return Response.json('result' in whole ? whole.result : whole, { headers })
}

async function contentOf(response: Response): Promise<unknown> {
  if (!response.ok) throw failure(await response.text())
  return isJson(response) ? response.json() : response.body
}

function isJson({ headers }: Response): boolean {
  return headers.get('content-type')?.split(';')[0] === JSON_TYPE
}

function failure(text: string): Error {
  let why = text
  try {
    const [first] = (JSON.parse(text) as { errors: { code: number; message: string }[] }).errors
    if (first) why = `${first.code}: ${first.message}`
  } catch {
    // Another server may use a different format.
  }
  return Object.assign(new Error(why), { name: 'InferenceUpstreamError' })
}
