import type { Logger } from '../../base/log.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import { readText, readTextSync } from '../../base/text.ts'
import type { ResponseEdit } from '../plan/head-edits.ts'
import type { Reply } from '../plan/plan.ts'
import type { RequestHead } from '../plan/request.ts'
import { withLine } from '../plan/response-headers.ts'

/** How long a page is cached before its file is read again. */
const FRESH_MS = 1_000
const TYPE = ['Content-Type', 'text/html; charset=utf-8'] as const
/** Headers that an error keeps. The others describe its former body. */
const KEPT = new RegExp(
  `^(?:${[
    'allow|cache-control|expires|retry-after|set-cookie|vary|www-authenticate|x-request-id|ratelimit.*',
    'clear-site-data|permissions-policy|referrer-policy|strict-transport-security|x-content-type-options|x-frame-options',
  ].join('|')})$`,
  'i',
)

/** An HTML file, which is reloaded in the background while it is used. */
class Page {
  readonly #file: string
  #text: string | undefined
  #freshUntilMs = 0

  constructor(log: Logger, file: string) {
    this.#file = file
    try {
      this.#text = readTextSync(file, 'html')
    } catch (error) {
      log.warn({ err: error, file }, 'an error page cannot be read')
    }
  }

  /** Undefined: the file could never be read. */
  get text(): string | undefined {
    const nowMs = performance.now()
    if (nowMs >= this.#freshUntilMs) {
      this.#freshUntilMs = nowMs + FRESH_MS
      readText(this.#file, 'html').then(
        (text) => (this.#text = text),
        () => {},
      )
    }
    return this.#text
  }
}

/** HTML pages that replace error responses for browsers. */
export class ErrorPages {
  /** By `404` or `4xx`. */
  readonly #pages: ReadonlyMap<string, Page>

  constructor(log: Logger, files: Readonly<Record<string, string>>) {
    this.#pages = new Map(Object.entries(files).map(([on, file]) => [on, new Page(log, file)]))
  }

  /** Tells caches that other clients get another response to an error of a target. */
  readonly vary: ResponseEdit = (fields, _, status) => {
    if (this.#pageOf(status)?.text !== undefined) fields.add('Vary', 'Accept')
  }

  /** Returns `reply`, or the page for it. */
  edit(reply: Reply, head: RequestHead): Reply {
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

  /** Whether the response of a target is replaced. */
  readonly replaces = (status: number, head: RequestHead): boolean =>
    takesPages(head) && this.#pageOf(status)?.text !== undefined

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
