/**
 * Cache of worker owners, one per process (or per shard of a front). A stale entry costs one round
 * trip, because the host itself responds with the real owner (421 with `aries-owner`).
 *
 * Other owners are resolved at a node, once for all requests that wait, and again until that
 * succeeds or every request has timed out. This is where requests to the workers of a dead node
 * wait for the failover.
 */
import { AriesError, type ErrorCode, forClient, toAriesError } from '../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { limitError, limitReached } from '../base/limits.ts'
import { RecentMap } from '../base/recent-map.ts'
import { type Clock, sleep, type TimerHandle, type World } from '../base/world.ts'
import type { OwnerAddress } from './headers.ts'

interface OwnersDeps {
  readonly world: World
  /**
   * `suspect` could not be reached or is not the owner. `isRetry`: an earlier attempt has failed.
   */
  readonly resolve: (
    id: WorkerId,
    suspect: OwnerAddress | undefined,
    isRetry: boolean,
  ) => Promise<OwnerAddress>
}

export interface OwnersInit {
  /** Most requests that wait at the same time, for all workers together. Clients that are connected do not count. */
  readonly waitingMax: number
  /** Longest wait of one request. */
  readonly timeoutMs: number
  /**
   * This process only asks for classes in its own configuration. A node that does not know such a
   * class is about to load it.
   */
  readonly areDeclared?: boolean
  /** Names of the settings of these limits, for error messages: `front.waitingMax`. */
  readonly settings: { readonly waitingMax: string; readonly timeoutMs: string }
}

const GENERATION_MAX = 50_000
const RETRY_FIRST_MS = 20
const RETRY_MAX_MS = 500
/**
 * How long nodes may report a missing store or an unknown class before the waiting requests fail.
 * They wait for a restarting store themselves.
 */
const TRANSIENT_ERROR_MS = 2_000

/** Errors of a node that are not retried. */
const FINAL: ReadonlySet<ErrorCode> = new Set([
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_CLASS_UNKNOWN',
  'ARIES_E_CLASS_OLDER',
  'ARIES_E_NO_NODE',
  'ARIES_E_WORKER_FAILED',
  'ARIES_E_UNAUTHORIZED',
  'ARIES_E_INTERNAL',
])

/** At its deadline, a request fails with its last error if that has one of these codes. */
const REPORTED: ReadonlySet<ErrorCode> = new Set(['ARIES_E_STORE', 'ARIES_E_DATABASE_FILE'])

/** The host processes of one node that are gone: their ports, or all of them. */
export type DeadHosts = readonly number[] | 'all'

interface Waiter {
  readonly deadlineMs: number
  /** Whether it counts towards `waitingMax`. */
  readonly isCounted: boolean
  readonly resolve: (owner: OwnerAddress) => void
  readonly reject: (error: AriesError) => void
}

/** Its waiting requests are in order of deadline. */
interface Resolution {
  readonly id: WorkerId
  readonly worker: string
  readonly waiters: Waiter[]
  suspect: OwnerAddress | undefined
  lastError: AriesError | undefined
  /** A possibly temporary error that every node has returned since `sinceMs`. */
  transientError: { readonly code: ErrorCode; readonly sinceMs: number } | undefined
  timer: TimerHandle | undefined
}

export class Owners {
  readonly #deps: OwnersDeps
  #init: OwnersInit
  readonly #cached = new RecentMap<OwnerAddress>(GENERATION_MAX)
  /** Only nodes with host processes that are gone. */
  readonly #deadHosts = new Map<string, DeadHosts>()
  readonly #resolutions = new Map<string, Resolution>()
  #waiting = 0
  #resolves = 0
  #closed = false

  constructor(deps: OwnersDeps, init: OwnersInit) {
    this.#deps = deps
    this.#init = init
  }

  get clock(): Clock {
    return this.#deps.world.clock
  }

  setLimits(init: OwnersInit): void {
    this.#init = init
  }

  /** Cached owners there are invalid. */
  setDeadHosts(node: string, hosts: DeadHosts): void {
    if (hosts.length > 0) this.#deadHosts.set(node, hosts)
    else this.#deadHosts.delete(node)
  }

  /** The cached owner of `worker` (in the format of `formatWorkerId`), unless its host is gone. */
  get(worker: string): OwnerAddress | undefined {
    const owner = this.#cached.get(worker)
    const isDead = owner !== undefined && this.#deadHosts.size > 0 && this.#isDead(owner)
    return isDead ? undefined : owner
  }

  /** Whether the worker may be new: it has no owner here, and none is being resolved. */
  isUnknown(worker: string): boolean {
    return !this.#resolutions.has(worker) && this.#cached.get(worker) === undefined
  }

  #isDead({ node, port }: OwnerAddress): boolean {
    const hosts = this.#deadHosts.get(node)
    return hosts !== undefined && (hosts === 'all' || hosts.includes(port))
  }

  /** A host reported the owner. One with an older epoch than the cached one is ignored. */
  learn(worker: string, owner: OwnerAddress): void {
    const known = this.#cached.get(worker)
    if (known !== undefined && known.epoch > owner.epoch) return
    this.#cached.set(worker, owner)
    const resolution = this.#resolutions.get(worker)
    if (resolution === undefined || isSame(owner, resolution.suspect)) return
    if (!this.#isDead(owner)) this.#settle(resolution, owner)
  }

  /** Unless a different owner has been cached in the meantime. */
  forget(worker: string, owner: OwnerAddress): void {
    if (!isSame(owner, this.#cached.get(worker))) return
    this.#cached.delete(worker)
  }

  /**
   * `failed`: the owner that failed; if a different one is cached by now, it is returned at once.
   * `isOpen`: for a client with an open session, which is never refused. Rejects with
   * `ARIES_E_TIMEOUT`, `ARIES_E_OVERLOADED`, or the error of a node.
   */
  resolve(id: WorkerId, failed?: OwnerAddress, isOpen = false): Promise<OwnerAddress> {
    const worker = formatWorkerId(id)
    if (failed !== undefined) this.forget(worker, failed)
    const known = this.#cached.get(worker)
    if (known !== undefined) {
      if (!this.#isDead(known)) return Promise.resolve(known)
      this.forget(worker, known)
    }
    const suspect = known ?? failed
    if (this.#closed) return Promise.reject(stopping())
    if (!isOpen && this.#waiting >= this.#init.waitingMax) {
      return Promise.reject(
        limitError(
          this.#init.settings.waitingMax,
          'ARIES_E_OVERLOADED',
          `${this.#waiting} requests are already waiting for a node to open their worker (${this.#init.settings.waitingMax})`,
        ),
      )
    }
    return new Promise((resolve, reject) => {
      const deadlineMs = this.clock.nowMs() + this.#init.timeoutMs
      if (!isOpen) this.#waiting += 1
      this.#join({ id, worker, suspect }, { deadlineMs, isCounted: !isOpen, resolve, reject })
    })
  }

  close(): void {
    this.#closed = true
    for (const resolution of this.#resolutions.values()) this.#fail(resolution, stopping())
  }

  stats(): { owners: number; waiting: number; resolves: number } {
    return {
      owners: this.#cached.size,
      waiting: this.#waiting,
      resolves: this.#resolves,
    }
  }

  #join(wanted: Pick<Resolution, 'id' | 'worker' | 'suspect'>, waiter: Waiter): void {
    const existing = this.#resolutions.get(wanted.worker)
    if (existing !== undefined) {
      existing.suspect = wanted.suspect ?? existing.suspect
      existing.waiters.push(waiter)
      if (existing.waiters.length === 1) this.#armDeadline(existing)
      return
    }
    const resolution: Resolution = {
      ...wanted,
      waiters: [waiter],
      lastError: undefined,
      transientError: undefined,
      timer: undefined,
    }
    this.#resolutions.set(wanted.worker, resolution)
    this.#armDeadline(resolution)
    void this.#resolve(resolution)
  }

  async #resolve(resolution: Resolution): Promise<void> {
    let delayMs = RETRY_FIRST_MS
    let isRetry = false
    while (resolution.waiters.length > 0) {
      this.#resolves += 1
      try {
        const owner = await this.#deps.resolve(resolution.id, resolution.suspect, isRetry)
        this.#cached.set(resolution.worker, owner)
        this.#settle(resolution, owner)
      } catch (thrown) {
        const error = toAriesError(thrown)
        if (this.#isFinal(resolution, error)) this.#fail(resolution, error)
        resolution.lastError = error
      }
      if (resolution.waiters.length === 0) break
      isRetry = true
      await this.pause(delayMs)
      delayMs = Math.min(delayMs * 2, RETRY_MAX_MS)
    }
    if (this.#resolutions.get(resolution.worker) === resolution)
      this.#resolutions.delete(resolution.worker)
  }

  #isFinal(resolution: Resolution, { code }: AriesError): boolean {
    const isTransient =
      code === 'ARIES_E_STORE' || (code === 'ARIES_E_CLASS_UNKNOWN' && this.#init.areDeclared)
    if (!isTransient) {
      // The error of a single node says nothing about the cluster.
      resolution.transientError = undefined
      return FINAL.has(code)
    }
    const nowMs = this.clock.nowMs()
    if (resolution.transientError?.code !== code)
      resolution.transientError = { code, sinceMs: nowMs }
    return nowMs - resolution.transientError.sinceMs >= TRANSIENT_ERROR_MS
  }

  /** Between half of `ms` and `ms`, so that fronts that lost the same node do not retry in step. */
  pause(ms: number): Promise<void> {
    const { clock, random } = this.#deps.world
    return sleep(clock, ms * (0.5 + random.next() / 2))
  }

  #armDeadline(resolution: Resolution): void {
    const first = resolution.waiters[0]
    if (first === undefined) return
    const { clock } = this
    resolution.timer = clock.after(Math.max(0, first.deadlineMs - clock.nowMs()), () => {
      const { lastError } = resolution
      const error = new AriesError(
        lastError && REPORTED.has(lastError.code) ? lastError.code : 'ARIES_E_TIMEOUT',
        `the worker ${resolution.worker} had no owner within ${this.#init.timeoutMs} ms (${this.#init.settings.timeoutMs})${
          lastError === undefined ? '' : `: ${forClient(lastError).message}`
        }`,
      )
      const nowMs = clock.nowMs()
      const firstKept = resolution.waiters.findIndex(({ deadlineMs }) => deadlineMs > nowMs)
      const expired = resolution.waiters.splice(
        0,
        firstKept < 0 ? resolution.waiters.length : firstKept,
      )
      this.#waiting -= countOf(expired)
      for (const waiter of expired) {
        limitReached(this.#init.settings.timeoutMs, error.message)
        waiter.reject(error)
      }
      this.#armDeadline(resolution)
    })
  }

  #settle(resolution: Resolution, owner: OwnerAddress): void {
    for (const waiter of this.#takeWaiters(resolution)) waiter.resolve(owner)
  }

  #fail(resolution: Resolution, error: AriesError): void {
    for (const waiter of this.#takeWaiters(resolution)) waiter.reject(error)
  }

  #takeWaiters(resolution: Resolution): Waiter[] {
    resolution.timer?.cancel()
    this.#resolutions.delete(resolution.worker)
    this.#waiting -= countOf(resolution.waiters)
    return resolution.waiters.splice(0)
  }
}

function countOf(waiters: readonly Waiter[]): number {
  return waiters.reduce((count, { isCounted }) => count + (isCounted ? 1 : 0), 0)
}

function isSame(a: OwnerAddress, b: OwnerAddress | undefined): boolean {
  return (
    b !== undefined &&
    a.epoch === b.epoch &&
    a.node === b.node &&
    a.port === b.port &&
    a.host === b.host
  )
}

function stopping(): AriesError {
  return new AriesError(
    'ARIES_E_NO_TARGET',
    'the request was cancelled, because the process is stopping',
  )
}
