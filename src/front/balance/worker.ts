import type { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError } from '../../base/limits.ts'
import { hashText } from '../../base/rendezvous.ts'
import type { RequestHead } from '../../route/request.ts'
import type { Work } from '../../sickness/sampler.ts'
import { HEADER, type HostAddress, type OwnerAddress, parseOwner } from '../../wire/headers.ts'
import { type FailedAttempt, OwnerSearch } from '../../wire/owner-search.ts'
import type { Owners } from '../../wire/owners.ts'
import { isRepeatable } from '../../wire/repeating.ts'
import { countRequest, type Meters } from '../metrics/meters.ts'
import type { ShardStats } from '../metrics/metrics.ts'
import type { AttemptFailure, AttemptOutcome, Picker } from '../plan/plan.ts'
import type { Recording } from '../plan/recording.ts'
import type { Target } from '../plan/target.ts'
import { mayGuess, type NewWorkers } from './new-workers.ts'

export interface WorkerBalance {
  readonly owners: Owners
  readonly newWorkers: NewWorkers
  readonly stats: ShardStats
  readonly meters: Meters
  /** Value of `aries-auth`; empty: the header is not sent. */
  token: string
  /** How long one request may search for its owner. */
  timeoutMs: number
}

/** When the host of a guess has not answered for this long, the nodes are asked who has the worker. */
const GUESS_CHECK_MS = 1_000
/** If they name another host, the first one has this much more time, because the worker may just have moved. */
const RESPONSE_GRACE_MS = 2_000

/** What became of a request, by the phase in which the attempt failed. */
const HOW: Readonly<Record<AttemptFailure['phase'], FailedAttempt['how']>> = {
  connect: 'unsent',
  refused: 'unsent',
  'not-owner': 'not-owner',
  sending: 'lost',
  waiting: 'lost',
}

/**
 * Sends a request to the owner of its worker. The shard looks for the owner in its cache, then in the 421 response
 * of a former owner, and asks the nodes last. The request for a worker that is probably new goes to a host at once; see
 * `NewWorkers`. When an owner cannot be reached, the request waits until the nodes have found or chosen another one.
 */
export class WorkerPicker implements Picker {
  readonly repeatable: boolean
  readonly #balance: WorkerBalance
  readonly #id: WorkerId
  readonly #worker: string
  readonly #head: RequestHead
  /** Undefined as well while the worker may be new. */
  #owner: OwnerAddress | undefined
  /** The host that gets the worker if it is new. */
  #guess: HostAddress | undefined
  #guessTimer: NodeJS.Timeout | undefined
  /** The guessed host did not answer, so it may have applied the request, which is not safe to repeat. */
  #isOnlyForNew = false
  /** The attempt goes to the owner that the shard knew, so it does not wait for the start of the worker. */
  #isOwnerKnown = false
  #search: OwnerSearch | undefined
  #recording: Recording | undefined

  constructor(balance: WorkerBalance, id: WorkerId, head: RequestHead) {
    this.#balance = balance
    this.#id = id
    this.#worker = formatWorkerId(id)
    this.#head = head
    this.repeatable = head.header('idempotency-key') !== undefined
  }

  record(recording: Recording): void {
    this.#recording = recording
  }

  pick(failure?: AttemptFailure): Target | Promise<Target> {
    this.#isOwnerKnown = false
    if (failure !== undefined) return this.#pickAgain(failure)
    const { owners, newWorkers } = this.#balance
    const owner = owners.get(this.#worker)
    this.#isOwnerKnown = owner !== undefined
    if (owner !== undefined) return this.#target(owner)
    if (owners.isUnknown(this.#worker) && mayGuess(this.#head)) {
      this.#guess = newWorkers.begin(this.#id.class, this.#worker)
      if (this.#guess !== undefined) return this.#guessed(this.#guess)
    }
    return owners.resolve(this.#id).then((found) => this.#target(found))
  }

  work(): Work | undefined {
    if (!this.#isOwnerKnown && this.#guess === undefined) return undefined
    // A request that creates its worker takes longer on any node.
    const work = this.#isOwnerKnown ? 'requests' : 'first requests'
    return { kind: `${work} for ${this.#id.class}`, unit: hashText(this.#id.key) }
  }

  answered(outcome: AttemptOutcome): void {
    const owner = outcome.owner === undefined ? undefined : parseOwner(outcome.owner)
    if (owner !== undefined) this.#balance.owners.learn(this.#worker, owner)
    this.#endGuess(owner)
  }

  /** `owner`: according to the response, if there was one. */
  #endGuess(owner?: OwnerAddress): void {
    if (this.#guess === undefined) return
    clearTimeout(this.#guessTimer)
    const isRight = owner?.node === this.#guess.node && owner.port === this.#guess.port
    this.#balance.newWorkers.end(this.#id.class, this.#worker, isRight)
    this.#guess = undefined
  }

  done(failure: AttemptFailure | undefined, ms: number, status: number): void {
    this.#endGuess()
    if (failure !== undefined && this.#owner !== undefined) {
      this.#balance.owners.forget(this.#worker, this.#owner)
    }
    countRequest(this.#balance.stats, 'worker', status, ms)
  }

  async #pickAgain(failure: AttemptFailure): Promise<Target> {
    const { owners, timeoutMs } = this.#balance
    this.#endGuess()
    const failed: FailedAttempt = {
      owner: this.#owner,
      how: HOW[failure.phase],
      namedOwner: failure.owner === undefined ? undefined : parseOwner(failure.owner),
    }
    this.#search ??= new OwnerSearch(owners, this.#id)
    const next = this.#search.next(failed, timeoutMs)
    if (next === undefined) throw this.#timeUp(failure)
    return this.#target(await next)
  }

  #timeUp(failure: AttemptFailure): AriesError {
    if (failure.phase !== 'not-owner') return failure.error
    const { timeoutMs } = this.#balance
    return limitError(
      'front.ownerTimeoutMs',
      'ARIES_E_NO_TARGET',
      `${this.#worker}: no node accepted the request as the owner of this worker within ${timeoutMs} ms (front.ownerTimeoutMs)`,
    )
  }

  #guessed(host: HostAddress): Target {
    this.#recording?.considered([], 'cost')
    const claim = `${host.node};${host.host}:${host.port}`
    const lines = `${HEADER.worker}: ${this.#worker}\r\n${HEADER.epoch}: 0\r\n${HEADER.claim}: ${claim}\r\n`
    const watch = (lost: () => void): void => {
      this.#guessTimer = setTimeout(() => this.#checkGuess(host, lost), GUESS_CHECK_MS)
    }
    return { ...hostOf(host, lines, this.#balance), watch }
  }

  /** If the host has died, the nodes give the worker to another one. */
  #checkGuess(guess: HostAddress, lost: () => void): void {
    this.#balance.owners.resolve(this.#id).then(
      ({ node, port }) => {
        if (node === guess.node && port === guess.port) return
        setTimeout(() => {
          // It has answered.
          if (this.#guess !== guess) return
          this.#isOnlyForNew = !isRepeatable(this.#head.method, this.repeatable)
          lost()
        }, RESPONSE_GRACE_MS)
      },
      () => undefined,
    )
  }

  #target(owner: OwnerAddress): Target {
    this.#owner = owner
    this.#recording?.considered([], 'owner')
    // The key is percent-encoded.
    const ifNew = this.#isOnlyForNew ? `${HEADER.ifNew}: 1\r\n` : ''
    const lines = `${HEADER.worker}: ${this.#worker}\r\n${HEADER.epoch}: ${owner.epoch}\r\n${ifNew}`
    return hostOf(owner, lines, this.#balance)
  }
}

/** The host of a worker, as a target. `lines`: header lines for the host. */
export function hostOf(
  { node, host, port }: HostAddress,
  lines: string,
  { token, meters }: WorkerBalance,
): Target {
  const meter = meters.target(node)
  return { id: node, process: 'host', poolKey: `${host}:${port}`, host, port, lines, token, meter }
}
