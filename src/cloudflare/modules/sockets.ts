/** `cloudflare:sockets`: TCP connections, which drivers of databases use. */
import { once } from 'node:events'
import { connect as connectPlain, isIP, type Socket as NodeSocket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { toInteger, toOptions, toText } from '../http/arguments.ts'

type Transport = 'off' | 'on' | 'starttls'

interface Address {
  readonly hostname: string
  readonly port: number
}

interface Options {
  readonly secureTransport?: Transport
  readonly allowHalfOpen?: boolean
}

interface TlsOptions {
  /** The name that the certificate must have. Default: the host of the address. */
  readonly expectedServerHostname?: string
}

interface Ends {
  readonly remoteAddress: string | undefined
  readonly localAddress: string | undefined
}

class Socket {
  readonly readable: ReadableStream<Uint8Array>
  readonly writable: WritableStream<Uint8Array>
  readonly opened: Promise<Ends>
  readonly closed: Promise<void>
  readonly secureTransport: Transport
  upgraded = false
  readonly #socket: NodeSocket
  readonly #hostname: string

  constructor(socket: NodeSocket, hostname: string, secureTransport: Transport) {
    this.#socket = socket
    this.#hostname = hostname
    this.secureTransport = secureTransport
    this.readable = readableOf(socket)
    this.writable = writableOf(socket)
    this.opened = once(socket, secureTransport === 'on' ? 'secureConnect' : 'connect').then(() => {
      const { remoteAddress, localAddress } = socket
      return { remoteAddress, localAddress }
    })
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    socket.on('error', reject)
    socket.on('close', () => resolve())
    this.closed = promise
    // Callers that ignore these promises get errors from the streams.
    for (const each of [this.opened, this.closed]) each.catch(() => undefined)
  }

  async close(): Promise<void> {
    this.#socket.destroy()
    await this.closed
  }

  startTls(options?: TlsOptions): Socket {
    const { expectedServerHostname = this.#hostname } = toOptions(options, 'options')
    if (this.secureTransport !== 'starttls' || this.upgraded) {
      throw new TypeError(
        'startTls needs a socket with `secureTransport: "starttls"`, and can be called only once',
      )
    }
    this.upgraded = true
    this.#socket.removeAllListeners()
    const secure = connectTls({ socket: this.#socket, ...serverName(expectedServerHostname) })
    return new Socket(secure, this.#hostname, 'on')
  }
}

export function connect(address: string | Address, options?: Options): Socket {
  const { secureTransport = 'off', allowHalfOpen = false } = toOptions(options, 'options')
  const { hostname, port } =
    typeof address === 'string'
      ? parsed(address)
      : { hostname: toText(address.hostname), port: toInteger(address.port) }
  const to = { host: hostname, port, allowHalfOpen: Boolean(allowHalfOpen) }
  const isSecure = secureTransport === 'on'
  const socket = isSecure ? connectTls({ ...to, ...serverName(hostname) }) : connectPlain(to)
  return new Socket(socket, hostname, secureTransport)
}

/** SNI only supports names, not addresses. */
function serverName(host: string): { readonly servername?: string } {
  return isIP(host) ? {} : { servername: host }
}

function parsed(address: string): Address {
  const [, hostname, port] = /^(?:\[(?=.*\]))?(.+?)\]?:(\d+)$/.exec(address) ?? []
  if (hostname === undefined) throw new TypeError('The address must be "host:port".')
  return { hostname, port: Number(port) }
}

/** Reads on demand, so that no data is lost when TLS takes over. */
function readableOf(socket: NodeSocket): ReadableStream<Uint8Array> {
  const { promise: ended, resolve: end, reject: fail } = Promise.withResolvers<null>()
  socket.once('end', () => end(null))
  socket.once('close', () => end(null))
  socket.once('error', fail)
  ended.catch(() => undefined)
  const read = async (): Promise<Uint8Array | null> => {
    for (;;) {
      const chunk = socket.read() as Buffer | null
      if (chunk) return new Uint8Array(chunk)
      const more = Promise.withResolvers<undefined>()
      const hear = (): void => more.resolve(undefined)
      socket.once('readable', hear)
      const state = await Promise.race([more.promise, ended])
      socket.off('readable', hear)
      if (state === null) return null
    }
  }
  return new ReadableStream(
    {
      async pull(controller) {
        const chunk = await read()
        if (chunk) controller.enqueue(chunk)
        else controller.close()
      },
      cancel: () => void socket.destroy(),
    },
    { highWaterMark: 0 },
  )
}

function writableOf(socket: NodeSocket): WritableStream<Uint8Array> {
  const done = (act: (call: (error?: Error | null) => void) => void): Promise<void> => {
    return new Promise((resolve, reject) => act((error) => (error ? reject(error) : resolve())))
  }
  return new WritableStream({
    write: (chunk) => done((call) => socket.write(chunk, call)),
    close: () => done((call) => socket.end(() => call())),
    abort: () => void socket.destroy(),
  })
}
