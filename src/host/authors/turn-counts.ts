/** Counts the turns of a host or a task thread: always those that fail, and all of them while new code is on trial. */

import { isOwnModule } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import {
  addDuration,
  addFailedDuration,
  bucketOf,
  type EventKind,
  noTurns,
  type Tally,
} from '../../wire/trial.ts'
import { messageOf } from './author-errors.ts'
import { refusalIn, takeFailedCalls } from './refusals.ts'

/** Workers with tallies of their own in one report. The turns of the others are counted together. */
const WORKERS_MAX = 300
const METHODS_MAX = 100
const ERROR_LENGTH_MAX = 2_000
/** A process counts all turns for this long after the node has asked for it. */
export const OBSERVED_MS = 3_000

/** Failures for which the code is not to blame. */
const NOT_OF_CODE: ReadonlySet<string> = new Set([
  'ARIES_E_STORE',
  'ARIES_E_DATABASE_FILE',
  'ARIES_E_NOT_OWNER',
  'ARIES_E_OVERLOADED',
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_KEY_REUSED',
])

export interface CountedTurn {
  readonly name: string
  readonly kind: EventKind
  readonly worker?: string
  /** Of a call. */
  readonly method?: string | undefined
  readonly ms: number
  /** Undefined: the turn has not failed. */
  readonly error?: AriesError | undefined
  readonly status?: number | undefined
  /** Stands for the turn, so that the end of an overdue turn is known as such, and so are its failed calls. */
  readonly work?: object
  /**
   * `overdue`: the turn still runs. `body`: the turn has been counted, and its response has broken off since.
   * Undefined: the turn has ended.
   */
  readonly phase?: 'overdue' | 'body'
}

/** Whether code has only passed on that its client has left. Ask only if the client has left. */
export function isAbort({ cause }: AriesError): boolean {
  return cause instanceof Error && cause.name === 'AbortError'
}

export class TurnCounts {
  /** While this is false, only failed turns need to be added. */
  isObserved = false
  /** Workers that always get a tally of their own. */
  watched: ReadonlySet<string> = new Set()
  #tallies = new Map<string, Tally>()
  readonly #overdue = new WeakSet<object>()
  /** The classes of which a call has succeeded. */
  readonly #answering = new Set<string>()

  add({ name, kind, worker, method, ms, error, status = 0, work, phase }: CountedTurn): void {
    if (error && NOT_OF_CODE.has(error.code)) {
      // The turn must not count as hanging for ever.
      if (work && this.#overdue.has(work))
        this.add({ name, kind, ms, work, ...(worker && { worker }) })
      return
    }
    const tally = this.#tallyOf(name, kind, worker)
    if (phase !== 'body') {
      tally.turns++
      addDuration(tally, bucketOf(ms), 1)
      if (error || status >= 500) addFailedDuration(tally, bucketOf(ms), 1)
    }
    if (phase === 'overdue') {
      tally.overdue = (tally.overdue ?? 0) + 1
      if (work) this.#overdue.add(work)
    } else if (work && this.#overdue.delete(work))
      tally.overdueEnded = (tally.overdueEnded ?? 0) + 1
    const hasEnded = phase === undefined
    const isRefusal =
      kind === 'call' && hasEnded && error !== undefined && this.#isRefusal(name, error)
    if (kind === 'call' && hasEnded && !error) this.#answering.add(name)
    if (method !== undefined && hasEnded && (isRefusal || !error))
      countMethod(tally, method, isRefusal ? 'refusals' : 'answers')
    // A call that passes a refusal on is judged by its own caller.
    if (work && hasEnded) this.#countHandled(work, error ? isRefusal : status < 500)
    if (error) {
      if (isRefusal) tally.refusals = (tally.refusals ?? 0) + 1
      else if (tally.failed === tally.refusals) delete tally.error
      tally.failed++
      if (error.code.endsWith('_TIMEOUT')) tally.timeouts++
      tally.error ??= describe(error)
    } else if (status >= 500) {
      tally.serverErrors++
      tally.error ??= `${worker ?? name} responded with ${status}`
    }
  }

  /** Returns what was counted since the last call. */
  take(): Tally[] {
    const tallies = [...this.#tallies.values()]
    this.#tallies.clear()
    return tallies
  }

  /** A message alone does not tell a refusal from a fault, but a class whose calls all throw is broken. */
  #isRefusal(name: string, error: AriesError): boolean {
    const refusal = refusalIn(error)
    return refusal === 'marked' || (refusal === 'plain' && this.#answering.has(name))
  }

  #countHandled(work: object, hasHandled: boolean): void {
    const failedCalls = takeFailedCalls(work)
    if (!failedCalls || !hasHandled) return
    for (const [name, count] of failedCalls) {
      const tally = this.#tallyOf(name, 'call', undefined)
      tally.handled = (tally.handled ?? 0) + count
    }
  }

  #tallyOf(name: string, kind: EventKind, worker: string | undefined): Tally {
    const tallies = this.#tallies
    const known = worker === undefined ? undefined : tallies.get(`${kind} ${worker}`)
    if (known) return known
    const hasRoom = this.isObserved && tallies.size < WORKERS_MAX
    const own =
      worker !== undefined && (hasRoom || this.watched.has(worker)) ? { worker } : undefined
    const key = `${kind} ${own?.worker ?? name}`
    const tally = tallies.get(key) ?? { name, kind, ...own, ...noTurns() }
    tallies.set(key, tally)
    return tally
  }
}

function countMethod(tally: Tally, method: string, end: 'answers' | 'refusals'): void {
  tally.methods ??= []
  const known = tally.methods.find((each) => each.method === method)
  if (known) known[end]++
  else if (tally.methods.length < METHODS_MAX)
    tally.methods.push({ method, answers: 0, refusals: 0, [end]: 1 })
}

/** The message, and the places in the code of authors. */
function describe(error: AriesError): string {
  const thrown = error.cause ?? error
  const stack =
    thrown instanceof Error && !(thrown instanceof AriesError) ? String(thrown.stack) : ''
  const places = stack.split('\n').filter((line) => {
    const place = /^\s+at .*?((?:file:\/\/|node:|\/)[^\s)]+)/.exec(line)?.[1]
    return place !== undefined && !place.startsWith('node:') && !isOwnModule(place)
  })
  return [messageOf(error), ...places].join('\n').slice(0, ERROR_LENGTH_MAX)
}
