/** Passes the output of a copy on to the log of the node and to `aries logs`, and keeps its last lines. */
import { StringDecoder } from 'node:string_decoder'
import { standardOutput } from '../../../base/log-output.ts'
import type { Outbox } from '../../../host/authors/printed.ts'
import type { PrintedLine } from '../../../wire/printed.ts'
import type { OutputSource } from './relay-ipc.ts'

/** A longer line is divided. */
const LINE_LENGTH_MAX = 16_384
const LAST = { lines: 25, length: 400 }
/** What programs in various languages print when they cannot write to a file. */
const UNWRITABLE =
  /\bE(?:ACCES|ROFS)\b(?!.*:\d+$)|Permission denied|Read-only file system|readonly database|unable to open database/i
const UNWRITABLE_HINT =
  'the folder of a release cannot be written; list the folders that the program writes to in `push.linkedFolders`, but none with its build: of Next.js, only .next/cache'

type Stream = PrintedLine['stream']

export class CopyOutput {
  readonly #outbox: Outbox
  readonly #command: string
  readonly #isPushed: boolean
  readonly #last: string[] = []
  #hasHinted = false

  constructor(outbox: Outbox, { config, isPushed }: OutputSource) {
    this.#outbox = outbox
    this.#command = config.name
    this.#isPushed = isPushed
  }

  /** Its last lines, with the hint if one of its lines has called for that. */
  get last(): string {
    return [...this.#last, ...(this.#hasHinted ? [`aries: ${UNWRITABLE_HINT}`] : [])].join('\n')
  }

  /** Adds a line of Aries itself. */
  remark(text: string): void {
    const line = { atMs: Date.now(), command: this.#command, text: `aries: ${text}` }
    this.#outbox.add({ ...line, stream: 'stderr' })
  }

  async read(stream: Stream, chunks: AsyncIterable<Buffer>): Promise<void> {
    const decoder = new StringDecoder()
    let rest = ''
    for await (const chunk of chunks) {
      const lines = (rest + decoder.write(chunk)).split('\n')
      rest = lines.at(-1)!.length < LINE_LENGTH_MAX ? lines.pop()! : ''
      this.#add(stream, lines)
    }
    if (rest !== '') this.#add(stream, [rest])
  }

  #add(stream: Stream, lines: readonly string[]): void {
    if (lines.length === 0) return
    standardOutput(stream).write(`${lines.join('\n')}\n`)
    const atMs = Date.now()
    for (const text of lines) this.#outbox.add({ atMs, stream, command: this.#command, text })
    this.#last.push(...lines.slice(-LAST.lines).map((line) => line.slice(0, LAST.length)))
    this.#last.splice(0, this.#last.length - LAST.lines)
    if (!this.#isPushed || this.#hasHinted) return
    this.#hasHinted = lines.some((line) => UNWRITABLE.test(line.slice(0, LAST.length)))
    if (this.#hasHinted) this.remark(UNWRITABLE_HINT)
  }
}
