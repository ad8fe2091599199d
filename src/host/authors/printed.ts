import { restorePipedStreams, safeWrite } from '../../base/log-output.ts'
import type { PrintedLine } from '../../wire/printed.ts'

/** Longer texts are cut. */
const TEXT_MAX = 16_384
/** Lines are sent together, at most this often. */
const PAUSE_MS = 100
/** What is kept between two messages. */
const LINES_MAX = 1_000
const CHARACTERS_MAX = 1_000_000

type Source = Pick<PrintedLine, 'worker' | 'task' | 'requestId'>
type Send = (lines: readonly PrintedLine[]) => void

/** Collects lines for messages of limited size and number. */
export class Outbox {
  readonly #send: Send
  #lines: PrintedLine[] = []
  #characters = 0
  #dropped = 0
  #sentMs = Number.NEGATIVE_INFINITY
  #timer: NodeJS.Timeout | undefined

  constructor(send: Send) {
    this.#send = send
  }

  add(line: PrintedLine): void {
    if (this.#lines.length >= LINES_MAX || this.#characters >= CHARACTERS_MAX) this.#dropped++
    else {
      this.#lines.push(line)
      this.#characters += line.text.length
    }
    if (this.#timer !== undefined) return
    const waitMs = this.#sentMs + PAUSE_MS - performance.now()
    // Sent at once if possible, because the process may be about to crash.
    if (waitMs <= 0) this.flush()
    else this.#timer = setTimeout(() => this.flush(), waitMs).unref()
  }

  flush(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#lines.length === 0) return
    const lines = this.#lines
    if (this.#dropped > 0) {
      const text = `… ${this.#dropped} more lines were printed too fast and are only in the log of the node`
      lines.push({ atMs: Date.now(), stream: 'stderr', text })
    }
    this.#lines = []
    this.#characters = 0
    this.#dropped = 0
    this.#sentMs = performance.now()
    this.#send(lines)
  }
}

/** Copies what this process or thread prints from now on, with the `source` of each text. */
export function copyPrinted(source: () => Source, send: Send): void {
  const outbox = new Outbox(send)
  restorePipedStreams()
  for (const name of ['stdout', 'stderr'] as const) {
    const property = Object.getOwnPropertyDescriptor(process, name)!
    let copied: NodeJS.WriteStream | undefined
    Object.defineProperty(process, name, {
      ...property,
      // Node opens the stream when something is printed for the first time.
      get() {
        const stream = property.get!.call(process) as NodeJS.WriteStream
        if (stream === copied) return stream
        copied = stream
        const write = safeWrite(name)
        stream.write = (chunk: unknown, ...rest: unknown[]) => {
          const text = textOf(chunk)
          outbox.add({ atMs: Date.now(), stream: name, ...source(), text })
          return write(chunk, ...rest)
        }
        return stream
      },
    })
  }
  process.once('exit', () => outbox.flush())
}

function textOf(chunk: unknown): string {
  const text = typeof chunk === 'string' ? chunk : Buffer.from(chunk as Uint8Array).toString()
  const end = text.endsWith('\n') ? text.length - 1 : text.length
  if (end <= TEXT_MAX) return text.slice(0, end)
  return `${text.slice(0, TEXT_MAX)}… ${end - TEXT_MAX} more characters`
}
