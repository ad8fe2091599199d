/**
 * The client with which hosts and task threads send requests to the owners of workers: calls, and requests for workers
 * that have moved. Fronts send with their own engine, by the same rules: `owner-search.ts` and `repeating.ts`.
 */
import type { Dispatcher } from 'undici'
import { formatAddress } from '../base/address.ts'
import { Client, Pool } from '../base/undici.ts'
import { HEADER, type HostAddress, type OwnerAddress } from './headers.ts'
import { MuxStream } from './link.ts'
import { type Links, Unreachable } from './links.ts'
import { OwnerAttempt, type OwnerRequest, type OwnerResponse } from './owner-attempt.ts'
import { DOWN_GRACE_MS } from './repeating.ts'

/**
 * Further requests to a host wait. Streams do not count: a request must never wait for one to end.
 */
const REQUESTS_MAX = 256
/** Most hosts with open connections. */
const POOLS_MAX = 64
const CONNECT_TIMEOUT_MS = 1_000

/** Nothing was sent, because gossip had declared the node dead. */
class NodeDead extends Error {}

/** Whether the error proves that no part of the request was sent. */
export function isUnsent(error: unknown): boolean {
  return error instanceof NodeDead || error instanceof Unreachable
}

export class OwnerClient {
  readonly #links: Links
  /** By the address of the host. */
  readonly #pools = { call: new Map<string, HostPool>(), forwarded: new Map<string, HostPool>() }
  readonly #attempts = new Set<OwnerAttempt>()
  readonly #deadNodes = new Set<string>()

  constructor(links: Links) {
    this.#links = links
  }

  /** Makes one attempt. It begins synchronously or waits in a queue, so requests leave in the order of the calls. */
  send(owner: OwnerAddress, request: OwnerRequest): Promise<OwnerResponse> {
    const { kind, headers, signal } = request
    if (this.#deadNodes.has(owner.node)) {
      return Promise.reject(new NodeDead(`node ${owner.node} has failed`))
    }
    if (signal.aborted) return Promise.reject(signal.reason as Error)
    // A host forwards a request only to a newer epoch than the one named here. This prevents forwarding loops.
    headers.push(HEADER.epoch, String(owner.epoch))
    const { token } = this.#links
    if (token !== '') headers.push(HEADER.auth, token)
    return this.#poolOf(owner, this.#pools[kind]).send(owner, request)
  }

  /**
   * Gossip reports the node as dead or alive again. TCP can take a long time to notice that a machine is cut off, so
   * its requests are aborted: at once if they are repeatable, otherwise after `DOWN_GRACE_MS`.
   */
  setDead(node: string, isDead: boolean): void {
    if (!isDead) {
      this.#deadNodes.delete(node)
      return
    }
    this.#deadNodes.add(node)
    for (const attempt of this.#attempts) {
      if (attempt.owner.node !== node) continue
      const abort = (): void =>
        attempt.abort(new DOMException(`node ${node} is dead`, 'AbortError'))
      if (attempt.request.isRepeatable) abort()
      else setTimeout(abort, DOWN_GRACE_MS).unref()
    }
  }

  /** Closes the connections when their responses have ended. No attempt may be waiting. */
  closeWhenIdle(): void {
    for (const pools of Object.values(this.#pools)) {
      for (const { connections } of pools.values()) connections.close().catch(() => undefined)
      pools.clear()
    }
  }

  async close(): Promise<void> {
    for (const pools of Object.values(this.#pools)) {
      await Promise.all(Array.from(pools.values(), ({ connections }) => connections.destroy()))
      pools.clear()
    }
  }

  #poolOf(owner: HostAddress, pools: Map<string, HostPool>): HostPool {
    const key = `${owner.host}:${owner.port}`
    let pool = pools.get(key)
    if (!pool) {
      pool = new HostPool(this.#links, owner, this.#attempts)
      pools.set(key, pool)
      for (const [oldest, unused] of pools) {
        if (pools.size <= POOLS_MAX) break
        pools.delete(oldest)
        unused.connections.close().catch(() => undefined)
      }
    }
    return pool
  }
}

/** The connections to one host, and the attempts that use them or wait for them. */
class HostPool {
  readonly connections: Pool
  /** Those of all pools, until they end. */
  readonly #attempts: Set<OwnerAttempt>
  /** Those that count towards `REQUESTS_MAX`. */
  readonly #running = new Set<OwnerAttempt>()
  readonly #waiting: OwnerAttempt[] = []

  constructor(links: Links, to: HostAddress, attempts: Set<OwnerAttempt>) {
    this.#attempts = attempts
    this.connections = new Pool(`http://${formatAddress(to.host, to.port)}`, {
      factory: (origin, options) => clientOver(links, to, origin, options),
      connections: null,
      pipelining: 1,
      bodyTimeout: 0,
    })
  }

  send(owner: OwnerAddress, request: OwnerRequest): Promise<OwnerResponse> {
    const attempt = new OwnerAttempt(owner, request, this)
    this.#attempts.add(attempt)
    if (this.#running.size < REQUESTS_MAX) {
      this.#running.add(attempt)
      attempt.dispatch(this.connections)
    } else this.#waiting.push(attempt)
    return attempt.response
  }

  onStream(attempt: OwnerAttempt): void {
    this.#release(attempt)
  }

  onEnd(attempt: OwnerAttempt): void {
    this.#attempts.delete(attempt)
    this.#release(attempt)
  }

  #release(attempt: OwnerAttempt): void {
    const next = this.#running.delete(attempt) ? this.#waiting.shift() : undefined
    if (next === undefined) return
    this.#running.add(next)
    // undici frees the connection only after its handler has returned.
    queueMicrotask(() => next.dispatch(this.connections))
  }
}

/** A client of undici whose requests travel over a stream of the link to the host. */
function clientOver(links: Links, to: HostAddress, origin: URL, options: object): Dispatcher {
  const wanted = { ownConnection: false, timeoutMs: CONNECT_TIMEOUT_MS }
  const connect = links.connector(to.node, wanted, (stream) => {
    if (!(stream instanceof MuxStream)) return
    stream.refusal = new Unreachable(
      to,
      new Error('the request was cancelled, because this process is ending'),
    )
    stream.onRetired = () => {
      // If a request is running, its response announces that the connection closes.
      if (client.stats.size === 0) stream.destroy()
    }
  })
  const client = new Client(origin, { ...options, connect })
  return client
}
