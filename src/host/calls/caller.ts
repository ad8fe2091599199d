/**
 * Sends the calls of workers and tasks directly to the owner's host, which is found in the same way
 * as in a front. A call that was not applied (wrong owner, connection refused) is retried until its
 * timeout. If the host fails after a call was sent, the call is retried if that is safe: with a
 * safe HTTP method or an idempotency key. Otherwise it fails with `ARIES_E_OUTCOME_UNKNOWN`.
 */

import { AriesError, ERRORS, type ErrorCode, fromBody, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { type Clock, realWorld } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { HEADER, type OwnerAddress } from '../../wire/headers.ts'
import { isInnerHeader } from '../../wire/http1/fields.ts'
import { formatHolder } from '../../wire/idempotency-holder.ts'
import type { Links } from '../../wire/links.ts'
import { BodyStream, type OwnerResponse, type ResponseHeaders } from '../../wire/owner-attempt.ts'
import { isUnsent, OwnerClient } from '../../wire/owner-client.ts'
import { type FailedAttempt, OwnerSearch } from '../../wire/owner-search.ts'
import { Owners } from '../../wire/owners.ts'
import {
  isMisleadingAfterRetry,
  isNotOwner,
  isRepeatable,
  LostAttempts,
} from '../../wire/repeating.ts'
import { checkChain, formatChain } from '../../worker/call-chain.ts'
import { CallError, callErrorFrom, toCallError } from '../../worker/call-error.ts'
import { RESULT_STREAM, ResultBytes } from '../../worker/result-stream.ts'
import type { CallAnswer, OutgoingCall } from '../../worker/workers.ts'
import { Connections } from './connections.ts'

/** The result of an attempt. */
export type Outcome =
  | {
      readonly kind: 'answered'
      readonly answer: CallAnswer
      readonly owner?: OwnerAddress | undefined
    }
  /** The worker's host returned an error. */
  | {
      readonly kind: 'fault'
      readonly error: AriesError
      readonly owner?: OwnerAddress | undefined
    }
  /** The call was not applied. `owner` is the current owner, if known. */
  | { readonly kind: 'not-owner'; readonly owner?: OwnerAddress | undefined }
  /** No host was reached (see `isUnsent`), or the host failed before it answered. */
  | { readonly kind: 'lost'; readonly error: unknown }

/** The headers that tell the owner's host what to do. `node`: the caller's. */
function headersOf(
  call: OutgoingCall,
  worker: string,
  node: string,
  chain: readonly string[],
): string[] {
  const headers = [...call.headers.flat(), HEADER.worker, worker, HEADER.node, node]
  if (chain.length > 0) headers.push(HEADER.chain, formatChain(chain))
  if (call.calls !== undefined) headers.push(HEADER.call, call.calls, HEADER.streams, '1')
  if (call.key !== undefined) headers.push('idempotency-key', call.key)
  if (call.holder !== undefined) headers.push(HEADER.holder, formatHolder(call.holder))
  if (call.firstClient) headers.push(HEADER.firstClient, call.firstClient)
  return headers
}

function outcomeOf(
  { status, headers, owner, body }: OwnerResponse,
  call: OutgoingCall,
  bytesMax: number,
): Outcome {
  if (body === undefined) return { kind: 'fault', error: tooLarge(bytesMax), owner }
  if (body instanceof BodyStream) {
    const answerHeaders = call.calls === undefined ? pairs(headers) : []
    const stream = new ResultBytes(body.read, body.cancel)
    return {
      kind: 'answered',
      answer: { status, headers: answerHeaders, body: undefined, stream },
      owner,
    }
  }
  const fault = headers[HEADER.fault]
  if (fault !== undefined)
    return refusalOf(errorIn(body, String(fault), formatWorkerId(call.id)), owner)
  return { kind: 'answered', answer: { status, headers: pairs(headers), body }, owner }
}

/** The outcome of an attempt that a host answered with `error`. */
export function refusalOf(error: AriesError, owner?: OwnerAddress): Outcome {
  return isNotOwner(error.code) ? { kind: 'not-owner', owner } : { kind: 'fault', error, owner }
}

export function tooLarge(bytesMax: number): AriesError {
  return limitError(
    'host.bodyBytesMax',
    'ARIES_E_ANSWER_TOO_LARGE',
    `the response has more than ${bytesMax} bytes (host.bodyBytesMax)`,
  )
}

function errorIn(body: Buffer, code: string, worker: string): AriesError {
  try {
    const parsed = JSON.parse(body.toString()) as { readonly thrown?: unknown }
    const error = fromBody(parsed)
    const { thrown } = parsed
    const packed = typeof thrown === 'string' ? Buffer.from(thrown, 'base64') : undefined
    if (error) return callErrorFrom(error, worker, packed)
  } catch {
    // Falls through: only the code is known.
  }
  const knownCode = Object.hasOwn(ERRORS, code) ? (code as ErrorCode) : 'ARIES_E_INTERNAL'
  return new AriesError(
    knownCode,
    `the host process of the called worker answered with the error ${code}`,
  )
}

function pairs(headers: ResponseHeaders): [string, string][] {
  const all: [string, string][] = []
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined || isInnerHeader(name)) continue
    for (const one of Array.isArray(value) ? value : [value]) all.push([name, one])
  }
  return all
}

/** Text that every store accepts as part of a section name. */
const KEY = /^[\x20-\x7e]{1,255}$/

/** Throws `ARIES_E_BAD_REQUEST` for an invalid idempotency key. */
export function checkKey(key: string): string {
  if (KEY.test(key)) return key
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    'an Idempotency-Key must have 1 to 255 printable ASCII characters',
  )
}

/** The limits for calls that a child process of a node receives. */
export type CallSettings = ConfigFile['calls'] & {
  /** Maximum size of a response: `host.bodyBytesMax`. */
  readonly answerBytesMax: number
}

export interface CallerInit {
  /** The callers' node. */
  readonly node: string
  readonly calls: CallSettings
}

/** An attempt to call a worker in this process. `began`: whether its code has started. */
export interface LocalAttempt {
  readonly outcome: Promise<Outcome>
  readonly began: () => boolean
}

export interface LocalFrom {
  readonly chain: readonly string[]
  readonly signal: AbortSignal
  /** See `OutgoingFrom`. */
  readonly passesOn: boolean
}

/** Asks the control loop for the owner. `suspect`: an owner that could not be reached. */
export type ResolveOwner = (
  id: WorkerId,
  suspect?: { readonly node: string; readonly epoch: number },
) => Promise<OwnerAddress>

interface CallerDeps {
  readonly log: Pick<Logger, 'info' | 'error'>
  readonly clock: Clock
  readonly links: Links
  readonly resolve: ResolveOwner
  /** Calls a worker in this process. Undefined: the worker is not here. */
  readonly local?: (call: OutgoingCall, from: LocalFrom) => LocalAttempt | undefined
}

interface OutgoingFrom {
  /** The workers that wait for the call, outermost first. */
  readonly chain: readonly string[]
  readonly signal?: AbortSignal | undefined
  /** The caller takes a body of unknown length as it arrives. Otherwise it gets all bodies whole. */
  readonly passesOn?: boolean
  /** The call is sent when this resolves. */
  readonly after?: Promise<void> | undefined
  /** Called with the node on which the callee answered. */
  readonly reached?: (node: string) => void
}

interface CallDeps {
  readonly init: CallerInit
  readonly clock: Clock
  readonly links: Links
  readonly owners: Owners
  readonly client: OwnerClient
  readonly local: CallerDeps['local']
}

export class Caller {
  /** WebSockets to workers. */
  readonly connections: Connections
  readonly #shared: CallDeps
  #inFlight = 0

  constructor(deps: CallerDeps, init: CallerInit) {
    const { clock, links, local, resolve } = deps
    const { inFlightMax: waitingMax, timeoutMs } = init.calls
    const settings = { waitingMax: 'calls.inFlightMax', timeoutMs: 'calls.timeoutMs' }
    const client = new OwnerClient(links)
    const owners = new Owners(
      {
        world: { clock, random: realWorld.random },
        resolve: (id, suspect) =>
          resolve(id, suspect && { node: suspect.node, epoch: suspect.epoch }),
      },
      { waitingMax, timeoutMs, settings },
    )
    this.#shared = { init, clock, links, owners, local, client }
    this.connections = new Connections({ ...deps, owners }, init)
  }

  get owners(): Owners {
    return this.#shared.owners
  }

  get client(): OwnerClient {
    return this.#shared.client
  }

  /** Gossip reports the node as dead or alive again. */
  setDead(node: string, dead: boolean): void {
    const { links, owners, client } = this.#shared
    if (dead) links.nodeDown(node)
    owners.setDeadHosts(node, dead ? 'all' : [])
    client.setDead(node, dead)
    if (dead) this.connections.nodeDown(node)
  }

  get inFlight(): number {
    return this.#inFlight
  }

  async close(): Promise<void> {
    await this.connections.close()
    this.#shared.owners.close()
    await this.#shared.client.close()
  }

  /** Rejects with a `CallError` or with the reason of `signal`. */
  async call(call: OutgoingCall, from: OutgoingFrom): Promise<CallAnswer> {
    const worker = formatWorkerId(call.id)
    checkChain(from.chain, worker)
    from.signal?.throwIfAborted()
    if (this.#inFlight >= this.#shared.init.calls.inFlightMax) {
      const message = `${this.#inFlight} calls are already running (calls.inFlightMax)`
      limitReached('calls.inFlightMax', message)
      throw new CallError('ARIES_E_OVERLOADED', worker, message)
    }
    this.#inFlight++
    let answer: CallAnswer | undefined
    try {
      if (call.key !== undefined) checkKey(call.key)
      answer = await new PendingCall(this.#shared, call, from).run()
      return answer
    } catch (thrown) {
      throw toCallError(thrown, worker)
    } finally {
      whenOver(call, answer, () => this.#inFlight--)
    }
  }
}

/**
 * A call whose result is a stream is over when the stream is. The body of a response does not count,
 * because clients read it for hours, and their number has its own limit.
 */
export function whenOver(
  { calls }: Pick<OutgoingCall, 'calls'>,
  answer: CallAnswer | undefined,
  release: () => void,
): void {
  if (answer?.stream && calls !== undefined) void answer.stream.ended.then(release)
  else release()
}

/** One call, from its first attempt to its response. */
class PendingCall {
  readonly #deps: CallDeps
  readonly #call: OutgoingCall
  readonly #from: OutgoingFrom
  readonly #worker: string
  readonly #isRepeatable: boolean
  readonly #timeoutMs: number
  readonly #end = new AbortController()
  /** Rejects at the timeout or when the caller aborts. */
  readonly #ended: Promise<never>
  /** Whether the worker may have started to run the call. */
  #mayHaveBegun: () => boolean = () => false
  /** The owner that has the call. Undefined: a worker in this process. */
  #owner: OwnerAddress | undefined
  #search: OwnerSearch | undefined
  #lostAttempts: LostAttempts | undefined

  constructor(deps: CallDeps, call: OutgoingCall, from: OutgoingFrom) {
    this.#deps = deps
    this.#call = call
    this.#from = from
    this.#worker = formatWorkerId(call.id)
    this.#timeoutMs = Math.min(call.timeoutMs ?? deps.init.calls.timeoutMs, 2 ** 31 - 1)
    this.#isRepeatable = isRepeatable(call.method, call.key !== undefined)
    this.#ended = new Promise((_, reject) => {
      this.#end.signal.addEventListener('abort', () => reject(this.#end.signal.reason))
    })
    this.#ended.catch(() => undefined)
  }

  async run(): Promise<CallAnswer> {
    const { signal } = this.#from
    const timer = this.#deps.clock.after(this.#timeoutMs, () =>
      this.#end.abort(this.#timeoutError()),
    )
    const abort = (): void => this.#end.abort(signal!.reason)
    signal?.addEventListener('abort', abort)
    try {
      if (this.#from.after) await Promise.race([this.#from.after, this.#ended])
      return await this.#attempts()
    } catch (thrown) {
      const { code, message } = toAriesError(thrown)
      if (this.#lostAttempts === undefined || !isMisleadingAfterRetry(this.#call.method, code))
        throw thrown
      throw this.#outcomeUnknown(`the call could not be sent again (${message})`, thrown)
    } finally {
      timer.cancel()
      signal?.removeEventListener('abort', abort)
    }
  }

  async #attempts(): Promise<CallAnswer> {
    const { init, owners } = this.#deps
    let found: OwnerAddress | undefined
    for (;;) {
      const outcome = await this.#attempt(found)
      if (outcome.kind === 'answered' || outcome.kind === 'fault') {
        if (outcome.owner) owners.learn(this.#worker, outcome.owner)
      }
      if (outcome.kind === 'answered') {
        this.#from.reached?.(this.#owner?.node ?? init.node)
        return outcome.answer
      }
      const failed = this.#failedAttempt(outcome)
      this.#mayHaveBegun = () => false
      this.#search ??= new OwnerSearch(owners, this.#call.id)
      const next = this.#search.next(failed, this.#timeoutMs)
      if (next === undefined) throw this.#timeoutError()
      found = await Promise.race([next, this.#ended])
    }
  }

  async #attempt(found: OwnerAddress | undefined): Promise<Outcome> {
    const { signal } = this.#end
    const { owners } = this.#deps
    const { chain, passesOn = false } = this.#from
    const local = this.#deps.local?.(this.#call, { chain, signal, passesOn })
    if (local) {
      this.#owner = undefined
      this.#mayHaveBegun = local.began
      return await Promise.race([local.outcome, this.#ended])
    }
    const owner =
      found ??
      owners.get(this.#worker) ??
      (await Promise.race([owners.resolve(this.#call.id), this.#ended]))
    this.#owner = owner
    this.#mayHaveBegun = () => true
    return await Promise.race([this.#send(owner), this.#ended])
  }

  async #send(owner: OwnerAddress): Promise<Outcome> {
    const { init, client } = this.#deps
    const { answerBytesMax } = init.calls
    const call = this.#call
    try {
      const response = await client.send(owner, {
        kind: 'call',
        method: call.method,
        target: call.url,
        headers: headersOf(call, this.#worker, init.node, this.#from.chain),
        body: call.body,
        isRepeatable: this.#isRepeatable,
        signal: this.#end.signal,
        isStream: (headers) => this.#isStream(headers),
        bodyBytesMax: answerBytesMax,
      })
      return outcomeOf(response, call, answerBytesMax)
    } catch (error) {
      return { kind: 'lost', error }
    }
  }

  /** Whether the caller gets the body as it arrives. */
  #isStream(headers: ResponseHeaders): boolean {
    const { calls, method } = this.#call
    if (calls !== undefined) return headers['content-type'] === RESULT_STREAM
    if (this.#from.passesOn !== true || method === 'HEAD') return false
    const isWhole =
      headers['transfer-encoding'] === undefined &&
      !(Number(headers['content-length']) > this.#deps.init.calls.answerBytesMax)
    return !isWhole && headers[HEADER.fault] === undefined
  }

  /** How the attempt failed. Throws when the call must not be sent again. */
  #failedAttempt(outcome: Exclude<Outcome, { kind: 'answered' }>): FailedAttempt {
    const owner = this.#owner
    if (outcome.kind === 'not-owner') return { owner, how: 'not-owner', namedOwner: outcome.owner }
    const { error } = outcome
    if (outcome.kind === 'lost') {
      if (isUnsent(error)) return { owner, how: 'unsent' }
      if (this.#addLostAttempt()) return { owner, how: 'lost' }
      if (owner) this.#deps.owners.forget(this.#worker, owner)
      throw this.#outcomeUnknown(
        `${owner?.node} failed after the call was sent to that node`,
        error,
      )
    }
    const isUnknown = outcome.error.code === 'ARIES_E_OUTCOME_UNKNOWN'
    if (isUnknown && this.#addLostAttempt()) return { owner, how: 'lost' }
    throw error
  }

  /** The last attempt may have been applied. */
  #addLostAttempt(): boolean {
    this.#lostAttempts ??= new LostAttempts()
    this.#lostAttempts.add(this.#owner ? `${this.#owner.host}:${this.#owner.port}` : '')
    return this.#isRepeatable && !this.#lostAttempts.areTooMany
  }

  #timeoutError(): AriesError {
    const words = `${this.#worker} did not answer within ${this.#timeoutMs} ms (calls.timeoutMs, or timeoutMs of the call)`
    limitReached('calls.timeoutMs', words)
    if (this.#mayHaveBegun() && !this.#isRepeatable) return this.#outcomeUnknown(words, undefined)
    return new AriesError('ARIES_E_TIMEOUT', words)
  }

  #outcomeUnknown(words: string, cause: unknown): AriesError {
    const message = `${words}: the call may or may not have been applied`
    return new AriesError('ARIES_E_OUTCOME_UNKNOWN', message, { cause })
  }
}
