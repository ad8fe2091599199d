/** Schedules the code of one instance of an interleaving worker: see `EventScheduler`, and `interleaving.ts` for the terms. */
import { setImmediate } from 'node:timers'
import type { Clock, TimerHandle } from '../../../base/world.ts'
import type { EventScheduler, Savepoint } from '../../../worker/event-order.ts'
import { Gate } from './gate.ts'
import { currentTurn, turnLimitText, turnTimeout } from './turn.ts'

/** Limit for nested blocks. More are a mistake, and each takes memory. */
const DEPTH_MAX = 64

/** How long a step waits for the bodies of replies. The output of all events waits with it. */
const HOLD_MS_MAX = 100

/** The replies that a step waits for. */
interface Hold {
  count: number
  /** Set when the step would have ended without them. */
  timer?: TimerHandle
  isOver?: true
}

interface InstanceSchedulerDeps {
  /** `formatWorkerId` of the worker. */
  readonly worker: string
  readonly clock: Clock
  readonly limitMs: () => number
  readonly beginStep: () => void
  /** Ends the running step, unless `keepsStep`. */
  readonly endStep: () => void
  readonly savepoint: () => Savepoint
  readonly durable: () => Promise<void> | undefined
  readonly reset: (error: unknown) => void
}

export class InstanceScheduler implements EventScheduler {
  readonly gate: Gate = new Gate()
  onClose?: (() => void) | undefined
  /** How many blocks run or wait for others. */
  blocks = 0
  transactions = 0
  #pauses = 0
  /** By step. */
  readonly #holds = new WeakMap<object, Hold>()
  readonly #deps: InstanceSchedulerDeps
  #isClosed = false

  constructor(deps: InstanceSchedulerDeps) {
    this.#deps = deps
  }

  /**
   * Whether the running step must not end now: it would commit a part of a transaction or of what a paused event does,
   * or changes without their reply. `endStep` is called again when it may.
   */
  keepsStep(step: object): boolean {
    if (this.transactions + this.#pauses > 0) return true
    const hold = this.#holds.get(step)
    if (!hold || hold.count === 0 || hold.isOver) return false
    hold.timer ??= this.#deps.clock.after(HOLD_MS_MAX, () => {
      hold.isOver = true
      if (!this.#isClosed) this.#deps.endStep()
    })
    return true
  }

  /** Keeps the step open for a reply until the returned function is called. Other events go on: its body may need them. */
  hold(step: object): () => void {
    const hold = this.#holds.get(step) ?? { count: 0 }
    this.#holds.set(step, hold)
    hold.count++
    return () => {
      if (--hold.count === 0 && hold.timer) this.#endStepSoon()
    }
  }

  /** The code that runs now belongs to the same step. */
  #endStepSoon(): void {
    setImmediate(() => {
      if (!this.#isClosed) this.#deps.endStep()
    })
  }

  goOn(callback: () => void, isForBlocks = false): void {
    const event = isForBlocks ? currentTurn.getStore() : undefined
    this.gate.current.enter(() => {
      // Commits the changes from before the wait, if the event loop has not done so yet.
      this.#deps.endStep()
      callback()
    }, event)
  }

  async block<T>(work: () => Promise<T>): Promise<T> {
    const outer = this.gate.current
    if (outer.depth >= DEPTH_MAX) {
      throw new Error('blockConcurrencyWhile() calls are nested too deeply.')
    }
    this.blocks++
    const inner = await outer.block(currentTurn.getStore())
    // Earlier changes are not part of the block.
    this.#deps.endStep()
    try {
      const result = await this.#withTimeout(inner.run(work))
      // Waits for the microtasks of the work.
      await new Promise<void>((resolve) => inner.enterFirst(resolve))
      // A reply that follows at once is saved together with the changes.
      if (currentTurn.getStore()?.mail.keyed) this.#endStepSoon()
      else this.#deps.endStep()
      return result
    } catch (error) {
      this.reset(error)
      // The promise of a closed instance never settles, so its code stops here. Otherwise `start` fails.
      return this.#isClosed ? await new Promise<never>(() => undefined) : Promise.reject(error)
    } finally {
      this.blocks--
      inner.end()
      // The end of a step lets a waiting move continue.
      if (!this.#isClosed) this.#deps.beginStep()
    }
  }

  async #withTimeout<T>(work: Promise<T>): Promise<T> {
    const { worker, clock, limitMs } = this.#deps
    const ms = limitMs()
    const { promise: timedOut, reject } = Promise.withResolvers<never>()
    const timer = clock.after(ms, () =>
      reject(turnTimeout(`the worker ${worker} was blocked for over ${turnLimitText(ms)}`)),
    )
    try {
      return await Promise.race([work, timedOut])
    } finally {
      timer.cancel()
    }
  }

  async transaction<T>(work: (undo: () => void) => Promise<T>): Promise<T> {
    const outcome = await this.block(async () => {
      this.transactions++
      const point = this.savepoint()
      let isOver = false
      const end = (how: 'undo' | 'keep'): void => {
        if (isOver) return
        isOver = true
        point[how]()
      }
      const undo = (): void => end('undo')
      try {
        const value = await work(undo)
        end('keep')
        return { value }
      } catch (error) {
        undo()
        return { error }
      } finally {
        this.transactions--
        if (!this.#isClosed) this.#deps.endStep()
      }
    })
    if ('error' in outcome) throw outcome.error
    return outcome.value
  }

  pause(): () => void {
    const resume = this.gate.current.pause()
    this.#pauses++
    return () => {
      this.#pauses--
      resume()
      this.#endStepSoon()
    }
  }

  savepoint(): Savepoint {
    return this.#deps.savepoint()
  }

  whenDurable(): Promise<void> | undefined {
    return this.#deps.durable()
  }

  reset(error: unknown): void {
    if (!this.#isClosed) this.#deps.reset(error)
  }

  /** The worker is no longer here, but its code goes on until `close`. */
  leave(): void {
    this.onClose?.()
    this.onClose = undefined
  }

  /** The instance was replaced, or the worker is no longer here. Waiting code never continues. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.gate.close()
    this.onClose?.()
  }
}
