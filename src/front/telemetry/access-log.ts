import { open, stat } from 'node:fs/promises'
import { type Logger as PinoLogger, pino, stdTimeFunctions } from 'pino'
import { plainAddress } from '../../base/address.ts'
import { AriesError } from '../../base/errors.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { isPipe, standardOutput } from '../../base/log-output.ts'
import type { Random } from '../../base/world.ts'
import { STDOUT } from '../../config/running.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { Connection } from '../../net/connection.ts'
import type { EngineHooks, ExchangeRecord } from '../plan/exchange-record.ts'

/** The log has the addresses of clients and their paths, so other users of the machine may not read a new file. */
const FILE_MODE = 0o640

const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec'.split(' ')
/** Characters that could end the quoted request early or control a terminal. */
const UNSAFE = /["\\\p{Cc}]/gu

/**
 * One line of the NCSA common log format, as Apache writes it: host, identity, user, time, request,
 * status, bytes of the response body. Unknown fields are `-`. `at`: when the request arrived.
 */
export function commonLine(record: ExchangeRecord, at: Date): string {
  const { remoteAddress, method, target, status, bytesOut } = record
  const request = method === '' ? '-' : `${method} ${target} HTTP/${record.version}`
  const bytes = bytesOut === 0 ? '-' : String(bytesOut)
  return `${remoteAddress} - - [${timeOf(at)}] "${request.replace(UNSAFE, escaped)}" ${status} ${bytes}\n`
}

/** The combined log format of Apache and nginx: the common one plus referer and user agent. */
function combinedLine(record: ExchangeRecord, at: Date): string {
  const { referer, userAgent } = record.said ?? {}
  const words = [referer, userAgent].map((text) => `"${(text ?? '-').replace(UNSAFE, escaped)}"`)
  return `${commonLine(record, at).slice(0, -1)} ${words.join(' ')}\n`
}

let last = { second: Number.NaN, text: '' }

function timeOf(at: Date): string {
  const second = Math.floor(at.getTime() / 1_000)
  if (second !== last.second) last = { second, text: formatTime(at) }
  return last.text
}

function formatTime(at: Date): string {
  const two = (n: number): string => String(n).padStart(2, '0')
  const day = `${two(at.getUTCDate())}/${MONTHS[at.getUTCMonth()]}/${at.getUTCFullYear()}`
  return `${day}:${two(at.getUTCHours())}:${two(at.getUTCMinutes())}:${two(at.getUTCSeconds())} +0000`
}

function escaped(letter: string): string {
  if (letter === '"' || letter === '\\') return `\\${letter}`
  return `\\x${letter.codePointAt(0)!.toString(16).padStart(2, '0')}`
}

/** Lines are buffered up to this size and time. */
const FLUSH = { bytes: 4_096, intervalMs: 500 }
/** Most buffered bytes. Further lines are dropped, so that a slow disk does not exhaust the memory. */
const WAITING_BYTES_MAX = 8 * 1_024 * 1_024
/** How often to check whether the file was moved away (logrotate). */
const ROTATION_CHECK_MS = 1_000
/** Least time between two warnings about lost lines. */
const WARNING_MS = 60_000

type AccessOutput = Pick<AccessFile, 'write' | 'close'>

/** Standard output as a pipe. A write in the background would wait for a stalled reader, and the front could not end. */
class AccessPipe implements AccessOutput {
  #lines = ''
  readonly #timer = setInterval(() => this.#flush(), FLUSH.intervalMs).unref()

  write(lines: string): void {
    // Larger writes to a pipe may be mixed with those of other shards.
    if (this.#lines.length + lines.length > FLUSH.bytes) this.#flush()
    this.#lines += lines
  }

  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#flush()
  }

  #flush(): void {
    if (this.#lines !== '') standardOutput('stdout').write(this.#lines)
    this.#lines = ''
  }
}

/** Writes lines to the log file in the background. Creates the file again when it was moved away. */
class AccessFile {
  readonly #log: Logger
  readonly #file: string
  readonly #destination: ReturnType<typeof pino.destination>
  #rotation: NodeJS.Timeout | undefined
  #inode: number | undefined
  #isOpening = true
  /** On a file system that stalls, each further call would take another thread of libuv's pool. */
  #isLooking = false
  #warnedMs = Number.NEGATIVE_INFINITY

  constructor(deps: { log: Logger }, file: string) {
    this.#log = deps.log
    this.#file = file
    this.#destination = pino.destination({
      dest: file === STDOUT ? 1 : file,
      sync: false,
      append: true,
      mode: FILE_MODE,
      minLength: FLUSH.bytes,
      periodicFlush: FLUSH.intervalMs,
      maxLength: WAITING_BYTES_MAX,
    })
    this.#destination.on('error', (error: Error) => this.#warn(error.message))
    this.#destination.on('drop', () => {
      limitReached('fixed.accessLogBytes', 'a line of the access log was dropped')
      this.#warn('the disk is too slow for the access log, so lines are dropped')
    })
    if (file === STDOUT) return
    this.#destination.on('ready', () => void this.#remember())
    this.#rotation = setInterval(() => void this.#followRotation(), ROTATION_CHECK_MS).unref()
  }

  /** `lines`: one or more lines, each with its line end. */
  write(lines: string): void {
    this.#destination.write(lines)
  }

  /** Writes the buffered lines. */
  async close(): Promise<void> {
    clearInterval(this.#rotation)
    const destination = this.#destination
    await new Promise<void>((resolve) => {
      destination.once('close', resolve).once('error', () => resolve())
      destination.end()
    })
  }

  async #remember(): Promise<void> {
    this.#inode = await inodeOf(this.#file)
    this.#isOpening = false
  }

  async #followRotation(): Promise<void> {
    if (this.#isOpening || this.#isLooking) return
    this.#isLooking = true
    const inode = await inodeOf(this.#file)
    this.#isLooking = false
    if (this.#isOpening || (inode !== undefined && inode === this.#inode)) return
    this.#isOpening = true
    try {
      // The folder may be missing for some time. Until it exists again, lines go to the old file.
      await createFile(this.#file)
      this.#destination.reopen()
    } catch (thrown) {
      this.#isOpening = false
      this.#warn(
        (thrown as Error).message,
        'the access log cannot be opened again yet; the front keeps trying',
      )
    }
  }

  #warn(why: string, what = 'access log lines were lost'): void {
    const nowMs = performance.now()
    if (nowMs - this.#warnedMs < WARNING_MS) return
    this.#warnedMs = nowMs
    this.#log.warn({ file: this.#file, why }, what)
  }
}

/** Throws `ARIES_E_CONFIG` when the file cannot be written. */
export async function checkAccessFile(file: string): Promise<void> {
  if (file === STDOUT) return
  try {
    await createFile(file)
  } catch (cause) {
    const why = (cause as Error).message
    throw new AriesError('ARIES_E_CONFIG', `accessLog.file cannot be written: ${why}`, { cause })
  }
}

async function createFile(file: string): Promise<void> {
  await (await open(file, 'a', FILE_MODE)).close()
}

/** Undefined when the file does not exist. */
async function inodeOf(file: string): Promise<number | undefined> {
  try {
    return (await stat(file)).ino
  } catch {
    return undefined
  }
}

type AccessLogSettings = NonNullable<ConfigFile['accessLog']>

/** Exchanges with this status or above are always logged, whatever `sample` is. */
const STATUS_FAILED = 400

/** What has become of a TCP connection so far. */
export interface ConnectionOutcome {
  /** The upstream of the last attempt, or the class of the worker. */
  target: string
  attempts: number
  /** Why the front has refused or closed it. */
  error?: AriesError
}

/** Writes a line for each exchange of a shard. Lines that the disk cannot take in time are lost. */
export class AccessLog {
  /** Hooks for the engines. Empty while there is no log, so that exchanges need no record. */
  readonly hooks: { -readonly [K in keyof EngineHooks]: EngineHooks[K] } = {}
  readonly #deps: { log: Logger; random: Random }
  readonly #base: { readonly front: string; readonly shard: number }
  #settings: AccessLogSettings | undefined
  #file: AccessOutput | undefined
  /** Undefined for the formats of text. */
  #json: PinoLogger | undefined

  /** `base`: fields of every JSON line. */
  constructor(
    deps: { log: Logger; random: Random },
    base: { readonly front: string; readonly shard: number },
  ) {
    this.#deps = deps
    this.#base = base
  }

  /** Undefined turns the log off. */
  set(settings: AccessLogSettings | undefined): void {
    if (JSON.stringify(settings) === JSON.stringify(this.#settings)) return
    void this.#file?.close()
    this.#settings = settings
    this.#file = undefined
    delete this.hooks.exchangeDone
    if (!settings) return
    const isPiped = [STDOUT, '/dev/stdout'].includes(settings.file) && isPipe(1)
    const file = isPiped ? new AccessPipe() : new AccessFile(this.#deps, settings.file)
    this.#file = file
    this.#json =
      settings.format === 'json'
        ? pino(
            {
              base: this.#base,
              timestamp: stdTimeFunctions.isoTime,
              formatters: { level: (level) => ({ level }) },
            },
            file,
          )
        : undefined
    const write = this.#json ? this.#jsonWriter(this.#json) : textWriter(file, settings)
    const { random } = this.#deps
    this.hooks.exchangeDone = (record) => {
      const failed = record.status < 100 || record.status >= STATUS_FAILED
      if (!failed && settings.sample < 1 && random.next() >= settings.sample) return
      write(settings.query ? record : withoutQueries(record))
    }
  }

  /** Writes a line when the client of a TCP listener closes, if `tcp` is set. */
  follow(client: Connection, listener: string, outcome: ConnectionOutcome): void {
    if (this.#settings?.tcp !== true) return
    const remote = plainAddress(client.remoteAddress ?? '')
    const startedMs = performance.now()
    client.once('close', () => {
      const { tcp, sample = 1, format } = this.#settings ?? {}
      const { target, attempts, error } = outcome
      if (!tcp || (error === undefined && this.#deps.random.next() >= sample)) return
      const { bytesRead: bytesIn, bytesWritten: bytesOut } = client
      const ms = Math.round(performance.now() - startedMs)
      const status = error?.status ?? 200
      if (this.#json) {
        const failure = error && { error: error.code, why: error.message }
        this.#json.info({
          remote,
          tcp: listener,
          status,
          ms,
          bytesIn,
          bytesOut,
          target,
          attempts,
          ...failure,
        })
        return
      }
      const request = `TCP ${listener} ${target || '-'}`.replace(UNSAFE, escaped)
      const rest = format === 'combined' ? ' "-" "-"' : ''
      this.#file!.write(
        `${remote} - - [${timeOf(new Date(Date.now() - ms))}] "${request}" ${status} ${bytesOut || '-'}${rest}\n`,
      )
    })
  }

  /** Writes the buffered lines. */
  async close(): Promise<void> {
    this.#settings = undefined
    await this.#file?.close()
  }

  #jsonWriter(lines: PinoLogger): (record: ExchangeRecord) => void {
    return ({ remoteAddress, targetId, ...record }) => {
      const { method, target, version, status, ms, bytesIn, bytesOut, attempts, error } = record
      const { said, why, requestId, traceId } = record
      lines.info({
        remote: remoteAddress,
        method,
        ...(said?.host && { host: said.host }),
        path: target,
        http: version,
        status,
        ms: Math.round(ms * 1_000) / 1_000,
        bytesIn,
        bytesOut,
        target: targetId,
        attempts,
        ...(said?.userAgent && { userAgent: said.userAgent }),
        ...(error && { error }),
        ...(why && { why }),
        ...(requestId && { requestId }),
        ...(traceId && { traceId }),
      })
    }
  }
}

function textWriter(
  file: AccessOutput,
  { format }: AccessLogSettings,
): (record: ExchangeRecord) => void {
  const lineOf = format === 'combined' ? combinedLine : commonLine
  // These formats log the time when the request arrived.
  return (record) => file.write(lineOf(record, new Date(Date.now() - record.ms)))
}

/** Removes queries, because they may contain tokens. */
function withoutQueries(record: ExchangeRecord): ExchangeRecord {
  const { said } = record
  const referer = said?.referer === undefined ? undefined : withoutQuery(said.referer)
  return {
    ...record,
    target: withoutQuery(record.target),
    ...(said !== undefined && { said: { ...said, referer } }),
  }
}

function withoutQuery(target: string): string {
  const at = target.indexOf('?')
  return at < 0 ? target : target.slice(0, at)
}
