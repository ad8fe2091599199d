/** Calls that the workers of this host make. */

import { setImmediate } from 'node:timers'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import { isAskedAgain, isEventStream } from '../../wire/first-client.ts'
import type { OwnerAddress } from '../../wire/headers.ts'
import { isInnerHeader } from '../../wire/http1/fields.ts'
import { holderIn } from '../../wire/idempotency-holder.ts'
import type { Links } from '../../wire/links.ts'
import type { PlainAnswer } from '../../wire/sessions/session-frames.ts'
import { callerIn } from '../../worker/call-chain.ts'
import { CallError, callErrorFrom, packedCause, toCallError } from '../../worker/call-error.ts'
import type { OpenedConnection } from '../../worker/connection.ts'
import type { ForwardTarget } from '../../worker/forward-target.ts'
import { leanParts } from '../../worker/lean-response.ts'
import { withField } from '../../worker/request.ts'
import { RESULT_STREAM, ResultBytes } from '../../worker/result-stream.ts'
import type { Worker } from '../../worker/worker.ts'
import {
  type CallAnswer,
  forRequest,
  type KeyPage,
  type ListKeys,
  type OutgoingCall,
} from '../../worker/workers.ts'
import { noteFailedCall } from '../authors/refusals.ts'
import { readUpTo } from '../http/read-up-to.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { type IncomingRequest, Reply, RequestMail } from '../worker/request-mail.ts'
import { nameInChain } from '../worker/turns/interleaving.ts'
import { currentTurn, type Turn } from '../worker/turns/turn.ts'
import type { WorkerTable } from '../worker/worker-table.ts'
import {
  Caller,
  type CallerInit,
  type LocalAttempt,
  type LocalFrom,
  type Outcome,
  type ResolveOwner,
  refusalOf,
  tooLarge,
  whenOver,
} from './caller.ts'

/** As in a response from another host. */
const REPLAYED = ['idempotent-replayed', 'true'] as const

interface LocalCallDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly answerBytesMax: number
  /** See `HostCallsInit`. */
  readonly showsCauses: boolean
}

/** A call between two workers of the same host. It behaves like a remote one. */
class LocalCall extends RequestMail implements LocalAttempt {
  readonly chain: readonly string[]
  readonly requestId = undefined
  readonly outcome: Promise<Outcome>
  readonly #localDeps: LocalCallDeps
  readonly #signal: AbortSignal
  readonly #passesOn: boolean
  readonly #settle: (outcome: Outcome) => void
  #began = false

  constructor(deps: LocalCallDeps, worker: OpenWorker, request: IncomingRequest, from: LocalFrom) {
    super(deps, worker, request)
    this.#localDeps = deps
    this.chain = from.chain
    this.#signal = from.signal
    this.#passesOn = from.passesOn
    const { promise, resolve } = Promise.withResolvers<Outcome>()
    this.outcome = promise
    this.#settle = resolve
  }

  readonly began = (): boolean => this.#began

  get abandoned(): boolean {
    return this.#signal.aborted
  }

  override run(instance: Worker): unknown {
    this.#began = true
    return super.run(instance)
  }

  succeed(result: unknown): void {
    if (result instanceof Reply) {
      const { saved, replayed } = result
      const headers = replayed ? [...saved.headers, REPLAYED] : saved.headers
      this.#settle({ kind: 'answered', answer: { ...saved, headers } })
      return
    }
    const lean = this.#passesOn && this.incoming.calls === undefined ? leanParts(result) : undefined
    if (lean && Buffer.byteLength(lean.body) <= this.#localDeps.answerBytesMax) {
      const answer = { status: lean.status, headers: [], body: undefined, lean }
      this.#settle({ kind: 'answered', answer })
      return
    }
    this.readResult(result, (response) => this.#read(response)).then(
      this.#settle,
      (error: unknown) => {
        this.onBrokenBody(error)
        const message = `the turn is committed, but the body of its response failed: ${toAriesError(error).message}`
        this.#settle({ kind: 'fault', error: new AriesError('ARIES_E_WORKER_FAILED', message) })
      },
    )
  }

  fail(error: AriesError): void {
    const original = this.#localDeps.showsCauses ? error.cause : undefined
    this.#settle(refusalOf(callErrorFrom(error, this.worker!.name, packedCause(error), original)))
  }

  moved(owner: OwnerAddress): void {
    this.#settle({ kind: 'not-owner', owner })
  }

  async #read(response: Response): Promise<Outcome> {
    const { status } = response
    const isStream = response.headers.get('content-type') === RESULT_STREAM
    if (this.incoming.calls !== undefined && isStream) {
      const answer = { status, headers: [], body: undefined, stream: this.#open(response) }
      return { kind: 'answered', answer }
    }
    const headers = [...response.headers].filter(([name]) => !isInnerHeader(name))
    const isPassedOn = this.#passesOn && this.incoming.method !== 'HEAD' && !leanParts(response)
    if (isPassedOn && this.incoming.calls === undefined && response.body) {
      const answer = { status, headers, body: undefined, stream: this.#open(response) }
      return { kind: 'answered', answer }
    }
    const { answerBytesMax } = this.#localDeps
    const body = await readUpTo(response, answerBytesMax)
    if (!body) return { kind: 'fault', error: tooLarge(answerBytesMax) }
    const answer = { status, headers, body }
    return { kind: 'answered', answer }
  }

  /** The worker stays awake until the stream is over. */
  #open({ body, headers }: Response): ResultBytes {
    const bytes = ResultBytes.from(body!)
    const { streams } = this.worker!
    const isEvents = isEventStream(headers.get('content-type'))
    const open = {
      isEvents,
      reconnects: isAskedAgain(this.incoming.method, isEvents, this.firstClient),
      arrivedMs: this.arrivedMs,
      event: this.turn,
      end: () => bytes.cancel(),
      cut: () => bytes.cut(),
    }
    streams.add(open)
    void bytes.ended.then(() => streams.remove(open))
    // The caller no longer waits, so it will never read the stream.
    if (this.#signal.aborted) bytes.cancel()
    return bytes
  }
}

interface HostCallsDeps {
  readonly log: Logger
  readonly clock: Clock
  readonly links: Links
  readonly resolve: ResolveOwner
  readonly table: Pick<WorkerTable, 'has' | 'loadIfAsleep' | 'get'>
  readonly list: ListKeys
}

interface HostCallsInit extends CallerInit {
  /** In tests, callers also get the error itself that a worker threw, with its stack. */
  readonly showsCauses?: boolean
}

export class HostCalls {
  readonly #deps: HostCallsDeps
  readonly #init: HostCallsInit
  readonly #means: LocalCallDeps
  readonly caller: Caller
  /** Worker → number of its running calls. */
  readonly #running = new Map<string, number>()

  constructor(deps: HostCallsDeps, init: HostCallsInit) {
    this.#deps = deps
    this.#init = init
    const { answerBytesMax } = init.calls
    this.#means = { ...deps, answerBytesMax, showsCauses: init.showsCauses === true }
    this.caller = new Caller({ ...deps, local: this.#local.bind(this) }, init)
  }

  /** A call by the worker `from`, inside or outside a turn. */
  async call(
    from: OpenWorker,
    call: OutgoingCall,
    signal: AbortSignal | undefined,
  ): Promise<CallAnswer> {
    const turn = currentTurn.getStore()
    this.#admit(from, formatWorkerId(call.id), turn)
    const chain = turn && !turn.isOver ? [...(turn.mail.chain ?? []), nameInChain(turn)] : []
    this.#count(from.name, 1)
    const { untilResumed } = from
    let answer: CallAnswer | undefined
    try {
      // The call may depend on turns that are not committed yet. It is sent only when those are
      // durable.
      const after = from.dropped ? undefined : from.durable()
      let node = this.#init.node
      const reached = (on: string): void => {
        node = on
      }
      const passesOn = from.running.interleaves
      const firstClient = turn?.isOver ? undefined : turn?.mail.firstClient
      const sent = forRequest({ ...call, firstClient }, turn?.mail.keyed)
      answer = await this.caller.call(sent, { chain, signal, after, reached, passesOn })
      const bytes = (call.body?.length ?? 0) + (answer.body?.length ?? 0)
      from.meter.exchanged({ with: formatWorkerId(call.id), node }, bytes)
      return answer
    } catch (thrown) {
      if (turn && !turn.isOver) noteFailedCall(turn.mail, call, thrown)
      throw toCallError(thrown, formatWorkerId(call.id))
    } finally {
      whenOver(call, answer, () => this.#count(from.name, -1))
      if (untilResumed) await untilResumed()
    }
  }

  /** Opens a WebSocket for the worker `from`, which stays awake for it. It ends when the worker leaves. */
  async connect(from: OpenWorker, to: ForwardTarget): Promise<OpenedConnection | PlainAnswer> {
    this.#admit(from, formatWorkerId(to.id), currentTurn.getStore())
    const { untilResumed } = from
    try {
      await from.durable()
      return await this.#open(from, to)
    } finally {
      if (untilResumed) await untilResumed()
    }
  }

  async #open(from: OpenWorker, to: ForwardTarget): Promise<OpenedConnection | PlainAnswer> {
    let over = (): void => undefined
    const connected = await this.caller.connections.open(to, {
      settled: () => from.durable(),
      over: () => over(),
    })
    if ('status' in connected) return connected
    if (from.dropped) connected.connection.end()
    else over = from.streams.keep(() => connected.connection.end())
    return connected
  }

  /** Lists keys for the worker `from`. Counts as one of its calls. */
  async list(from: OpenWorker, page: KeyPage): Promise<string[]> {
    this.#admit(from, page.class, currentTurn.getStore())
    this.#count(from.name, 1)
    try {
      return await this.#deps.list(page)
    } finally {
      this.#count(from.name, -1)
    }
  }

  /** For callers that are not workers: tasks, and tests. */
  readonly outside = {
    call: (call: OutgoingCall, signal?: AbortSignal): Promise<CallAnswer> =>
      this.caller.call(call, { chain: [], signal, passesOn: true }),
    list: (page: KeyPage): Promise<string[]> => this.#deps.list(page),
    connect: (to: ForwardTarget): Promise<OpenedConnection | PlainAnswer> =>
      this.caller.connections.open(to),
  }

  #admit(from: OpenWorker, callee: string, turn: Turn | undefined): void {
    // Code that runs on after the response may still make calls, even if its worker has moved or
    // sleeps.
    const isDurable = (turn?.isOver ? turn.seq : from.seq) <= from.commits.committedSeq
    if (turn?.isAborted || (from.dropped && !isDurable)) {
      const message = `the turn of ${from.name} was aborted or not committed, so it can make no calls`
      throw new CallError('ARIES_E_NOT_OWNER', callee, message)
    }
    const { perWorkerMax } = this.#init.calls
    if ((this.#running.get(from.name) ?? 0) < perWorkerMax) return
    const message = `${perWorkerMax} calls of ${from.name} are already running (calls.perWorkerMax)`
    limitReached('calls.perWorkerMax', message)
    throw new CallError('ARIES_E_OVERLOADED', callee, message)
  }

  #count(name: string, more: 1 | -1): void {
    const count = (this.#running.get(name) ?? 0) + more
    if (count === 0) this.#running.delete(name)
    else this.#running.set(name, count)
  }

  #local(call: OutgoingCall, from: LocalFrom): LocalAttempt | undefined {
    const name = formatWorkerId(call.id)
    if (!this.#deps.table.has(name)) return undefined
    let mail: LocalCall | undefined
    const deliver = async (): Promise<Outcome> => {
      // Not synchronous: the callee's turn is not part of the caller's, and workers that call each
      // other must not block the event loop.
      await new Promise((resolve) => {
        setImmediate(resolve)
      })
      await this.#deps.table.loadIfAsleep(name)
      const worker = this.#deps.table.get(name)
      if (!worker) return { kind: 'not-owner' }
      mail = new LocalCall(this.#means, worker, askedBy(call), from)
      const caller = callerIn(from.chain)
      const peer = { node: this.#init.node, ...(caller !== undefined && { with: caller }) }
      worker.meter.exchanged(peer, call.body?.length ?? 0)
      if (!worker.offer(mail)) mail.fail(overloaded(name))
      return mail.outcome
    }
    const outcome = deliver().catch((thrown) => refusalOf(toAriesError(thrown)))
    return { began: () => mail?.began() ?? false, outcome }
  }
}

function askedBy(call: OutgoingCall): IncomingRequest {
  const { method, url, headers, body, calls, key, holder, firstClient } = call
  return {
    method,
    proto: headers.list('x-forwarded-proto'),
    host: headers.list('host') ?? '',
    target: url,
    headers: key === undefined ? headers : withField(headers, 'idempotency-key', key),
    body,
    calls,
    firstClient,
    key,
    holder: key === undefined ? undefined : (holder ?? holderIn(headers, key, true)),
  }
}

function overloaded(name: string): AriesError {
  return new AriesError(
    'ARIES_E_OVERLOADED',
    `the queue of ${name} is full: too many events are waiting for this worker`,
  )
}
