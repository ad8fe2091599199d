/** Clients and servers that write and read bytes as they are, for what no library would send. */
import { connect, createServer, type Socket } from 'node:net'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'
import { until } from './until.ts'

export const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'
const ANSWER = /^HTTP\/1\.1 (\d+).*?content-length: (\d+).*?\r\n\r\n/is

/** A TCP connection that remembers what it read. */
export class RawSocket {
  readonly socket: Socket
  text = ''
  bytes = 0
  /** False: count what is read, do not keep it. */
  keep = true
  ended = false
  closed = false
  reset = false
  /** Where the next response begins in `text`. */
  #at = 0
  #wake = (): void => {}

  constructor(socket: Socket) {
    this.socket = socket
    socket.on('data', (chunk: Buffer) => {
      this.bytes += chunk.length
      if (this.keep) this.text += chunk.toString('latin1')
      this.#wake()
    })
    socket.on('end', () => {
      this.ended = true
    })
    socket.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNRESET') this.reset = true
    })
    socket.on('close', () => {
      this.closed = true
      this.#wake()
    })
  }

  write(data: string | Buffer): void {
    this.socket.write(typeof data === 'string' ? Buffer.from(data, 'latin1') : data)
  }

  /** Each byte in a packet of its own, as far as the kernel lets us. */
  async drip(data: string): Promise<void> {
    for (const byte of Buffer.from(data, 'latin1')) {
      this.socket.write(Buffer.of(byte))
      await new Promise((resolve) => setImmediate(resolve))
    }
  }

  async has(part: string | RegExp): Promise<void> {
    await this.#until(`"${part}"`, () =>
      typeof part === 'string' ? this.text.includes(part) : part.test(this.text),
    )
  }

  async gone(): Promise<void> {
    await this.#until('the end', () => this.ended || this.closed)
  }

  /** Status and body of `GET path`. */
  get(path: string): Promise<{ status: number; body: string }> {
    this.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`)
    return this.answer()
  }

  /** The next response that has a length. Rejects when the connection closes first. */
  async answer(): Promise<{ status: number; body: string }> {
    for (;;) {
      const rest = this.text.slice(this.#at)
      const [head, status, length] = ANSWER.exec(rest) ?? []
      if (head !== undefined && rest.length >= head.length + Number(length)) {
        this.#at += head.length + Number(length)
        return { status: Number(status), body: rest.slice(head.length).slice(0, Number(length)) }
      }
      if (this.closed) throw new Error(`closed after ${JSON.stringify(rest.slice(0, 500))}`)
      await new Promise<void>((wake) => (this.#wake = wake))
    }
  }

  async #until(what: string, holds: () => boolean): Promise<void> {
    await until(what, () => holds() || this.closed).catch(() => {})
    if (!holds()) throw new Error(`${what} did not come after "${this.text.slice(0, 500)}"`)
  }
}

export async function dial(
  t: Teardown,
  to: number | { readonly host: string; readonly port: number },
  allowHalfOpen = false,
): Promise<RawSocket> {
  const { host, port } = typeof to === 'number' ? { host: '127.0.0.1', port: to } : to
  const socket = connect({ host, port, noDelay: true, allowHalfOpen })
  t.teardown(() => socket.destroy())
  const raw = new RawSocket(socket)
  // A reset may come so soon that the connection never counts as made.
  await new Promise((done) => socket.once('connect', done).once('close', done))
  return raw
}

/** Sends `data` over a new connection and returns what came until the server ended it. */
export async function askRaw(t: Teardown, port: number, data: string): Promise<string> {
  const client = await dial(t, port)
  client.write(data)
  await client.gone()
  client.socket.destroy()
  return client.text
}

export interface Origin {
  readonly port: number
  readonly url: string
  readonly connections: RawSocket[]
  readonly requests: () => number
}

/** A server that does to each connection what the test wants. `answer` is called, or sent, when more has come. */
export async function rawOrigin(
  t: Teardown,
  answer: string | ((connection: RawSocket, index: number) => unknown) = () => {},
): Promise<Origin> {
  const connections: RawSocket[] = []
  const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => {
    const raw = new RawSocket(socket)
    const index = connections.push(raw) - 1
    socket.on(
      'data',
      () => void (typeof answer === 'string' ? raw.write(answer) : answer(raw, index)),
    )
    socket.on('end', () => socket.end())
  })
  const { port, url } = await listen(t, server)
  const requests = () =>
    connections.reduce((sum, { text }) => sum + text.split(' HTTP/1.1\r\n').length - 1, 0)
  return { port, url, connections, requests }
}
