/** A point to which a worker's changes can be undone. Call one of its methods, after those of later savepoints. */
export interface Savepoint {
  undo(): void
  /** Throws if the changes cannot be committed. */
  keep(): void
}

/** Orders the events of an instance, for a runtime with its own asynchronous functions. */
export interface EventScheduler {
  /** See `Worker.blockConcurrencyWhile`. */
  block<T>(work: () => Promise<T>): Promise<T>
  /**
   * Calls `resume` when the running code may continue after an external operation. `isForBlocks`: a block of the same
   * event may depend on it without containing it, for example because it reads a stream.
   */
  goOn(resume: () => void, isForBlocks?: boolean): void
  /** Like `block`, but if the work fails, only its changes are undone. `undo` undoes them earlier. */
  transaction<T>(work: (undo: () => void) => Promise<T>): Promise<T>
  savepoint(): Savepoint
  /** For an internal wait: no event runs and nothing is committed until the returned function is called. */
  pause(): () => void
  /** Resolves when all earlier changes are stored. Undefined: they are. */
  whenDurable(): Promise<void> | undefined
  /** Restarts the worker from its stored state. Running and waiting events fail with the error. */
  reset(error: unknown): void
  /** Called when the worker no longer uses this instance. */
  onClose?: (() => void) | undefined
}

/**
 * Static member of interleaving classes: name of the method that receives the answers to requests of running events.
 * It runs at once, even while no other event may begin, so it must only pass the answer on.
 */
export const ANSWER_METHOD: unique symbol = Symbol('the method for answers')

/** A static member: an alarm of this class is dropped after its quick retries, as that of a Durable Object is. */
export const DROPS_FAILED_ALARMS: unique symbol = Symbol('drops failed alarms')

/**
 * Method of an instance: the worker is about to leave, and only waits for its running events. It runs outside of them, so
 * it must only end those that would wait for long. Registered, because the class may stem from another copy of Aries.
 */
export const END_WAITS: unique symbol = Symbol.for('aries.endWaits')
