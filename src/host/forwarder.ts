import { AriesError } from '../base/errors.ts'
import { formatWorkerId, parseWorkerId } from '../base/identity.ts'
import type { Logger } from '../base/log.ts'
import { formatOwner, HEADER, type OwnerAddress } from '../wire/headers.ts'
import { HOP_BY_HOP_NAMES } from '../wire/http1/fields.ts'
import type { BodyStream, OwnerResponse } from '../wire/owner-attempt.ts'
import { isUnsent, type OwnerClient } from '../wire/owner-client.ts'
import type { Owners } from '../wire/owners.ts'
import { isRepeatable, SAFE_METHODS } from '../wire/repeating.ts'
import type { ServerExchange } from './http/server-exchange.ts'

export interface RequestForMovedWorker {
  readonly http: ServerExchange
  readonly body: Uint8Array | undefined
  /** The host that it was forwarded to. */
  owner: OwnerAddress | undefined
  /** The newest epoch that the request was sent to. Hosts forward only to newer ones, and so never in circles. */
  readonly epoch: number
  fail(error: AriesError): void
}

/** Forwards requests to the host that their worker has moved to. */
export class Forwarder {
  inFlight = 0
  readonly #owners: Owners
  readonly #client: OwnerClient
  readonly #log: Logger
  readonly #turnMs: () => number

  /** `turnMs` returns the maximum duration of a turn on any host. */
  constructor(owners: Owners, client: OwnerClient, log: Logger, turnMs: () => number) {
    this.#owners = owners
    this.#client = client
    this.#log = log
    this.#turnMs = turnMs
  }

  /**
   * Starts synchronously, so that requests are sent in the order of the calls. The response
   * contains `aries-owner`, so that the sender can contact the owner directly next time.
   */
  async forward(request: RequestForMovedWorker, owner: OwnerAddress): Promise<void> {
    const { http } = request
    request.owner = owner
    if (http.over) return
    this.inFlight++
    try {
      await passOn(await this.#send(request, owner), owner, http)
    } catch (error) {
      this.#failed(request, owner, error)
    } finally {
      this.inFlight--
    }
  }

  /**
   * Forwards the request to the owner of a worker that is not here. Calls `refuse` when the nodes know no newer one. It
   * needs no `OwnerSearch`, because the sender has one.
   */
  async forwardToOwner(request: RequestForMovedWorker, refuse: () => void): Promise<void> {
    this.inFlight++
    // A worker fails its mail just before the node is told that it is gone. Until then, the node would name this host.
    await Promise.resolve()
    const id = parseWorkerId(request.http.head.fields.get(HEADER.worker) ?? '')
    const suspect = request.owner ?? this.#owners.get(formatWorkerId(id))
    const owner = await this.#owners.resolve(id, suspect).catch(() => undefined)
    if (owner && owner.epoch > request.epoch) void this.forward(request, owner)
    else refuse()
    this.inFlight--
  }

  #send({ http, body }: RequestForMovedWorker, owner: OwnerAddress): Promise<OwnerResponse> {
    const { method, target, fields } = http.head
    const abort = new AbortController()
    http.onGone = () => abort.abort()
    return this.#client.send(owner, {
      kind: 'forwarded',
      method,
      target,
      headers: forwardedHeaders(fields.flat()),
      body,
      isRepeatable: isRepeatable(method, fields.get('idempotency-key') !== undefined),
      signal: abort.signal,
      headTimeoutMs: this.#turnMs() * 2,
      isStream: () => true,
      bodyBytesMax: 0,
    })
  }

  #failed(request: RequestForMovedWorker, owner: OwnerAddress, error: unknown): void {
    const { http } = request
    if (http.answered || http.over) {
      if (!http.over) http.destroy()
      return
    }
    this.#log.warn(
      { err: error, to: formatOwner(owner) },
      'failed to forward a request to the node that its worker has moved to',
    )
    if (isUnsent(error) || SAFE_METHODS.has(http.head.method)) {
      request.fail(
        new AriesError(
          'ARIES_E_NOT_OWNER',
          `the worker moved to node ${owner.node}; send the request again`,
        ),
      )
    } else {
      const message = `${owner.node} failed after the request was forwarded to it`
      request.fail(new AriesError('ARIES_E_OUTCOME_UNKNOWN', message))
    }
  }
}

function forwardedHeaders(raw: readonly string[]): string[] {
  const headers: string[] = []
  for (let i = 0; i + 1 < raw.length; i += 2) {
    const name = raw[i]!.toLowerCase()
    if (HOP_BY_HOP_NAMES.has(name) || name === 'content-length' || name === HEADER.epoch) continue
    if (name === 'expect' || name === HEADER.auth) continue
    headers.push(raw[i]!, raw[i + 1]!)
  }
  return headers
}

/** Sends the response of `owner` to the sender of the request, as fast as that reads. */
async function passOn(
  { status, headers, body }: OwnerResponse,
  owner: OwnerAddress,
  http: ServerExchange,
): Promise<void> {
  const { 'content-length': length, ...others } = headers
  others[HEADER.owner] ??= formatOwner(owner)
  let lines = ''
  for (const [name, values = []] of Object.entries(others)) {
    if (HOP_BY_HOP_NAMES.has(name)) continue
    for (const value of [values].flat()) lines += `${name}: ${value}\r\n`
  }
  http.begin(status, lines, length === undefined ? undefined : Number(length))
  const { read } = body as BodyStream
  for (let piece = await read(); piece; piece = await read()) {
    if (!http.write(piece)) await http.untilDrained()
  }
  http.end()
}
