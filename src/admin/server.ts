import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { AriesError, toAriesError } from '../base/errors.ts'
import { parseWorkerId } from '../base/identity.ts'
import { tlsKeysOf, withSpellings } from '../base/keys.ts'
import { closeNow, listenOn } from '../base/listen.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/schema.ts'
import { acceptTls, type TlsAcceptor } from '../net/member-tls.ts'
import { HEADER } from '../wire/headers.ts'
import type { ClusterKeys } from '../wire/keys/cluster-keys.ts'
import { parseJsonObject, readBody } from '../wire/read-body.ts'
import { sendStream } from '../wire/send-stream.ts'
import { AdminCertificate } from './certificate.ts'
import { Guard } from './guard.ts'
import { errorAnswer, type HandlerDeps, handlersOf, jsonAnswer, RawAnswer } from './handlers.ts'
import { MonitoringPort } from './monitoring.ts'
import { type Input, methodAndPath, type Operation } from './operation.ts'
import { type NodeOperation, OPERATION_ROWS, OPERATIONS } from './operations.ts'
import { PARTIAL_HEADER } from './partial.ts'
import { refuse } from './queries.ts'
import { createLimitedServer } from './request-limit.ts'

/** Large enough for the arguments of a job, the largest body. */
const BODY_BYTES_MAX = 131_072

/** The capture of a pattern is class/key, or the id of a member or job. */
const ROUTES = OPERATION_ROWS.map(([name, operation]) => {
  const [method, path] = methodAndPath(operation)
  const pattern = path.replace('{class}/{key}', '([^/]+/[^/]+)').replace('{id}', '([^/]+)')
  return { name, operation, method, pattern: new RegExp(`^${pattern}$`) }
})

export interface AdminDeps extends HandlerDeps {
  readonly terms: () => Pick<Config, 'admin' | 'encryption'>
  readonly log: Logger
  readonly clusterKeys?: Pick<ClusterKeys, 'attach'>
}

/** The admin API of a front or node: see `operations.ts` and docs/reference/http-api.md. */
export class AdminServer {
  readonly monitoring: MonitoringPort
  readonly #view: AdminDeps['view']
  readonly #log: Logger
  readonly #guard: Guard
  readonly #handlers: ReturnType<typeof handlersOf>
  readonly #server: Server
  readonly #tls: TlsAcceptor
  readonly #certificate: AdminCertificate

  constructor(deps: AdminDeps) {
    const { keys, terms, view, log } = deps
    this.#view = view
    this.#log = log
    this.#guard = new Guard({
      terms,
      keys: () => keys.keys,
      isMember: (host) => view.cluster().members.some((member) => member.host === host),
    })
    this.#handlers = handlersOf(deps, {
      terms: () => ({ keys: keys.keys }),
      canReadState: (request) => this.#guard.allows(OPERATIONS.state, request),
    })
    this.#server = createLimitedServer((request, response) => void this.#serve(request, response))
    this.#tls = acceptTls(this.#server, {
      get tlsKeys() {
        return tlsKeysOf(withSpellings(keys.keys))
      },
    })
    deps.clusterKeys?.attach(this.#server)
    this.monitoring = new MonitoringPort({
      log,
      terms: () => terms().admin.monitoring,
      serve: (request, response) => void this.#serve(request, response, true),
    })
    this.#certificate = new AdminCertificate({
      log,
      files: () => terms().admin.tls,
      use: (certificate) => this.#tls.setCertificate(certificate),
    })
  }

  /** Rejects with `ARIES_E_PORT_IN_USE`, or with `ARIES_E_CONFIG` because of the certificate. */
  async start(host: string, port: number): Promise<void> {
    await this.#certificate.start()
    await listenOn(this.#server, { host, port }, 'admin port')
    await this.monitoring.start(port)
  }

  async stop(): Promise<void> {
    this.#certificate.stop()
    this.#tls.close()
    await Promise.all([closeNow(this.#server), this.monitoring.stop()])
  }

  /** Like `stop`, but lets running requests finish for at most `graceMs`. */
  async finish(graceMs: number): Promise<void> {
    this.#certificate.stop()
    this.#tls.close()
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()))
    const timer = setTimeout(() => this.#server.closeAllConnections(), graceMs)
    await Promise.all([closed, this.monitoring.stop()])
    clearTimeout(timer)
  }

  async #serve(
    request: IncomingMessage,
    response: ServerResponse,
    isAdmitted = false,
  ): Promise<void> {
    const missing = new Set<string>()
    try {
      const { status, headers, body } = await this.#answer(
        request,
        response,
        missing,
        isAdmitted,
      ).finally(() => {
        if (missing.size > 0) response.setHeader(PARTIAL_HEADER, [...missing].sort().join(', '))
      })
      if (typeof body !== 'string') closeUnread(request, response)
      response.writeHead(status, { 'cache-control': 'no-store', ...headers })
      if (typeof body === 'string') response.end(body)
      else {
        await sendStream(body, response).catch((error: unknown) => {
          // The source node failed. The client sees the truncated response.
          this.#log.debug({ err: error }, 'a response streamed from a node was cut off')
        })
      }
    } catch (thrown) {
      const error = toAriesError(thrown)
      if (error.code === 'ARIES_E_INTERNAL')
        this.#log.error(
          { err: thrown },
          'a request to the admin API failed with an internal error; this is a bug in Aries, please report it',
        )
      if (response.headersSent) return
      closeUnread(request, response)
      const canLogIn = String(response.getHeader('www-authenticate')).includes('Basic')
      const { status, headers, body } = await errorAnswer(error, request, { canLogIn })
      response.writeHead(status, headers).end(body)
    }
  }

  async #answer(
    request: IncomingMessage,
    response: ServerResponse,
    missing: Set<string>,
    isAdmitted: boolean,
  ): Promise<RawAnswer> {
    const [path = '/'] = (request.url ?? '/').split('?')
    const method = request.method === 'HEAD' ? 'GET' : request.method
    const methods: string[] = []
    for (const { name, operation, method: own, pattern } of ROUTES) {
      const match = pattern.exec(path)
      if (!match) continue
      if (own !== method) {
        methods.push(own)
        continue
      }
      if (!isAdmitted) this.#guard.admit(operation, request, response)
      this.#checkAddressee(request)
      const params = (await this.#paramsOf(operation, match[1] ?? '', request)) as never
      const result = await (operation.place === 'member'
        ? this.#handlers[name as Exclude<typeof name, NodeOperation>](params, request, missing)
        : this.#view.ask(name as NodeOperation, params, missing))
      return result instanceof RawAnswer ? result : jsonAnswer(result)
    }
    if (methods.length === 0) {
      throw new AriesError('ARIES_E_NO_ENDPOINT', `the admin API has no endpoint ${path}`)
    }
    response.setHeader(
      'allow',
      methods.map((own) => (own === 'GET' ? 'GET, HEAD' : own)).join(', '),
    )
    throw new AriesError(
      'ARIES_E_METHOD_NOT_ALLOWED',
      `${path} allows only ${methods.join(' and ')} requests`,
    )
  }

  async #paramsOf(
    operation: Operation,
    captured: string,
    request: IncomingMessage,
  ): Promise<object> {
    const worker = operation.http.includes('{class}') && parseWorkerId(captured)
    const id = operation.http.includes('{id}') ? decode(captured) : ''
    const input: Input = {
      id,
      query: new URLSearchParams(request.url?.split('?')[1]),
      body: await bodyOf(operation, request),
      knownNode: (node) => this.#view.knownNode(node),
    }
    return { ...worker, ...(id && { id }), ...operation.params?.(input) }
  }

  /** With admin ports on loopback, the address of a remote member leads to the local one. */
  #checkAddressee({ headers }: IncomingMessage): void {
    const recipient = headers[HEADER.member]
    if (recipient === undefined || recipient === this.#view.selfId) return
    throw new AriesError(
      'ARIES_E_NODE_UNREACHABLE',
      `this is ${this.#view.self.id}: ${recipient} has its admin port on another machine; run the command on that machine`,
    )
  }
}

/** Otherwise the rest of an unread body would be parsed as the next request. */
function closeUnread(request: IncomingMessage, response: ServerResponse): void {
  if (!request.complete) response.setHeader('connection', 'close')
}

/** Leaves an upload unread. */
async function bodyOf(
  { http, upload }: Operation,
  request: IncomingMessage,
): Promise<Input['body']> {
  if (!http.startsWith('POST')) return {}
  // A page of another origin can send a form or plain text without a preflight, but not this type.
  const type = upload ?? 'application/json'
  if (request.headers['content-type']?.split(';')[0]?.toLowerCase() !== type) {
    refuse(`this request needs content-type: ${type}`)
  }
  if (upload) return {}
  const text = await readBody(request, BODY_BYTES_MAX)
  return text === '' ? {} : (parseJsonObject(text) as Input['body'])
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    refuse(`"${text.slice(0, 80)}" in the request path is not percent-encoded correctly`)
  }
}
