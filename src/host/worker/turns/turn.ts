import { AsyncLocalStorage } from 'node:async_hooks'
import { AriesError } from '../../../base/errors.ts'
import { limitError } from '../../../base/limits.ts'
import type { Sample } from '../../../sickness/sampler.ts'
import type { Mail } from './mailbox.ts'

/** Codes of failures that the author's code did not cause. */
export const NOT_THE_WORKERS: ReadonlySet<string> = new Set([
  'ARIES_E_TIMEOUT',
  'ARIES_E_OVERLOADED',
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_STORE',
  'ARIES_E_KEY_REUSED',
  'ARIES_E_REPLY_TOO_LARGE',
  'ARIES_E_MIGRATE_FAILED',
  'ARIES_E_STATE_TOO_LARGE',
  'ARIES_E_DATABASE_FILE',
  'ARIES_E_CALL_UNKNOWN',
  'ARIES_E_ANSWER_TOO_LARGE',
])

/** Codes whose message refers clients to the log for the reason. */
export const EXPLAINED_IN_LOG: ReadonlySet<string> = new Set([
  'ARIES_E_MIGRATE_FAILED',
  'ARIES_E_DATABASE_FILE',
])

/** Output of a turn besides its result, for example a message to a session. */
export interface Output {
  /** The turn is committed. */
  release(): void
  /** The turn threw. */
  undo(): void
  /** The turn was over, but its record is withdrawn. The default is `undo`. */
  withdraw?(): void
  /** Returns what sends it again in a later turn. Call it before `withdraw`. */
  again?(): () => void
  /** The memory of its data. */
  readonly heldBytes?: number
}

const NO_MAIL: Mail = {
  arrivedMs: 0,
  abandoned: true,
  inOutage: 'waits',
  run: () => undefined,
  succeed: () => undefined,
  fail: () => undefined,
  moved: () => undefined,
}

/** `exclusive`: runs alone. `read`: changes nothing. `event` and `step`: see `interleaving.ts`. */
export type TurnKind = 'exclusive' | 'read' | 'event' | 'step'

/** One run of a worker's code. */
export class Turn {
  mail: Mail
  /** `formatWorkerId` of the worker. */
  readonly worker: string
  readonly startedMs: number
  readonly kind: TurnKind
  outputs: Output[] = []
  /** The last bytes that it sent to a client. A broadcast sends them again. */
  sentBytes: Uint8Array | undefined
  /** Its changes include those of the worker's `start`. */
  starts = false
  /** Its changes include those of the class's `migrate`. */
  migrates = false
  /** It deleted the worker. */
  deletes = false
  /** It changed hidden sections, such as those of alarms. */
  changedInternalSections = false
  /** It has given work to `waitUntil`. */
  hasBackgroundWork = false
  /** `SectionState.idleReads` at its end. */
  idleReads = 0
  /** The result is known. Code that still runs now runs outside the turn. */
  isOver = false
  /** Everything that the turn read is durable when this turn number is durable. */
  seq = 0
  /** The turn was aborted. Its code may still be running but has no effect. */
  isAborted = false
  /** It has reached `requestTimeoutMs`. */
  hasTimedOut = false
  /** An application goes on with the event, although its worker may leave. Its result needs no commit. */
  isDetached = false
  /** Set for the few turns by which the node is compared with its peers. */
  sample: Sample | undefined

  constructor(mail: Mail, worker: string, startedMs: number, kind: TurnKind) {
    this.kind = kind
    this.mail = mail
    this.worker = worker
    this.startedMs = startedMs
  }

  /** Timers of the turn keep this object alive, and must not keep the request alive too. */
  close(seq: number): void {
    this.isOver = true
    this.seq = seq
    this.mail = NO_MAIL
    this.outputs = []
    this.sentBytes = undefined
  }

  undo(): void {
    for (const output of this.outputs.splice(0)) output.undo()
    this.mail.undone?.()
  }
}

/** The turn that started the running code, also after an `await`. */
export const currentTurn: AsyncLocalStorage<Turn> = new AsyncLocalStorage()

const workerOutsideTurns = new AsyncLocalStorage<string>()

/** Calls code of a worker that belongs to no turn, so that the log names the worker for what that code leaves running. */
export function runOutsideTurns<T>(worker: string, code: () => T): T {
  return currentTurn.exit(() => workerOutsideTurns.run(worker, code))
}

/** The worker that started the running code. */
export function runningWorker(): string | undefined {
  return currentTurn.getStore()?.worker ?? workerOutsideTurns.getStore()
}

export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof (value as Promise<unknown> | undefined)?.then === 'function'
}

export function turnLimitText(ms: number): string {
  return `${ms} ms (requestTimeoutMs of its class)`
}

export function turnTimeout(message: string): AriesError {
  return limitError('host.requestTimeoutMs', 'ARIES_E_TIMEOUT', message)
}

export function timeout(message: string): AriesError {
  return new AriesError('ARIES_E_TIMEOUT', message)
}

/** The error of a turn whose mail the next owner of the worker handles again. */
export class GivenUp extends AriesError {
  constructor(message: string) {
    super('ARIES_E_NOT_OWNER', message)
  }
}

/** The running turns of one worker: either an exclusive one, or concurrent ones. */
export class RunningTurns {
  /** Whether the worker is an interleaving one. */
  readonly interleaves: boolean = false
  exclusive: Turn | undefined
  /** Reads, or the events of an interleaving worker. */
  readonly concurrent: Turn[] = []

  get size(): number {
    return this.exclusive ? 1 : this.concurrent.length
  }

  get all(): readonly Turn[] {
    return this.exclusive ? [this.exclusive] : [...this.concurrent]
  }

  /** How long the oldest turn has been running at `nowMs`. 0: no turn is running. */
  longestMs(nowMs: number): number {
    return nowMs - ((this.exclusive ?? this.concurrent[0])?.startedMs ?? nowMs)
  }

  has(turn: Turn): boolean {
    return this.exclusive === turn || this.concurrent.includes(turn)
  }

  /** Whether the running code, for example a timer, belongs to no turn. Its messages are sent in a new turn. */
  get isBetweenTurns(): boolean {
    const from = currentTurn.getStore()
    return !this.exclusive && (!from || (!from.isAborted && !this.concurrent.includes(from)))
  }

  /** The turn that may send messages now. Throws if there is none, or if the running code was aborted. */
  get sendingTurn(): Turn {
    const from = currentTurn.getStore()
    if (from?.isAborted) throw timeout(`the turn of ${from.worker} was aborted`)
    if (this.exclusive) return this.exclusive
    throw new AriesError(
      'ARIES_E_WORKER_FAILED',
      this.concurrent.length > 0
        ? 'with `readsMax` above 1, GET and HEAD requests cannot send messages'
        : 'a worker can send messages only within a turn',
    )
  }

  /** Commits nothing until the returned function is called. Undefined: a turn is committed as a whole anyway. */
  holdChanges(): (() => void) | undefined {
    return undefined
  }

  abortAll(): readonly Turn[] {
    const all = this.all
    for (const turn of all) {
      turn.isAborted = true
      turn.sample?.discard()
    }
    this.exclusive = undefined
    this.concurrent.length = 0
    return all
  }
}
