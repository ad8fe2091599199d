/**
 * WebSocket clients of workers. The handshake completes only after the worker has accepted the session,
 * so that a refusal is an HTTP status.
 */

import { randomBytes } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import { WebSocket, WebSocketServer } from 'ws'
import { AriesError, forClient, REQUEST_ID, requestIdOf } from '../../base/errors.ts'
import type { WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import { STATUS_CODES } from '../../base/node-http.ts'
import { errorAnswer, type Reply } from '../../route/reply.ts'
import type { RequestHead } from '../../route/request.ts'
import { HEADER } from '../../wire/headers.ts'
import type {
  Acceptance,
  ClientEnd,
  ClientHandlers,
  Opening,
  Refusal,
} from '../../wire/sessions/client-session.ts'
import type { ClientSessions } from '../../wire/sessions/client-sessions.ts'
import {
  parseResumable,
  RESUMABLE,
  type Resume,
  refusalCode,
} from '../../wire/sessions/resumable.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { UpgradedSocket } from '../plan/plan.ts'
import type { ReplyEdit } from '../plan/route-steps.ts'
import { REASON_BYTES_MAX, ResumableEnd, WebSocketEnd } from './websocket-end.ts'

// The WebSocket handshake on a socket that the engine has handed over.

/** The request fields that ws reads, the protocol that the worker chose, and the node of the worker. */
type UpgradeRequest = IncomingMessage & Accepted

interface Accepted {
  /** Undefined: the first that the client offers. Empty: none. */
  readonly protocol: string | undefined
  readonly node: string
  readonly answerHeaders: Reply['headers']
}

/** The route's edits of the handshake response. */
export interface SessionAnswers {
  readonly editReply?: ReplyEdit | undefined
  /** Headers to add to any response, as on the wire. */
  readonly answerHeaders?: Reply['headers'] | undefined
}

/**
 * Most frames of one message. The chunk that a frame was read with stays in memory until the message is
 * complete, up to 64 KB for a frame of a single byte.
 */
const FRAGMENTS_MAX = 1_024

/** Returns why the request is not a valid WebSocket handshake (RFC 6455, 4.2.1); undefined if it is. */
function handshakeFault(head: RequestHead): AriesError | undefined {
  const key = head.header('sec-websocket-key') ?? ''
  const version = head.header('sec-websocket-version') ?? ''
  if (head.method !== 'GET' || !/^[+/0-9A-Za-z]{22}==$/.test(key)) {
    return new AriesError(
      'ARIES_E_BAD_REQUEST',
      'the request is not a WebSocket handshake: it needs the method GET and a valid Sec-WebSocket-Key header',
    )
  }
  if (/^(13|8)$/.test(version)) return undefined
  return new AriesError('ARIES_E_WEBSOCKET_VERSION', 'the WebSocket version must be 13 or 8')
}

function upgradeRequest(head: RequestHead): Partial<UpgradeRequest> {
  const headers: Record<string, string> = {}
  for (const [name, value] of head.headers) {
    const lower = name.toLowerCase()
    headers[lower] = headers[lower] === undefined ? value : `${headers[lower]}, ${value}`
  }
  return { method: head.method, url: head.target, headers }
}

/** Interval of pings. A client that sends nothing between two pings is disconnected. */
const PING_INTERVAL_MS = 30_000

interface Client {
  /** Paused. */
  readonly socket: UpgradedSocket
  /** Bytes that the client sent after the request head. */
  readonly early: Buffer
}

/** The handshake is complete. Returns the client's end of the session. */
type Upgraded = (handlers: ClientHandlers) => WebSocketEnd

/** Completes the handshake. Returns undefined when the client has left in the meantime. */
type Upgrade = (head: RequestHead, by: Accepted, client: Client) => Upgraded | undefined

interface WebSocketClientsDeps {
  readonly log: Logger
  readonly sessions: ClientSessions
  readonly stats: Pick<ShardStats, 'bytesIn' | 'bytesOut'>
}

export class WebSocketClients {
  readonly #deps: WebSocketClientsDeps
  readonly #server: WebSocketServer
  readonly #ends = new Set<WebSocketEnd>()
  readonly #pings: NodeJS.Timeout

  constructor(deps: WebSocketClientsDeps, limits: { messageBytesMax: number }) {
    this.#deps = deps
    this.#server = new WebSocketServer({
      noServer: true,
      clientTracking: false,
      perMessageDeflate: false,
      maxPayload: limits.messageBytesMax,
      maxFragments: FRAGMENTS_MAX,
      // Browsers close the connection when the server accepts none of the offered protocols.
      handleProtocols: (offered, request) => {
        const { protocol = offered.values().next().value } = request as UpgradeRequest
        return protocol || false
      },
    })
    this.#server.on('headers', (lines, request) => {
      const { node, answerHeaders } = request as UpgradeRequest
      lines.push(`${HEADER.node}: ${node}`)
      // ws writes text as UTF-8.
      for (const line of answerHeaders)
        lines.push(Buffer.from(line.join(': '), 'latin1').toString())
    })
    this.#pings = setInterval(() => {
      for (const end of this.#ends) end.checkAlive(PING_INTERVAL_MS)
    }, PING_INTERVAL_MS)
    this.#pings.unref()
  }

  setLimits(limits: { messageBytesMax: number }): void {
    this.#server.options.maxPayload = limits.messageBytesMax
  }

  /** Returns why the request cannot become a WebSocket; undefined if it can. */
  fault(head: RequestHead): AriesError | undefined {
    return handshakeFault(head) ?? this.#deps.sessions.fault()
  }

  /** `sent`: the request that the worker gets, if a task has changed it. */
  open(
    head: RequestHead,
    id: WorkerId,
    client: Client,
    answers: SessionAnswers = {},
    sent: SentRequest = { target: head.target, headers: head.passedHeaders },
  ): void {
    const { sessions } = this.#deps
    const { socket } = client
    const count = this.#counter(socket)
    const handshake = { head, sent, client, ...answers }
    const session = sessions.open(id, new WebSocketOpening(handshake, this.#upgrade))
    // The functions below last as long as the WebSocket. If one used `head`, the request would stay in memory.
    socket.on('error', () => socket.destroy())
    socket.once('close', () => {
      count()
      if (session.opening !== undefined) sessions.clientClosed(session, session.earlyCloseCode, '')
    })
  }

  /** The end for a WebSocket that has moved here. ws has no public API for one without a handshake. */
  adopt(socket: UpgradedSocket, handlers: ClientHandlers): WebSocketEnd {
    const { options } = this.#server
    const ws = new WebSocket(null as never, undefined, options as never)
    const { setSocket } = ws as unknown as { setSocket(...args: unknown[]): void }
    setSocket.call(ws, socket, Buffer.alloc(0), options)
    socket.once('close', this.#counter(socket)).resume()
    return this.#end(ws, handlers, socket)
  }

  /** Returns a function that counts the bytes from now on. */
  #counter(socket: UpgradedSocket): () => void {
    const { stats } = this.#deps
    const { bytesRead, bytesWritten } = socket
    return () => {
      stats.bytesIn += socket.bytesRead - bytesRead
      stats.bytesOut += socket.bytesWritten - bytesWritten
    }
  }

  /** Refuses a client of `aries/client` with a close code. Undefined: the client gets an HTTP response. */
  reject(
    head: RequestHead,
    refusal: Reply,
  ): ((socket: UpgradedSocket, early: Buffer) => void) | undefined {
    const isReported =
      head.upgrade?.toLowerCase() === 'websocket' &&
      parseResumable(offeredBy(head)) !== undefined &&
      handshakeFault(head) === undefined
    const code = isReported ? refusalCode(refusal.status) : undefined
    if (code === undefined) return undefined
    const answerHeaders = refusal.headers.filter(([name]) => name.toLowerCase() === 'set-cookie')
    return (socket, early) => {
      socket.on('error', () => socket.destroy())
      const by = { protocol: RESUMABLE, node: this.#deps.sessions.front, answerHeaders }
      this.#upgrade(head, by, { socket, early })?.(NOBODY).close(code, reasonOf(refusal))
    }
  }

  stop(): void {
    clearInterval(this.#pings)
  }

  readonly #upgrade: Upgrade = (head, by, { socket, early }) => {
    const request = { ...upgradeRequest(head), ...by } as UpgradeRequest
    let upgraded: Upgraded | undefined
    this.#server.handleUpgrade(request, socket, early, (ws) => {
      upgraded = (handlers) => this.#end(ws, handlers, socket)
    })
    socket.resume()
    return upgraded
  }

  #end(ws: WebSocket, handlers: ClientHandlers, socket: UpgradedSocket): WebSocketEnd {
    const own = {
      data: handlers.data,
      closed: (code: number, reason: string) => {
        this.#ends.delete(end)
        handlers.closed(code, reason)
      },
    }
    const end = new WebSocketEnd(ws, own, socket)
    // Reports invalid frames. ws closes the connection itself, with the right code.
    ws.on('error', (error) => this.#deps.log.debug({ error: error.message }, 'client fault'))
    this.#ends.add(end)
    return end
  }
}

type SentRequest = Pick<RequestHead, 'target' | 'headers'>

interface Handshake extends SessionAnswers {
  readonly head: RequestHead
  readonly sent: SentRequest
  readonly client: Client
}

/** Handlers for a client that was refused. */
const NOBODY: ClientHandlers = { data: () => undefined, closed: () => undefined }

/** The reason for the close frame: the text of the response if it is short enough, or else the name of its status. */
function reasonOf({ status, body, error }: Reply): string {
  const text = error?.message ?? Buffer.from(body).toString()
  const isShort = text !== '' && Buffer.byteLength(text) <= REASON_BYTES_MAX
  return error || isShort ? text : (STATUS_CODES[status] ?? '')
}

function offeredBy(head: RequestHead): string[] {
  const offered = head.header('sec-websocket-protocol')?.split(',') ?? []
  return offered.map((protocol) => protocol.trim())
}

class WebSocketOpening implements Opening {
  readonly request: Opening['request']
  readonly resume: Resume | undefined
  /** Proves that a client may resume the session. Undefined: the session cannot be resumed. */
  readonly #secret: string | undefined
  readonly #handshake: Handshake
  readonly #complete: Upgrade

  constructor(handshake: Handshake, complete: Upgrade) {
    const { head, sent } = handshake
    const resumable = parseResumable(offeredBy(head))
    this.resume = resumable?.resume
    this.#secret = resumable && (this.resume?.secret ?? randomBytes(16).toString('base64url'))
    const secret = this.#secret && { secret: this.#secret }
    this.request = { url: sent.target, headers: openHeaders(sent, head), ...secret }
    this.#handshake = handshake
    this.#complete = complete
  }

  accept(handlers: ClientHandlers, by: Acceptance): ClientEnd | undefined {
    const secret = this.#secret
    const chosen = by.headers ? by.protocol : by.protocol || undefined
    const protocol = secret === undefined ? chosen : RESUMABLE
    const upgraded = this.#upgrade({ protocol, node: by.node }, by.headers)
    if (upgraded === undefined || secret === undefined) return upgraded?.(handlers)
    const seen = by.resumes ? this.resume!.seen : 0
    return new ResumableEnd(upgraded, handlers, seen).greet(by, secret)
  }

  refuse(status: number, error: AriesError, { node, answer }: Refusal): void {
    const { head, client, answerHeaders = [] } = this.#handshake
    if (client.socket.destroyed) return
    const answered = status >= 400 && status <= 599 ? status : 502
    const clientError = forClient(error, requestIdOf(head.header(REQUEST_ID)))
    const reply: Reply = answer ?? errorAnswer(clientError, answered, head.requestId)
    const code = this.#secret === undefined ? undefined : refusalCode(reply.status)
    if (code !== undefined) {
      this.#upgrade({ protocol: RESUMABLE, node })?.(NOBODY).close(code, reasonOf(reply))
      return
    }
    client.socket.resume()
    const headers = [...reply.headers, ...answerHeaders]
    writeAnswer(client.socket, head, this.#edited({ ...reply, headers }), node)
  }

  #upgrade(
    by: Omit<Accepted, 'answerHeaders'>,
    added: Reply['headers'] = [],
  ): Upgraded | undefined {
    const { head, client, answerHeaders = [] } = this.#handshake
    const reply = this.#edited({ status: 101, headers: [...added, ...answerHeaders], body: '' })
    return this.#complete(head, { ...by, answerHeaders: reply.headers }, client)
  }

  #edited(reply: Reply): Reply {
    const { editReply, head } = this.#handshake
    return editReply?.(reply, head) ?? reply
  }
}

const NOT_FOR_WORKERS =
  /^(connection|upgrade|keep-alive|proxy-.*|aries-.*|x-forwarded-(for|proto)|sec-websocket-(key|version|extensions))$/

/** The headers that the worker receives, with the address and scheme of the client. */
function openHeaders(sent: SentRequest, head: RequestHead): [string, string][] {
  const headers = sent.headers.filter(([name]) => !NOT_FOR_WORKERS.test(name.toLowerCase()))
  return [
    ...headers.map(([name, value]): [string, string] => [name, value]),
    ['x-forwarded-for', head.remoteAddress],
    ['x-forwarded-proto', head.scheme],
  ]
}

/**
 * Writes a response to the request `head`, whose socket the engine has handed over, then closes the
 * connection. `node`: the node that refused the request.
 */
function writeAnswer(
  socket: UpgradedSocket,
  { requestId }: RequestHead,
  { status, headers, body: text }: Reply,
  node: string,
): void {
  const isBare = status === 204 || status === 304
  const body = Buffer.from(text)
  const lines = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}`,
    ...headers.map(([name, value]) => `${name}: ${value}`),
    `${HEADER.node}: ${node}`,
    ...(requestId === undefined ? [] : [`x-request-id: ${requestId}`]),
    ...(isBare ? [] : [`content-length: ${body.length}`]),
    'connection: close',
  ]
  socket.write(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), body]))
  socket.destroySoon()
}
