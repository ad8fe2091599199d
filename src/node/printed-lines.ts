import type { PrintedLine, PrintedQuery } from '../wire/printed.ts'
import type { Rpc } from '../wire/rpc.ts'

const CHARACTERS_MAX = 4_000_000
const LINES_MAX = 50_000

interface NumberedLine {
  readonly n: number
  readonly line: PrintedLine
}

/** The last lines that the workers, tasks and commands of this node printed. */
export class PrintedLines {
  #kept: NumberedLine[] = []
  /** Lines before this index are dropped. */
  #head = 0
  #characters = 0
  readonly #first: number
  #next: number

  /** Numbers begin at the time of the start, so that they grow when a node is restarted. */
  constructor(wallMs: number) {
    this.#first = wallMs * 1_000
    this.#next = this.#first
  }

  add(lines: readonly PrintedLine[]): void {
    for (const line of lines) {
      this.#kept.push({ n: this.#next++, line })
      this.#characters += line.text.length
    }
    while (
      this.#kept.length - this.#head > LINES_MAX ||
      (this.#characters > CHARACTERS_MAX && this.#head < this.#kept.length)
    ) {
      this.#characters -= this.#kept[this.#head++]!.line.text.length
    }
    if (this.#head * 2 < this.#kept.length) return
    this.#kept = this.#kept.slice(this.#head)
    this.#head = 0
  }

  /** Without `after` the newest lines, otherwise the first ones after that number. */
  find({ after, limit, ...query }: Rpc['printed']['params']): Rpc['printed']['result'] {
    const found: NumberedLine[] = []
    const isNewest = after === undefined
    const from = isNewest ? this.#head : this.#indexAfter(after)
    for (let at = 0; at < this.#kept.length - from && found.length < limit; at++) {
      const one = this.#kept[isNewest ? this.#kept.length - 1 - at : from + at]!
      if (isWanted(one.line, query)) found.push(one)
    }
    if (isNewest) found.reverse()
    const isFull = !isNewest && found.length === limit
    return {
      lines: found.map(({ line }) => line),
      next: isFull ? found.at(-1)!.n : this.#next - 1,
      missed: !isNewest && after >= this.#first && after + 1 < this.#oldest,
    }
  }

  get #oldest(): number {
    return this.#next - (this.#kept.length - this.#head)
  }

  #indexAfter(n: number): number {
    return this.#head + Math.max(0, n + 1 - this.#oldest)
  }
}

function isWanted(line: PrintedLine, query: Omit<PrintedQuery, 'limit'>): boolean {
  const { worker, class: name, task, command } = query
  if (command !== undefined) return line.command === command
  if (worker !== undefined) return line.worker === worker
  if (name !== undefined) return line.worker?.split('/')[0] === name
  return task === undefined || line.task === task
}
