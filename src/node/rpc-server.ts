import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { type Duplex, Readable } from 'node:stream'
import type { NodeCalls } from '../admin/operations.ts'
import { createLimitedServer } from '../admin/request-limit.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { parseWorkerId } from '../base/identity.ts'
import type { Tokens } from '../base/keys.ts'
import { closeNow, listenOn } from '../base/listen.ts'
import type { Logger } from '../base/log.ts'
import { isOfOtherUser, otherUserRefused } from '../net/local-user.ts'
import { acceptTls, canBeRead, plainRefused, type TlsAcceptor } from '../net/member-tls.ts'
import { resetWhenStuck } from '../net/stuck-path.ts'
import { HEADER, LINK_PROTOCOL, type OwnerAddress } from '../wire/headers.ts'
import type { ClusterKeys } from '../wire/keys/cluster-keys.ts'
import { MuxLink, MuxStream } from '../wire/link.ts'
import {
  answerLine,
  OWNERS_PATH,
  OWNERS_TYPE,
  type OwnerQuestion,
  questionsIn,
  SIGN_INTERVAL_MS,
} from '../wire/owner-questions.ts'
import { parseJsonObject, readBody } from '../wire/read-body.ts'
import { CHECKPOINT_TYPE } from '../wire/rpc.ts'
import { sendStream } from '../wire/send-stream.ts'
import { serveJobStream } from './jobs/job-streams.ts'
import type { Jobs } from './jobs/jobs.ts'
import type { RpcFiles } from './ownership/recovery.ts'

const BODY_BYTES_MAX = 1024 * 1024
const FILE = /^\/(checkpoint|recover)\/([^/?]+\/[^/?]+)(\?replace=true)?$/

export type RpcHandlers = {
  readonly [N in keyof NodeCalls]: (
    params: NodeCalls[N]['params'],
  ) => Promise<NodeCalls[N]['result']>
}

export type OwnerAnswers = (question: OwnerQuestion) => Promise<OwnerAddress>

interface RpcServerDeps {
  readonly handlers: RpcHandlers
  readonly owners: OwnerAnswers
  readonly files: RpcFiles
  readonly jobs: Jobs
  readonly clusterKeys?: Pick<ClusterKeys, 'attach'> | undefined
  readonly log: Logger
}

/** The data port: `POST /rpc/<name>`, owner questions from fronts, and files, for callers with the cluster's token. */
export class RpcServer {
  readonly #deps: RpcServerDeps
  readonly #tokens: Tokens
  readonly #server: Server
  readonly #tls: TlsAcceptor
  readonly #links = new Set<MuxLink>()

  constructor(deps: RpcServerDeps, { tokens }: { tokens: Tokens }) {
    this.#deps = deps
    this.#tokens = tokens
    this.#server = createLimitedServer((request, response) => void this.#serve(request, response))
    this.#server.keepAliveTimeout = 60_000
    const [serve] = this.#server.listeners('connection') as ((stream: Duplex) => void)[]
    this.#tls = acceptTls(this.#server, tokens)
    this.#server.on('connection', resetWhenStuck)
    deps.clusterKeys?.attach(this.#server)
    this.#server.on('upgrade', (request, socket, head) => {
      this.#link(request, socket as Socket, head, (stream) => serve!.call(this.#server, stream))
    })
  }

  /** Rejects with `ARIES_E_PORT_IN_USE`. */
  start(host: string, port: number): Promise<void> {
    return listenOn(this.#server, { host, port }, 'data port')
  }

  stop(): Promise<void> {
    for (const link of this.#links) link.destroy()
    this.#tls.close()
    return closeNow(this.#server)
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    // A running member of 0.9.0 speaks plainly until it has heard a node. Such connections are not kept.
    if (isPlain(request) && this.#tokens.tlsKey !== undefined) response.shouldKeepAlive = false
    try {
      const refusal = this.#refusalOf(request)
      if (refusal) throw refusal
      const file = FILE.exec(request.url ?? '')
      if (file) await this.#file(file, request, response)
      else if (request.url === OWNERS_PATH) await this.#answerOwners(request, response)
      else if (!(await serveJobStream(this.#deps.jobs, request, response))) {
        send(response, 200, await this.#answer(request))
      }
    } catch (thrown) {
      // The caller has gone in the middle of its request.
      if (request.errored === thrown) return
      const error = this.#failure(thrown)
      send(response, error.status, error.toBody())
    }
  }

  /** Many calls over one connection: see `MuxLink`. */
  #link(
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
    serve: (stream: MuxStream) => void,
  ): void {
    socket.on('error', () => socket.destroy())
    const isLink = request.headers.upgrade === LINK_PROTOCOL
    if (!isLink || this.#refusalOf(request)) {
      socket.end(`HTTP/1.1 ${isLink ? 401 : 400} Refused\r\nConnection: close\r\n\r\n`)
      return
    }
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n\r\n`,
    )
    const onClose = (): void => void this.#links.delete(link)
    const link = new MuxLink(socket, { onStream: serve, onClose }, head)
    this.#links.add(link)
  }

  #failure(thrown: unknown): AriesError {
    const error = toAriesError(thrown)
    if (error.code === 'ARIES_E_INTERNAL')
      this.#deps.log.error(
        { err: thrown },
        'a call from another member failed with an internal error; this is a bug in Aries, please report it',
      )
    return error
  }

  #refusalOf(request: IncomingMessage): AriesError | undefined {
    const tokens = this.#tokens
    // A member of 0.9.0 joins before it has heard a node, and so without TLS.
    if (tokens.requiresTls && isPlain(request) && request.url !== '/rpc/join') return plainRefused()
    if (tokens.requiresOwnUser && isOfOtherUser(request.socket)) return otherUserRefused()
    if (tokens.accept(request.headers[HEADER.auth]?.toString())) return undefined
    return new AriesError('ARIES_E_UNAUTHORIZED', 'the caller did not send the cluster key')
  }

  async #file(
    [, name, worker, replace]: RegExpExecArray,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const id = parseWorkerId(worker!)
    if (name === 'checkpoint') {
      const pieces = this.#deps.files.checkpoint(id)
      // An error before the first piece has a response of its own.
      const first = await pieces.next()
      response.writeHead(200, { 'content-type': CHECKPOINT_TYPE })
      if (!first.done) response.write(first.value)
      // A reader detects a truncated file by its missing digest.
      await sendStream(Readable.from({ [Symbol.asyncIterator]: () => pieces }), response)
      return
    }
    send(response, 200, await this.#deps.files.recover(id, request, replace !== undefined))
  }

  /** Answers that are ready in the same turn of the event loop are sent together. */
  async #answerOwners(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const questions = questionsIn(parseJsonObject(await readBody(request, BODY_BYTES_MAX)))
    let left = questions.length
    let lines = ''
    const flush = (): void => {
      if (!response.destroyed) response.write(lines)
      lines = ''
      if (left === 0) response.end()
    }
    response.writeHead(200, { 'content-type': OWNERS_TYPE })
    // Lets the caller know that this node is alive.
    const signs = setInterval(() => {
      if (!response.writableEnded) response.write('\n')
    }, SIGN_INTERVAL_MS)
    response.once('close', () => clearInterval(signs))
    for (const [n, question] of questions.entries()) {
      void this.#deps
        .owners(question)
        .catch((thrown: unknown) => this.#failure(thrown).toBody())
        .then((answer) => {
          left--
          if (lines === '') setImmediate(flush)
          lines += answerLine(n, answer)
        })
    }
  }

  async #answer(request: IncomingMessage): Promise<unknown> {
    const name = /^\/rpc\/(\w+)$/.exec(request.url ?? '')?.[1]
    if (request.method !== 'POST' || !name || !Object.hasOwn(this.#deps.handlers, name)) {
      throw new AriesError(
        'ARIES_E_NO_ENDPOINT',
        `there is no call ${request.method} ${request.url} at the data port of this node`,
      )
    }
    const params = parseJsonObject(await readBody(request, BODY_BYTES_MAX))
    const handler = this.#deps.handlers[name as keyof NodeCalls] as (
      params: unknown,
    ) => Promise<unknown>
    return handler(params)
  }
}

function send(response: ServerResponse, status: number, body: unknown): void {
  if (response.headersSent || response.destroyed) return
  const text = JSON.stringify(body)
  response.writeHead(status, {
    'content-type': 'application/json',
    'content-length': Buffer.byteLength(text),
  })
  response.end(text)
}

/** Whether the request came over a connection that others can read. That of a link was checked when it was opened. */
function isPlain({ socket }: IncomingMessage): boolean {
  return !((socket as Duplex) instanceof MuxStream) && canBeRead(socket)
}
