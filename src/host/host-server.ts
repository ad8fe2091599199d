/** The host's port: requests with an `aries-worker` header, and upgrades for sessions and moves. */

import type { Duplex } from 'node:stream'
import { AriesError, REQUEST_ID, requestIdOf, toAriesError } from '../base/errors.ts'
import { formatWorkerId, parseWorkerId } from '../base/identity.ts'
import type { Tokens } from '../base/keys.ts'
import type { ListenPlace } from '../base/listen.ts'
import type { Logger } from '../base/log.ts'
import type { Clock } from '../base/world.ts'
import {
  formatOwner,
  HEADER,
  LACKS_TASK,
  LINK_PROTOCOL,
  OWN_WAIT_PART,
  type OwnerAddress,
} from '../wire/headers.ts'
import type { ParsedRequest } from '../wire/http1/request-head.ts'
import { holderIn } from '../wire/idempotency-holder.ts'
import { isNotOwner } from '../wire/repeating.ts'
import { callerIn, parseChain } from '../worker/call-chain.ts'
import { leanParts } from '../worker/lean-response.ts'
import type { Worker } from '../worker/worker.ts'
import type { Applications } from './applications/applications.ts'
import { checkKey } from './calls/caller.ts'
import type { Forwarder, RequestForMovedWorker } from './forwarder.ts'
import type { ServerHandlers, ServerLimits, Upgrade } from './http/connection.ts'
import { Http1Server, MEMBER_LIMITS } from './http/http1-server.ts'
import { RequestBodies } from './http/request-bodies.ts'
import {
  type ServerExchange,
  sendError,
  sendLean,
  sendReply,
  sendResponse,
} from './http/server-exchange.ts'
import type { NewWorkers } from './new-workers.ts'
import type { HostTasks } from './tasks/host-tasks.ts'
import type { OpenWorker } from './worker/open-worker.ts'
import { type IncomingRequest, Reply, RequestMail } from './worker/request-mail.ts'
import type { TrafficPeer } from './worker/turns/meter.ts'
import type { WorkerTable } from './worker/worker-table.ts'

interface HostServerDeps {
  readonly table: WorkerTable
  readonly newWorkers: Pick<NewWorkers, 'claim'>
  readonly tasks: Pick<HostTasks, 'run'>
  readonly forwarder: Forwarder
  readonly applications: Pick<Applications, 'endingWorker'>
  readonly clock: Clock
  readonly log: Logger
}

interface RequestDeps extends HostServerDeps {
  readonly node: string
  /** 0 before the server listens. */
  port: number
  readonly answerBytesMax: number
}

/** A request that arrived over HTTP. Its turn commits, then the response is sent. */
class WorkerRequest extends RequestMail implements RequestForMovedWorker {
  readonly http: ServerExchange
  owner: OwnerAddress | undefined
  /** The client has disconnected. */
  abandoned = false
  readonly #deps: RequestDeps
  readonly #blockingMsBefore: number

  constructor(
    deps: RequestDeps,
    http: ServerExchange,
    worker: OpenWorker | undefined,
    request: IncomingRequest,
  ) {
    super(deps, worker, request)
    this.http = http
    this.#deps = deps
    this.#blockingMsBefore = this.#blockingMs
    http.onGone = () => {
      this.abandoned = !http.hasWrongLength
      this.onGone()
    }
  }

  get body(): Uint8Array | undefined {
    return this.incoming.body
  }

  get chain(): readonly string[] {
    return parseChain(this.http.head.fields.get(HEADER.chain))
  }

  get requestId(): string | undefined {
    return requestIdOf(this.http.head.fields.get(REQUEST_ID))
  }

  get epoch(): number {
    return this.owner?.epoch ?? Number(this.http.head.fields.get(HEADER.epoch) ?? 0)
  }

  /**
   * The front has guessed the owner. It keeps the body, and may send the request to another host when it gets no
   * answer. This host must not forward the request, or it could be applied twice.
   */
  get #isGuess(): boolean {
    return claimIn(this.http, this.#deps) !== undefined
  }

  /** Header line that tells a front that it has guessed the owner. */
  get #ownerLine(): string {
    const claim = claimIn(this.http, this.#deps)
    return claim === undefined ? '' : `${HEADER.owner}: ${claim};${this.worker!.epoch}\r\n`
  }

  get latencyTarget(): string | undefined {
    return this.http.head.fields.get(HEADER.wait)
  }

  get #blockingMs(): number {
    return this.worker?.blockingMs?.get(this.latencyTarget ?? '') ?? 0
  }

  /** A front can shorten only the wait behind the requests that it holds back, and not that for alarms or other workers. */
  override run(instance: Worker): unknown {
    const blockedMs = this.#blockingMs - this.#blockingMsBefore
    const waitMs = this.worker!.turnEndedMs - this.arrivedMs
    if (waitMs >= 1 && blockedMs >= OWN_WAIT_PART * waitMs) this.http.reportWait(waitMs)
    return super.run(instance)
  }

  succeed(result: unknown): void {
    // Until now, another host may have had to apply the request.
    this.giveBody()
    // Already answered, because the commit took too long.
    if (this.http.answered) return
    const { node, log } = this.#deps
    if (result instanceof Reply) {
      sendReply(this.http, node, result.saved, result.replayed, this.#ownerLine)
      return
    }
    const lean = leanParts(result)
    if (lean) {
      sendLean(this.http, lean, node, this.#ownerLine)
      return
    }
    const { streams } = this.worker!
    const { arrivedMs, turn: event } = this
    const sent = this.readResult(result, (response) =>
      sendResponse(this.http, response, { node, streams, arrivedMs, event }, this.#ownerLine),
    )
    sent.catch((error: unknown) => {
      this.onBrokenBody(error)
      const { requestId } = this
      log.warn(
        { err: error, url: this.http.head.target, requestId },
        'the response body of a worker failed after its turn was committed: the changes are kept, but the client gets no complete response',
      )
      const message = 'the turn is committed, but the body of its response failed'
      if (this.http.answered) this.http.destroy()
      else this.fail(new AriesError('ARIES_E_WORKER_FAILED', message, { isForClients: true }))
    })
  }

  /** `owner`: of the worker, if that is known. */
  fail(error: AriesError, owner?: OwnerAddress): void {
    const { node, log, forwarder } = this.#deps
    if (error.code === 'ARIES_E_STORE') {
      log.warn(
        { err: error, requestId: this.requestId },
        'a request was refused, because the store is not available',
      )
    }
    const refuse = (): void => {
      const headers = owner && { [HEADER.owner]: formatOwner(owner) }
      sendError(this.http, node, error, headers)
    }
    // Nothing was applied, but the sender may no longer have the body.
    const isLeft = isNotOwner(error.code) && (this.body?.length ?? 0) > 0 && !this.#isGuess
    if (isLeft && !this.http.over && !this.worker?.stopsFirst)
      void forwarder.forwardToOwner(this, refuse)
    else refuse()
  }

  /**
   * A front or a caller sends the epoch that it knows, and can contact the new owner itself.
   * Forwarding would take time from the other workers of both hosts. A request with a body is
   * forwarded, because the sender may no longer have the body.
   */
  moved(owner: OwnerAddress): void {
    const isKept = this.body === undefined || this.#isGuess
    // The new copy waits for the end of this process, which would wait for a forwarded request.
    const isAwaited = this.worker?.stopsFirst === true
    if (isAwaited && !isKept && this.worker.runDetached(this)) return
    if (isAwaited || (isKept && this.http.head.fields.get(HEADER.epoch) !== undefined)) {
      const error = new AriesError(
        'ARIES_E_NOT_OWNER',
        `the worker moved to node ${owner.node}; send the request again`,
      )
      this.fail(error, owner)
    } else void this.#deps.forwarder.forward(this, owner)
  }
}

/** Workers receive whole bodies, so uploads may take longer than usual. */
const LIMITS: ServerLimits = { ...MEMBER_LIMITS, bodyTimeoutMs: 300_000 }

/** Handlers for upgraded connections, by the value of `Upgrade`. */
type UpgradeHandlers = Readonly<Record<string, (socket: Duplex, head: ParsedRequest) => void>>

export class HostServer implements ServerHandlers {
  readonly http1: Http1Server
  readonly #deps: RequestDeps
  readonly #tokens: Tokens
  readonly #bodies: RequestBodies
  readonly #upgrades: UpgradeHandlers
  inFlight = 0
  /** Bytes of requests and responses since the start. */
  bytes = 0

  constructor(
    deps: HostServerDeps,
    init: { node: string; tokens: Tokens; bodyBytesMax: number; upgrades: UpgradeHandlers },
  ) {
    this.#deps = { ...deps, node: init.node, port: 0, answerBytesMax: init.bodyBytesMax }
    this.#tokens = init.tokens
    this.#bodies = new RequestBodies(deps, { bytesMax: init.bodyBytesMax })
    this.#upgrades = {
      ...init.upgrades,
      [LINK_PROTOCOL]: (socket, { fields }) =>
        this.http1.acceptLink(socket, fields.get(HEADER.auth)),
    }
    this.http1 = new Http1Server(this, LIMITS, init.tokens)
  }

  /** Resolves with the port. */
  async listen(at: ListenPlace): Promise<number> {
    this.#deps.port = await this.http1.listen(at, 'the workers of this node')
    return this.#deps.port
  }

  // Called by the connections.

  request(http: ServerExchange): void {
    this.inFlight++
    try {
      const { head } = http
      if (!http.isLinked) this.#authorize(head)
      const workerHeader = head.fields.get(HEADER.worker)
      if (workerHeader === undefined && head.fields.get(HEADER.task) !== undefined) {
        this.#runTask(http)
        return
      }
      const worker =
        workerHeader === undefined ? undefined : this.#deps.table.awake.get(workerHeader)
      const name = worker?.name ?? checkedName(workerHeader)
      const key = head.fields.list('idempotency-key')
      if (key !== undefined) checkKey(key)
      if (worker && !head.hasBody) this.#deliver(http, name, worker, key)
      else this.#deliverLater(http, name, key).catch((error: unknown) => this.refuse(http, error))
    } catch (error) {
      this.refuse(http, error)
    }
  }

  over(http: ServerExchange, bytes: number): void {
    this.inFlight--
    this.bytes += bytes
    const { fields, hasBody } = http.head
    if (hasBody) this.#bodies.release(http)
    const meter = this.#deps.table.awake.get(fields.get(HEADER.worker) ?? '')?.meter
    if (!meter) return
    meter.ioBytes += bytes
    meter.exchanged(senderOf(http), bytes)
  }

  upgrade(head: ParsedRequest): Upgrade | number {
    const protocol = (head.upgrade ?? '').toLowerCase()
    const take = Object.hasOwn(this.#upgrades, protocol) ? this.#upgrades[protocol] : undefined
    try {
      this.#authorize(head)
    } catch {
      return 401
    }
    if (this.http1.closing) return 503
    if (!take) return 400
    return { protocol, lines: `${HEADER.data}: 1\r\n`, take: (socket) => take(socket, head) }
  }

  refuse(http: ServerExchange, thrown: unknown): void {
    const error = toAriesError(thrown)
    if (error.code === 'ARIES_E_INTERNAL') {
      const requestId = requestIdOf(http.head.fields.get(REQUEST_ID))
      this.#deps.log.error(
        { err: thrown, requestId },
        'a request failed with an internal error; this is a bug in Aries, please report it',
      )
    }
    // The front may remember a pool that had this port.
    const headers = error.code === 'ARIES_E_NO_ROUTE' ? { [HEADER.load]: LACKS_TASK } : {}
    sendError(http, this.#deps.node, error, headers)
  }

  /**
   * Runs the task if the called worker is here. Otherwise the front gets the address of the worker's present host and
   * retries there. A request with a body runs here in any case, because the front no longer has the body.
   */
  #runTask(http: ServerExchange): void {
    const { fields, hasBody } = http.head
    const called = fields.get(HEADER.called) ?? ''
    if (hasBody || this.#deps.table.has(called)) this.#deps.tasks.run(http)
    else {
      const owner = this.#deps.table.newOwnerOf(called)
      const error = new AriesError(
        'ARIES_E_NOT_OWNER',
        `the worker ${called} is not on node ${this.#deps.node}`,
      )
      sendError(http, this.#deps.node, error, owner && { [HEADER.owner]: formatOwner(owner) })
    }
  }

  /** Reads the body, and wakes the worker or claims a new one first. */
  async #deliverLater(http: ServerExchange, name: string, key: string | undefined): Promise<void> {
    const body = http.head.hasBody ? await this.#bodies.read(http) : undefined
    const loading = this.#deps.table.loadIfAsleep(name)
    if (loading) await loading
    const claiming = claimIn(http, this.#deps) && this.#deps.newWorkers.claim(parseWorkerId(name))
    if (claiming) await claiming
    if (!http.over) this.#deliver(http, name, this.#deps.table.get(name), key, body)
  }

  #deliver(
    http: ServerExchange,
    name: string,
    worker: OpenWorker | undefined,
    key: string | undefined,
    body?: Buffer,
  ): void {
    const { method, target, host, fields } = http.head
    const request = new WorkerRequest(
      this.#deps,
      http,
      worker ?? this.#deps.applications.endingWorker(name),
      {
        method,
        proto: fields.get('x-forwarded-proto'),
        host,
        target,
        headers: fields,
        body,
        calls: fields.get(HEADER.call),
        key,
        holder:
          key === undefined
            ? undefined
            : holderIn(fields, key, fields.get(HEADER.node) !== undefined),
      },
    )
    if (worker) {
      if (fields.get(HEADER.ifNew) !== undefined && worker.hadTurns) {
        const why = `${name} has just failed over, and its previous host may have applied the request`
        request.fail(new AriesError('ARIES_E_OUTCOME_UNKNOWN', why))
        return
      }
      if (worker.offer(request)) return
      request.fail(
        new AriesError(
          'ARIES_E_OVERLOADED',
          `the queue of ${name} is full: too many events are waiting for this worker`,
        ),
      )
      return
    }
    const owner = this.#deps.table.newOwnerOf(name)
    if (owner && owner.epoch > request.epoch) request.moved(owner)
    else {
      const message = `the worker ${name} is not on node ${this.#deps.node}`
      request.fail(new AriesError('ARIES_E_NOT_OWNER', message), owner)
    }
  }

  #authorize(head: ParsedRequest): void {
    if (this.#tokens.accept(head.fields.get(HEADER.auth))) return
    throw new AriesError(
      'ARIES_E_UNAUTHORIZED',
      `the header ${HEADER.auth}, which carries the cluster key, is missing or wrong`,
    )
  }
}

/** The address in `aries-claim`. Undefined when another host has forwarded the request. */
function claimIn({ head }: ServerExchange, { node, port }: RequestDeps): string | undefined {
  const claim = head.fields.get(HEADER.claim)
  return claim?.startsWith(`${node};`) && claim.endsWith(`:${port}`) ? claim : undefined
}

/** Normalized, because a worker must not be known under two spellings. */
function checkedName(name: string | undefined): string {
  if (name === undefined) {
    throw new AriesError(
      'ARIES_E_BAD_REQUEST',
      `the header ${HEADER.worker} is missing; send requests for workers through a front, which sets that header`,
    )
  }
  return formatWorkerId(parseWorkerId(name))
}

/** The sender of a request. A front is not a node, so only its address is known. */
function senderOf({ head, remoteAddress }: ServerExchange): TrafficPeer {
  const node = head.fields.get(HEADER.node)
  if (node === undefined) return { address: remoteAddress }
  const caller = callerIn(parseChain(head.fields.get(HEADER.chain)))
  return caller === undefined ? { node } : { with: caller, node }
}
