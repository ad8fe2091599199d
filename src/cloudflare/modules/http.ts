/** `node:http` for projects. As at Cloudflare, a server opens no port: its number names it for `cloudflare:node`. */
import http, { type RequestListener, type ServerOptions } from 'node:http'
import type { AddressInfo } from 'node:net'

/** The front has limited the head already. */
const HEAD_BYTES_MAX = 2 * 1024 * 1024
const FIRST_FREE_PORT = 49_152

const servers = new Map<number, Server>()

export class Server extends http.Server {
  #port: number | undefined

  constructor(options?: ServerOptions | RequestListener, listener?: RequestListener) {
    const isListener = typeof options === 'function'
    const own = { maxHeaderSize: HEAD_BYTES_MAX, ...(isListener ? {} : options) }
    super(own, isListener ? options : listener)
    Object.defineProperty(this, 'listening', { get: () => this.#port !== undefined })
  }

  static at(port: number): Server | undefined {
    return servers.get(port)
  }

  override listen(...args: unknown[]): this {
    if (this.#port !== undefined)
      throw failure(
        'ERR_SERVER_ALREADY_LISTEN',
        'listen() was called on a server that is already listening',
      )
    const [first] = args
    let port = Number(typeof first === 'object' ? (first as AddressInfo | null)?.port : first)
    if (servers.has(port))
      throw failure('EADDRINUSE', `another server of this project already listens on port ${port}`)
    if (!port) for (port = FIRST_FREE_PORT; servers.has(port);) port++
    this.#port = port
    servers.set(port, this)
    const ready = args.at(-1)
    if (typeof ready === 'function') this.once('listening', ready as () => void)
    queueMicrotask(() => this.emit('listening'))
    return this
  }

  override address(): AddressInfo | null {
    const port = this.#port
    return port === undefined ? null : { port, family: 'IPv4', address: '127.0.0.1' }
  }

  override close(done?: (error?: Error) => void): this {
    if (this.#port !== undefined) servers.delete(this.#port)
    this.#port = undefined
    // Node would pass an error, because the server has no socket.
    return super.close(() => done?.())
  }
}

function failure(code: string, why: string): Error {
  return Object.assign(new Error(`the server cannot listen: ${why}`), { code })
}

function createServer(...args: ConstructorParameters<typeof Server>): Server {
  return new Server(...args)
}

export default { ...http, Server, createServer }
