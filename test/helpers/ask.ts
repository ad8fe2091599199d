import { once } from 'node:events'
import { type IncomingMessage, type RequestOptions, request } from 'node:http'
import { buffer } from 'node:stream/consumers'

export interface Question extends Omit<RequestOptions, 'headers'> {
  /** Those without a value are left out. */
  readonly headers?: Readonly<Record<string, string | undefined>>
  /** With it, the method is POST unless `method` is given. */
  readonly body?: string | Buffer | undefined
}

export interface Answer {
  readonly status: number
  /** A header with several lines is a list. */
  readonly headers: Record<string, string | string[] | undefined>
  readonly bytes: Buffer
  readonly text: string
}

/** Sends a request on a connection of its own, with `path` as it is written. Resolves at the head of the response. */
export async function open(
  url: string,
  path: string,
  { body, headers = {}, ...options }: Question = {},
): Promise<IncomingMessage> {
  const method = body === undefined ? 'GET' : 'POST'
  const lines = Object.fromEntries(Object.entries(headers).filter(([, is]) => is !== undefined))
  const sent = request(url, { path, method, headers: lines, agent: false, ...options }).end(body)
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  // Who reads the response hears of it.
  sent.on('error', () => {})
  return response
}

/** As `open`, with all of the response. Rejects if that is cut. */
export async function ask(url: string, path: string, question?: Question): Promise<Answer> {
  const response = await open(url, path, question)
  const bytes = await buffer(response)
  const lines = Object.entries(response.headersDistinct)
  const headers = Object.fromEntries(
    lines.map(([name, all]) => [name, all!.length > 1 ? all : all![0]]),
  )
  return { status: response.statusCode!, headers, bytes, text: String(bytes) }
}
