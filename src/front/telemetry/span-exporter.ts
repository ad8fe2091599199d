import type { RequestDetail } from '../../admin/request-detail.ts'
import { parseJson } from '../../base/json.ts'
import { LateAgent } from '../../base/late-agent.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { VERSION } from '../../base/version.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { exportBody } from './otlp.ts'

type ExportSettings = NonNullable<NonNullable<ConfigFile['front']['trace']>['export']>

/** Pause after a failure. It doubles with each further failure. */
const PAUSE_FIRST_MS = 1_000
const PAUSE_MAX_MS = 30_000
/** Longest pause that a collector may ask for with `Retry-After`. */
const RETRY_AFTER_MS_MAX = 600_000
/** Most bytes that are read of a response. */
const ANSWER_BYTES_MAX = 65_536
/** Time to send the remaining spans when the process ends. */
const LAST_MS = 1_000
/** Statuses after which a batch may be repeated (OTLP specification). */
const RETRY_STATUSES: ReadonlySet<number> = new Set([429, 502, 503, 504])

interface Fault {
  readonly why: string
  /** The batch may be sent again, after `afterMs` if the collector set it. */
  readonly isRetried: boolean
  readonly afterMs?: number | undefined
}

/**
 * Sends recorded requests to an OpenTelemetry collector, one batch at a time. It runs in the main thread,
 * which serves no clients. A slow or unreachable collector therefore only costs spans. Lost spans are
 * counted.
 */
export class SpanExporter {
  readonly #deps: { readonly log: Logger; readonly world: World }
  readonly #front: string
  #settings: ExportSettings | undefined
  #agent: LateAgent | undefined
  #queue: RequestDetail[] = []
  #sending: Promise<void> | undefined
  #pause: TimerHandle | undefined
  #pauseMs = 0
  #isStopped = false
  /** Aborts the batch that is being sent. */
  #abort: AbortController | undefined
  /** Requests whose spans the collector accepted, and requests whose spans were lost. */
  readonly counts = { exported: 0, dropped: 0 }

  constructor(
    deps: { readonly log: Logger; readonly world: World },
    init: { readonly front: string },
  ) {
    this.#deps = deps
    this.#front = init.front
  }

  /** Undefined turns the export off. */
  set(settings: ExportSettings | undefined): void {
    this.#settings = settings
    if (settings === undefined) this.#drop(this.#queue.splice(0).length)
    else this.#agent ??= new LateAgent({ connections: 1, pipelining: 1, allowH2: false })
  }

  /** `dropped`: requests that were lost before they reached the exporter. */
  add(requests: readonly RequestDetail[], dropped: number): void {
    const room = Math.max(0, (this.#settings?.queueMax ?? 0) - this.#queue.length)
    this.#queue.push(...requests.slice(0, room))
    const count = dropped + Math.max(0, requests.length - room)
    this.#drop(count)
    if (count > 0)
      addLimitCount({
        limit: 'front.trace.export.queueMax',
        count,
        message: 'trace spans were dropped, because too many waited to be exported',
      })
    this.#next()
  }

  /** Sends the remaining requests, for `LAST_MS` at most. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#pause?.cancel()
    const timer = setTimeout(() => this.#abort?.abort(), LAST_MS)
    await this.#sending
    if (this.#queue.length > 0 && this.#pauseMs === 0) await this.#send(LAST_MS)
    clearTimeout(timer)
    this.#drop(this.#queue.splice(0).length)
    await this.#agent?.destroy()
  }

  #next(): void {
    if (this.#sending || this.#pause || this.#isStopped) return
    if (this.#queue.length === 0 || !this.#settings) return
    this.#sending = this.#send(this.#settings.timeoutMs).finally(() => {
      this.#sending = undefined
      this.#next()
    })
  }

  async #send(timeoutMs: number): Promise<void> {
    const { batchMax = 0, queueMax = 0 } = this.#settings ?? {}
    const batch = this.#queue.splice(0, batchMax)
    const fault = await this.#post(batch, timeoutMs)
    if (typeof fault === 'number') {
      // Rejected spans must not be sent again. The response does not say which ones they were.
      const rejected = Math.min(fault, batch.length)
      this.counts.exported += batch.length - rejected
      this.#drop(rejected)
      if (this.#pauseMs > 0) this.#deps.log.info('span export works again')
      this.#pauseMs = 0
      return
    }
    if (fault.isRetried) this.#queue.unshift(...batch)
    else this.#drop(batch.length)
    this.#drop(this.#queue.splice(queueMax).length)
    if (this.#pauseMs === 0)
      this.#deps.log.warn(
        { why: fault.why },
        'span export failed: the trace collector cannot be reached or returned an error; check the collector, and `front.trace.export`',
      )
    this.#pauseMs = Math.min(PAUSE_MAX_MS, Math.max(PAUSE_FIRST_MS, 2 * this.#pauseMs))
    if (this.#isStopped) return
    this.#pause = this.#deps.world.clock.after(fault.afterMs ?? this.#pauseMs, () => {
      this.#pause = undefined
      this.#next()
    })
  }

  /** Returns how many spans the collector rejected, or why it accepted none. */
  async #post(batch: readonly RequestDetail[], timeoutMs: number): Promise<number | Fault> {
    const { url, headers } = this.#settings!
    const { origin, pathname, search } = new URL(url)
    const controller = new AbortController()
    this.#abort = controller
    const timer = setTimeout(() => controller.abort(), timeoutMs)
    try {
      const {
        statusCode,
        headers: answered,
        body,
      } = await this.#agent!.request({
        origin,
        path: `${pathname}${search}`,
        method: 'POST',
        headers: { ...headers, 'content-type': 'application/json' },
        body: exportBody(batch, { front: this.#front, version: VERSION }),
        signal: controller.signal,
      })
      if (statusCode >= 200 && statusCode < 300) return this.#rejected(await textOf(body))
      await body.dump()
      const why = `the collector responded with status ${statusCode}`
      const afterMs = retryAfterMs(answered['retry-after'], this.#deps.world.clock.wallMs())
      return { why, isRetried: RETRY_STATUSES.has(statusCode), afterMs }
    } catch (error) {
      return { why: (error as Error).message, isRetried: true }
    } finally {
      clearTimeout(timer)
    }
  }

  /** Reads an `ExportTraceServiceResponse`. A collector may accept some spans and reject others. */
  #rejected(text: string): number {
    // Some collectors respond with an empty body or plain text.
    const partial: { rejectedSpans?: string | number; errorMessage?: string } | undefined = Object(
      parseJson(text),
    ).partialSuccess
    const rejected = Number(partial?.rejectedSpans ?? 0)
    if (!(rejected > 0)) return 0
    this.#deps.log.warn(
      { rejected, why: partial?.errorMessage },
      'the collector rejected spans, so some traces are incomplete',
    )
    return rejected
  }

  #drop(count: number): void {
    this.counts.dropped += count
  }
}

async function textOf(body: AsyncIterable<Buffer>): Promise<string> {
  const pieces: Buffer[] = []
  let bytes = 0
  for await (const piece of body) {
    bytes += piece.length
    if (bytes <= ANSWER_BYTES_MAX) pieces.push(piece)
  }
  return Buffer.concat(pieces).toString()
}

/** `Retry-After`: seconds, or a date (RFC 9110 §10.2.3). */
function retryAfterMs(value: string | string[] | undefined, wallMs: number): number | undefined {
  if (typeof value !== 'string') return undefined
  const ms = /^\d+$/.test(value) ? 1_000 * Number(value) : Date.parse(value) - wallMs
  return Number.isNaN(ms) ? undefined : Math.min(Math.max(PAUSE_FIRST_MS, ms), RETRY_AFTER_MS_MAX)
}
