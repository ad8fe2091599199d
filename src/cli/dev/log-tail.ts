/** Follows the logs of the child processes. Reports the output of authors' code, and shortened warnings of Aries. */

import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { relative } from 'node:path'
import { StringDecoder } from 'node:string_decoder'
import { fileURLToPath } from 'node:url'
import { stripVTControlCharacters } from 'node:util'
import { harmless } from '../../admin/text.ts'
import { parseJson } from '../../base/json.ts'

const POLL_MS = 200
const CHUNK_BYTES = 64 * 1024
/** A read buffer that all instances share. */
const buffer = Buffer.alloc(CHUNK_BYTES)
/** Maximum warnings reported from one read of a log. The rest is in the file. */
const LINES_MAX = 10
const LINE_CHARACTERS_MAX = 300
const OWN_CODE = fileURLToPath(new URL('../../', import.meta.url))
/** A line of a stack with a file. */
const FRAME = /^ +at (?:.*\(|async )?(?:file:\/\/)?(\/.*:\d+:\d+)\)?$/gm

interface LogLine {
  readonly role: string
  readonly id: string
  readonly level: string
  readonly msg?: string
  readonly component?: string
  readonly worker?: unknown
  readonly command?: unknown
  readonly err?: { readonly message?: string; readonly stack?: unknown }
  readonly stack?: unknown
  readonly why?: unknown
}

/** `isPrinted`: whether the line is output of authors' code, not a log entry of Aries. */
type ReportLine = (line: string, isPrinted: boolean) => void

export class LogTail {
  readonly #file: string
  readonly #report: ReportLine
  readonly #decoder = new StringDecoder('utf8')
  #offset = 0
  #rest = ''
  #timer: NodeJS.Timeout | undefined

  constructor(file: string, tell: ReportLine) {
    this.#file = file
    this.#report = tell
  }

  start(): void {
    this.#timer = setInterval(() => this.read(), POLL_MS)
    this.#timer.unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  read(): void {
    let warnings = 0
    for (const line of this.#newLines()) {
      const log = logOf(line)
      const text = log === undefined ? printable(line) : shortLog(log)
      if (text === undefined) continue
      if (log === undefined || ++warnings <= LINES_MAX) this.#report(text, log === undefined)
    }
    if (warnings > LINES_MAX) this.#report(`and ${warnings - LINES_MAX} more`, false)
  }

  #newLines(): string[] {
    let fd: number
    if (statSync(this.#file, { throwIfNoEntry: false })?.size === this.#offset) return []
    try {
      fd = openSync(this.#file, 'r')
    } catch {
      return []
    }
    try {
      const lines: string[] = []
      let length: number
      do {
        length = readSync(fd, buffer, 0, CHUNK_BYTES, this.#offset)
        this.#offset += length
        // A character may continue in the next chunk.
        const more = (this.#rest + this.#decoder.write(buffer.subarray(0, length))).split('\n')
        this.#rest = more.pop()!.slice(0, CHUNK_BYTES)
        lines.push(...more)
      } while (length === CHUNK_BYTES)
      return lines
    } finally {
      closeSync(fd)
    }
  }
}

/** Parses a log entry of Aries. Returns undefined for output of authors' code, which may be JSON, too. */
function logOf(line: string): LogLine | undefined {
  const log = parseJson(line) as Partial<LogLine> | null | undefined
  const isOwn = typeof log?.role === 'string' && typeof log.id === 'string'
  return isOwn && typeof log.level === 'string' ? (log as LogLine) : undefined
}

function printable(line: string): string {
  return harmless(stripVTControlCharacters(line).replaceAll('\t', '    '))
}

/** Returns undefined for entries below the level `warn`. */
function shortLog(line: LogLine): string | undefined {
  const { level, component, worker, command, msg, err, why, stack } = line
  if (!['warn', 'error', 'fatal'].includes(level)) return undefined
  const from = component === undefined ? '' : `${component}: `
  const source = worker ?? command
  const of = typeof source === 'string' ? `${source}: ` : ''
  const reason = err?.message ?? why
  const because = typeof reason === 'string' ? ` (${reason})` : ''
  const text = `${level}: ${from}${of}${msg ?? ''}${because}`.slice(0, LINE_CHARACTERS_MAX)
  const place = placeInProject(err?.stack ?? stack)
  return harmless(place === undefined ? text : `${text} at ${place}`)
}

/** The first frame of the stack in authors' code: `src/index.ts:3:7`. */
function placeInProject(stack: unknown): string | undefined {
  if (typeof stack !== 'string') return undefined
  const places = Array.from(stack.matchAll(FRAME), ([, place]) => place!)
  const place = places.find((each) => !each.startsWith(OWN_CODE) && !/\/node_modules\//.test(each))
  return place && relative(process.cwd(), place)
}
