import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { inFolder } from '../../base/file-calls.ts'
import type { Logger } from '../../base/log.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import { readText } from '../../base/text.ts'
import { withLine } from '../headers.ts'
import { routeOption } from '../option.ts'
import type { Reply } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { ResponseHead, Step } from '../step.ts'

export const errorPages = routeOption({
  on: 'all',
  schema: ({ z, text }) => ({
    errorPages: z
      .record(
        z
          .string()
          .regex(/^[45](?:\d\d|xx)$/, 'is not an error status; write one such as `404` or `5xx`'),
        text,
      )
      .describe(
        'HTML files, relative to this file, for errors that browsers show: `404: ./missing.html`, `5xx: ./down.html`. They replace errors of the front and of the target. Other clients get the error itself.',
      )
      .optional(),
    interceptErrors: z
      .boolean()
      .optional()
      .describe(
        '`false`: `errorPages` only replace the errors of Aries, and an application keeps its own pages. Default: `true`.',
      ),
  }),
  check({ errorPages, interceptErrors }, problems) {
    if (interceptErrors !== undefined && !errorPages)
      problems.add(['interceptErrors'], 'needs `errorPages`')
  },
  mapFiles({ errorPages }, change) {
    if (errorPages === undefined) return undefined
    const pages = Object.entries(errorPages).map(([on, file]) => [on, change(file)] as const)
    return { errorPages: Object.fromEntries(pages) }
  },
  step: ({ errorPages, interceptErrors = true }, { log }): Step | undefined =>
    errorPages && new ErrorPages(log, errorPages, interceptErrors),
})

/** How long a page is cached before its file is read again. */
const FRESH_MS = 1_000
/** How long a start or a reload waits for the files of its pages. */
const FIRST_READ_WAIT_MS = 1_000
const TYPE = ['Content-Type', 'text/html; charset=utf-8'] as const
/** Headers that an error keeps. The others describe its former body. */
const KEPT = new RegExp(
  `^(?:${[
    'allow|cache-control|expires|retry-after|set-cookie|vary|www-authenticate|x-request-id|ratelimit.*',
    'clear-site-data|permissions-policy|referrer-policy|strict-transport-security|x-content-type-options|x-frame-options',
  ].join('|')})$`,
  'i',
)

/** An HTML file, which is read in the background, because its file system may stall. */
class Page {
  readonly #file: string
  #text: string | undefined
  #freshUntilMs = 0
  reading: Promise<void> | undefined

  constructor(file: string) {
    this.#file = file
  }

  /** Undefined: the file could never be read. */
  get text(): string | undefined {
    if (performance.now() >= this.#freshUntilMs) this.read(() => {})
    return this.#text
  }

  read(onError: (error: unknown) => void): void {
    this.reading ??= inFolder(dirname(this.#file), () => readText(this.#file, 'html'))
      .then((text) => {
        this.#text = text
      }, onError)
      .finally(() => {
        this.reading = undefined
        this.#freshUntilMs = performance.now() + FRESH_MS
      })
  }
}

/** By file. A page outlives a reload, so that it has its text meanwhile. */
const pagesOfThread = new Map<string, Page>()

function pageFor(log: Logger, file: string): Page {
  const page = pagesOfThread.getOrInsertComputed(file, () => new Page(file))
  page.read((err) =>
    log.warn({ err, file }, 'an error page cannot be read; check the files in `errorPages`'),
  )
  return page
}

/** Resolves when the pages of new routes have been read, but after `FIRST_READ_WAIT_MS` at the latest. */
export async function awaitErrorPages(): Promise<void> {
  const reads = [...pagesOfThread.values()].flatMap(({ reading }) => reading ?? [])
  if (reads.length === 0) return
  await Promise.race([Promise.all(reads), sleep(FIRST_READ_WAIT_MS, undefined, { ref: false })])
}

/** HTML pages that replace error responses for browsers. */
class ErrorPages implements Step {
  /** By `404` or `4xx`. */
  readonly #pages: ReadonlyMap<string, Page>
  readonly #intercepts: boolean

  constructor(log: Logger, files: Readonly<Record<string, string>>, intercepts: boolean) {
    this.#intercepts = intercepts
    this.#pages = new Map(Object.entries(files).map(([on, file]) => [on, pageFor(log, file)]))
  }

  /** Tells caches that other clients get another response to an error of a target. */
  response(response: ResponseHead): void {
    if (this.#hasPageFor(response)) response.fields.add('Vary', 'Accept')
  }

  page(reply: Reply, head: RequestHead): Reply {
    const text = this.#pageOf(reply.status)?.text
    if (text === undefined) return reply
    const headers = withLine(reply.headers, 'Vary', 'Accept')
    if (!takesPages(head)) return { ...reply, headers }
    const values: Readonly<Record<string, string | undefined>> = {
      status: String(reply.status),
      reason: STATUS_CODES[reply.status],
      requestId: head.requestId,
    }
    return {
      ...reply,
      headers: [TYPE, ...headers.filter(([name]) => KEPT.test(name))],
      body: text.replace(/\{(status|reason|requestId)\}/g, (_, name) =>
        escaped(values[name] ?? ''),
      ),
    }
  }

  review(response: ResponseHead, head: RequestHead): 'reply' | undefined {
    return this.#hasPageFor(response) && takesPages(head) ? 'reply' : undefined
  }

  #hasPageFor({ status, fault }: ResponseHead): boolean {
    return (this.#intercepts || fault !== undefined) && this.#pageOf(status)?.text !== undefined
  }

  #pageOf(status: number): Page | undefined {
    if (status < 400) return undefined
    return this.#pages.get(String(status)) ?? this.#pages.get(`${Math.trunc(status / 100)}xx`)
  }
}

function takesPages(head: RequestHead): boolean {
  return head.header('accept')?.includes('text/html') === true
}

function escaped(text: string): string {
  return text.replace(/[&<>"']/g, (sign) => `&#${sign.charCodeAt(0)};`)
}
