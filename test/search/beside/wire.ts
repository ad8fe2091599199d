/** HTTP/1 on a connection, read and written as text, with none of the corrections that a library would make. */
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Message } from './cases.ts'

/** A message as far as it has arrived. */
export class Heard {
  /** The status, or method and target. */
  start = ''
  interim: string[] = []
  fields: Record<string, string> = {}
  body = ''
  trailers = ''
  end?: 'whole' | 'cut'
}

/** Where a message goes: a connection or a stream of HTTP/2. */
export interface Outlet {
  piece(text: string): unknown
  finish(): unknown
  quit(how: 'close' | 'reset'): void
}

export class Wire {
  readonly #chunks: AsyncIterator<Buffer>
  readonly stream: Socket
  readonly socket: Socket
  #text = ''
  end?: 'close' | 'reset'

  /** `stream` is TLS over the socket, if there is any. */
  constructor(socket: Socket, stream = socket) {
    this.socket = socket
    this.stream = stream.on('error', () => {})
    this.#chunks = stream.iterator({ destroyOnReturn: false })
  }

  /** Waits until there is something to read. */
  async hasMore(bytes = 1): Promise<boolean> {
    while (this.#text.length < bytes && !this.end) {
      const next = await this.#chunks.next().catch(() => undefined)
      if (next && !next.done) this.#text += next.value.toString('latin1')
      else this.end = next ? 'close' : 'reset'
    }
    return this.#text.length >= bytes
  }

  async upTo(mark: string): Promise<string | undefined> {
    while (!this.#text.includes(mark))
      if (!(await this.hasMore(this.#text.length + 1))) return undefined
    return this.#take(this.#text.indexOf(mark) + mark.length).slice(0, -mark.length)
  }

  /** Whether all of them came. */
  async bytes(count: number, into: Heard): Promise<boolean> {
    const total = into.body.length + count
    while (into.body.length < total && (await this.hasMore()))
      into.body += this.#take(total - into.body.length)
    return into.body.length === total
  }

  /** The words of the first line. */
  async head(into: Heard): Promise<string[] | undefined> {
    const [first, ...lines] = (await this.upTo('\r\n\r\n'))?.split('\r\n') ?? []
    into.fields = fieldsOf(lines)
    return first?.split(' ')
  }

  /** `otherwise` is the length of a body whose head names none. */
  async body(into: Heard, otherwise: number): Promise<void> {
    const length = Number(into.fields['content-length'] ?? otherwise)
    const isWhole = into.fields['transfer-encoding']
      ? await this.#chunked(into)
      : (await this.bytes(length, into)) || (length === Infinity && this.end === 'close')
    into.end = isWhole ? 'whole' : 'cut'
  }

  /** What is written without a wait between leaves in one packet. */
  async write(text: string, step = Infinity): Promise<void> {
    for (let at = 0; at < text.length && this.stream.writable; at += at < 200 ? step : Infinity) {
      if (at > 0) await sleep(1)
      this.stream.cork()
      this.stream.write(text.slice(at, at < 200 ? at + step : undefined), 'latin1')
      process.nextTick(() => this.stream.uncork())
    }
  }

  quit(how: 'close' | 'reset'): void {
    if (how === 'close') this.stream.end()
    else if (!this.socket.destroyed) this.socket.resetAndDestroy()
  }

  /** Writes a head, and gives the outlet for its body. */
  async begin(lines: string[], { bareLf, chunks, dribbles }: Message): Promise<Outlet> {
    await this.write([...lines, '', ''].join(bareLf ? '\n' : '\r\n'), dribbles)
    const piece = async (text: string): Promise<void> => {
      const size = text.length.toString(16)
      const line = chunks === 'padded' ? `00${size.toUpperCase()}` : size
      if (chunks)
        await this.write(`${line}${chunks === 'with extensions' ? ';a="b c"' : ''}\r\n`, dribbles)
      await this.write(chunks ? `${text}\r\n` : text)
    }
    const last = `0\r\n${chunks === 'with trailers' ? 'x-sum: 1\r\n' : ''}\r\n`
    return {
      piece,
      finish: () => chunks && this.write(last, dribbles),
      quit: (how) => this.quit(how),
    }
  }

  async #chunked(into: Heard): Promise<boolean> {
    for (;;) {
      const size = Number.parseInt((await this.upTo('\r\n')) ?? '', 16)
      if (size === 0) break
      if (!(await this.bytes(size, into)) || (await this.upTo('\r\n')) !== '') return false
    }
    for (let line = await this.upTo('\r\n'); line !== ''; line = await this.upTo('\r\n')) {
      if (line === undefined) return false
      into.trailers += line
    }
    return true
  }

  #take(count: number): string {
    const taken = this.#text.slice(0, count)
    this.#text = this.#text.slice(count)
    return taken
  }
}

/** By their names in small letters. Lines of one name are joined. */
export function fieldsOf(lines: readonly string[]): Record<string, string> {
  const fields: Record<string, string> = {}
  for (const line of lines) {
    const name = line.slice(0, line.indexOf(':')).toLowerCase()
    const value = line.slice(name.length + 1).replace(/^[ \t]+|[ \t]+$/g, '')
    fields[name] = name in fields ? `${fields[name]}, ${value}` : value
  }
  return fields
}
