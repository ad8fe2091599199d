/**
 * Sends the requests of a project to the host of the object that they will call. Its task runs there,
 * so the call needs no connection. Requests for the same path nearly always call the same object, and the responses say
 * which one. Others go to a pool.
 */

import { parseWorkerId, type WorkerId } from '../../base/identity.ts'
import { RecentMap } from '../../base/recent-map.ts'
import { cachedNowMs } from '../../net/time.ts'
import { HEADER, HOLDS, type OwnerAddress, parseOwner } from '../../wire/headers.ts'
import { countRequest } from '../metrics/meters.ts'
import type { AttemptFailure, AttemptOutcome, Picker, Refusal } from '../plan/plan.ts'
import type { Recording } from '../plan/recording.ts'
import type { Target } from '../plan/target.ts'
import type { TaskBalance, TaskPicker } from './task.ts'
import { hostOf, type WorkerBalance } from './worker.ts'

/** Most paths in each of the two generations of a `RecentMap`. */
const GENERATION_MAX = 10_000
const PATH_LENGTH_MAX = 256

/** A garbage collection can look like a request that blocks the thread, but not twice within this time. */
const HOLDS_AGAIN_MS = 10_000

interface CalledWorker {
  readonly id: WorkerId
  readonly name: string
  /** Two responses in a row have named it. */
  isSure: boolean
  isLookedUp: boolean
}

/** When a request for the path last blocked the thread (`HOLDS`). True: they always do, and belong in a pool. */
type LastHold = number | true

/** The workers that requests for a path call. */
export class CalledWorkers {
  readonly #called = new RecentMap<CalledWorker>(GENERATION_MAX)
  readonly #holds = new RecentMap<LastHold>(GENERATION_MAX)

  /** Undefined: it is not known yet, or the requests belong in a pool. */
  get(path: string): CalledWorker | undefined {
    const called = this.#called.get(path)
    return called?.isSure === true && this.#holds.get(path) !== true ? called : undefined
  }

  /** `name`: of a worker (`formatWorkerId`), empty if none was called, or `HOLDS`. */
  learn(path: string, name: string, nowMs: number): void {
    if (path.length > PATH_LENGTH_MAX) return
    if (name === HOLDS) {
      const held = this.#holds.get(path)
      const isAgain = held === true || (held !== undefined && nowMs - held < HOLDS_AGAIN_MS)
      this.#holds.set(path, isAgain || nowMs)
      return
    }
    const known = this.#called.get(path)
    if (known?.name === name) known.isSure = true
    else if (name === '') this.#called.delete(path)
    else this.#called.set(path, { id: parseWorkerId(name), name, isSure: false, isLookedUp: false })
  }
}

/** Tells how busy the node of a worker is. */
type Places = Pick<TaskBalance, 'board' | 'nodes'>

/** Picks the host of the worker that the request will probably call, or a pool. */
export class CalledWorkerPicker implements Picker {
  readonly #balance: WorkerBalance
  readonly #places: Places
  readonly #called: CalledWorkers
  readonly #path: string
  readonly #task: string
  readonly #makePoolPicker: () => TaskPicker
  /** Set when the request goes to a pool. */
  #poolPicker: TaskPicker | undefined
  /** The worker that the request will probably call, and its owner. */
  #calledName = ''
  #owner: OwnerAddress | undefined
  #recording: Recording | undefined

  constructor(
    { workers, places }: { readonly workers: WorkerBalance; readonly places: Places },
    called: CalledWorkers,
    request: { readonly path: string; readonly task: string },
    makePoolPicker: () => TaskPicker,
  ) {
    this.#balance = workers
    this.#places = places
    this.#called = called
    this.#path = request.path
    this.#task = request.task
    this.#makePoolPicker = makePoolPicker
  }

  get awaitsSlot(): boolean {
    return this.#poolPicker?.awaitsSlot === true
  }

  record(recording: Recording): void {
    this.#recording = recording
  }

  pick(failure?: AttemptFailure): Target | Promise<Target> {
    if (this.#poolPicker !== undefined) return this.#poolPicker.pick(failure)
    if (failure === undefined) {
      const owner = this.#ownerOfCalled()
      if (owner !== undefined) return this.#target(owner)
    } else this.#forgetOwner(failure)
    this.#poolPicker = this.#makePoolPicker()
    if (this.#recording !== undefined) this.#poolPicker.record(this.#recording)
    return this.#poolPicker.pick()
  }

  #ownerOfCalled(): OwnerAddress | undefined {
    const called = this.#called.get(this.#path)
    if (called === undefined) return undefined
    const { owners } = this.#balance
    const owner = owners.get(called.name)
    if (owner === undefined) this.#lookUp(called)
    if (owner === undefined || this.#needsPool(owner.node)) return undefined
    this.#calledName = called.name
    this.#owner = owner
    return owner
  }

  /** During a deploy, the task in a new host could call a method that the workers of other nodes do not have yet. */
  #needsPool(node: string): boolean {
    const { board, nodes } = this.#places
    const slot = nodes.slotOf(node)
    return slot !== undefined && (board.isCrowded(slot) || nodes.bySlot[slot]?.isDeploying === true)
  }

  /** For later requests: this one does not wait for the answer. */
  #lookUp(called: CalledWorker): void {
    if (called.isLookedUp) return
    called.isLookedUp = true
    const end = (): void => {
      called.isLookedUp = false
    }
    this.#balance.owners.resolve(called.id).then(end, end)
  }

  #target(owner: OwnerAddress): Target {
    this.#recording?.considered([], 'owner')
    const lines = `${HEADER.task}: ${this.#task}\r\n${HEADER.called}: ${this.#calledName}\r\n`
    return hostOf(owner, lines, this.#balance)
  }

  #forgetOwner({ owner }: AttemptFailure): void {
    const { owners } = this.#balance
    owners.forget(this.#calledName, this.#owner!)
    const next = owner === undefined ? undefined : parseOwner(owner)
    if (next !== undefined) owners.learn(this.#calledName, next)
  }

  refused(answer: AttemptOutcome, mayRepeat: boolean): Refusal | undefined {
    return this.#poolPicker?.refused(answer, mayRepeat)
  }

  answered(outcome: AttemptOutcome): void {
    this.#poolPicker?.answered(outcome)
    const { called, owner } = outcome
    if (called !== undefined) this.#called.learn(this.#path, called, cachedNowMs())
    if (this.#poolPicker !== undefined || owner === undefined) return
    const address = parseOwner(owner)
    const name = called ?? this.#calledName
    if (address !== undefined && name !== HOLDS) this.#balance.owners.learn(name, address)
  }

  lasts(): void {
    this.#poolPicker?.lasts()
  }

  done(failure: AttemptFailure | undefined, ms: number, status: number): void {
    if (this.#poolPicker !== undefined) this.#poolPicker.done(failure, ms, status)
    else countRequest(this.#balance.stats, 'task', status, ms)
  }
}
