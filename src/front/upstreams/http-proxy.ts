import type { ClientRequest, IncomingMessage, Server, ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import type { LookupFunction } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import type httpProxy from 'http-proxy'
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { Agent, createServer } from '../../base/node-http.ts'

const require = createRequire(import.meta.url)

interface HttpProxyForwarderInit {
  /** `http://host:port`. */
  readonly upstream: string
  /** Resolves the host; undefined: the system resolver. */
  readonly lookup?: LookupFunction | undefined
}

/** One connection of the engine. */
interface Passage {
  /** The engine's end. */
  readonly near: Duplex
  /** Has one connection to the upstream, so that the engine alone decides which requests share one. */
  readonly agent: InstanceType<typeof Agent>
  /** The last request, and its connection to the upstream. */
  response?: ServerResponse
  socket?: Duplex
}

const HEAD_BYTES_MAX = 1_048_576

/**
 * The compatible forwarder: http-proxy behind an in-memory server. The engine connects to it with `Target.connect`,
 * so all client traffic still passes the engine, whose rules apply to both forwarders.
 */
export class HttpProxyForwarder {
  readonly #log: Logger
  readonly #upstream: string
  readonly #lookup: LookupFunction | undefined
  readonly #proxy: ReturnType<typeof httpProxy.createProxyServer>
  readonly #server: Server
  /** By the server's end. */
  readonly #passages = new Map<Duplex, Passage>()

  constructor(deps: { readonly log: Logger }, init: HttpProxyForwarderInit) {
    this.#log = deps.log
    this.#upstream = init.upstream
    this.#lookup = init.lookup
    // Load http-proxy only when a route uses it.
    const { createProxyServer } = require('http-proxy') as typeof httpProxy
    this.#proxy = createProxyServer({ target: init.upstream })
    this.#proxy.before('web', 'timeout', restoreFraming)
    // http-proxy does not end a response that the upstream aborts, so the client would wait forever.
    this.#proxy.on('proxyRes', (response: IncomingMessage, request: IncomingMessage) => {
      // The engine sees only the version of the server in memory: see `chunksIgnored`.
      const isChunked = request.headers['transfer-encoding'] !== undefined
      if (isChunked && response.httpVersion === '1.0' && response.statusCode! < 400) {
        const why = 'it speaks HTTP/1.0, and may have ignored the body; set `requestBuffers`'
        this.#abort(request.socket, new Error(why))
      }
      announceClose(response)
      this.#endWith(response.socket, request.socket)
      response.once('close', () => {
        if (!response.complete)
          this.#abort(request.socket, new Error('the upstream aborted the response'))
      })
    })
    this.#proxy.on('error', (error, request) => this.#failed(error as Error, request))
    this.#server = createServer(
      { maxHeaderSize: HEAD_BYTES_MAX, requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0 },
      (request, response) => {
        const passage = this.#passages.get(request.socket)
        if (passage === undefined) return
        passage.response = response
        this.#proxy.web(request, response, { agent: passage.agent })
      },
    )
    // No agent: after a refused upgrade, the upstream may not read another request on the connection.
    this.#server.on('upgrade', (request, socket, head) => {
      // http-proxy writes the head of the response as a string with a character for each byte.
      socket.setDefaultEncoding('latin1')
      this.#proxy.ws(request, socket, head, { agent: false })
    })
    this.#server.on('clientError', (error, socket) => this.#abort(socket, error))
  }

  /** Opens a connection to the upstream through http-proxy and returns the engine's end. */
  connect(): Duplex {
    const [clientSocket, far] = duplexPair()
    const agent = new Agent({ keepAlive: true, maxSockets: 1, lookup: this.#lookup })
    this.#passages.set(far, { near: clientSocket, agent })
    clientSocket.once('close', () => far.destroy())
    far.once('close', () => {
      this.#passages.delete(far)
      agent.destroy()
      clientSocket.end()
      if (clientSocket.readableEnded) clientSocket.destroy()
    })
    far.on('error', () => far.destroy())
    this.#server.emit('connection', asSocket(far))
    return clientSocket
  }

  close(): void {
    for (const { near } of this.#passages.values()) near.destroy()
    this.#server.close()
    this.#proxy.close()
  }

  /** Ends the connection of the engine when `socket` closes, so that the engine learns how the upstream treats them. */
  #endWith(socket: Duplex, far: Duplex): void {
    const passage = this.#passages.get(far)
    if (passage === undefined || passage.socket === socket) return
    passage.socket = socket
    socket.once('close', () => {
      const { response } = passage
      if (response!.writableFinished) far.end()
      else response!.once('finish', () => far.end())
    })
  }

  #failed(error: Error & { syscall?: string }, request: IncomingMessage): void {
    this.#log.debug({ err: error, upstream: this.#upstream }, 'http-proxy failed')
    const notSent = error.syscall === 'connect' || error.syscall === 'getaddrinfo'
    this.#abort(
      request.socket,
      notSent
        ? new AriesError(
            'ARIES_E_NODE_UNREACHABLE',
            `the upstream cannot be reached: ${(error as NodeJS.ErrnoException).code}`,
            { cause: error },
          )
        : error,
    )
  }

  #abort(socket: Duplex, error: Error): void {
    this.#passages.get(socket)?.near.destroy(error)
    socket.destroy()
  }
}

/**
 * A response of HTTP/1.0, or one without a length, ends its connection without saying so. http-proxy would offer to
 * keep that of the engine, which ends too, and the next request on it would be lost.
 */
function announceClose(response: IncomingMessage): void {
  const { req, headers } = response as IncomingMessage & { req: ClientRequest }
  if (req.shouldKeepAlive) return
  headers.connection = headers.connection === undefined ? 'close' : `${headers.connection}, close`
}

/**
 * http-proxy assumes that a DELETE or OPTIONS without a length has no body. It would send the body of a
 * chunked request unframed after `Content-Length: 0`, and the upstream would read it as the next request.
 */
function restoreFraming({ headers, rawHeaders }: IncomingMessage): void {
  const isCoding = (name: string, i: number): boolean =>
    i % 2 === 0 && name.toLowerCase() === 'transfer-encoding'
  if (!rawHeaders.some(isCoding)) return
  delete headers['content-length']
  headers['transfer-encoding'] = 'chunked'
}

/** Adds the socket methods that servers of `node:http` call and a connection in memory lacks. */
function asSocket(end: Duplex): Duplex {
  const none = (): Duplex => end
  const destroySoon = (): void => {
    end.end(() => end.destroy())
  }
  return Object.assign(end, { setTimeout: none, setNoDelay: none, setKeepAlive: none, destroySoon })
}
