import { randomUUID } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import type { WorkerHandle } from '../../worker/calls.ts'
import { whenResumed } from '../http/event-context.ts'
import { resultOf } from './call.ts'
import { CallOrder } from './call-order.ts'
import { reportedError, rethrow } from './errors.ts'
import { type Answer, type Call, LinkEnd, type ObjectCalls, type ObjectMessage } from './link.ts'
import type { Remote } from './stub.ts'
import type { Path } from './stub-target.ts'
import { awaitParts, pack } from './values.ts'

/** The caller's end of a link. Each call has its own, for the stubs and streams in its arguments and result. */
export class CallerEnd extends LinkEnd {
  readonly #object: WorkerHandle<ObjectCalls>
  readonly #open: Set<object>
  /** Order of the calls to stubs that the object has passed. */
  #callOrder: CallOrder | undefined
  #link: string | undefined
  #running = 0
  /** Streams of the object that are being opened. */
  #opening = 0
  /** Number of stubs and streams received from the object. */
  #referenceCount = 0
  /** Messages of the object. Undefined: the object was not reached, and the link has ended. */
  #messages: Promise<ReadableStreamDefaultReader<ObjectMessage> | undefined> | undefined

  /** `open`: contains this end while the object may send calls, so that the event can end it. */
  constructor(object: WorkerHandle<ObjectCalls>, open: Set<object>) {
    super()
    this.#object = object
    this.#open = open
  }

  call(path: Path, args: readonly unknown[] | undefined, to: number): Promise<unknown> {
    this.#callOrder ??= new CallOrder()
    return this.callObject({ path, to }, args, this.#callOrder)
  }

  /** Calls the object, or one of its stubs. `callOrder`: that of the stub. */
  async callObject(
    call: Call,
    args: readonly unknown[] | undefined,
    callOrder: CallOrder,
  ): Promise<unknown> {
    if (this.reason) throw this.reason
    const turn = callOrder.next()
    this.#running++
    try {
      let packed = args && pack(args, this)
      // Without asynchronous parts, the call is sent synchronously.
      if (packed?.parts) packed = await awaitParts(packed)
      return resultOf(await this.#request({ ...call, args: packed, turn }), this)
    } finally {
      callOrder.answered(turn)
      this.#running--
      this.#endIfIdle()
    }
  }

  override importObject(to: unknown): Remote {
    this.#referenceCount++
    this.#messages ??= this.#listen(false)
    return super.importObject(to)
  }

  readonly read = async (ref: unknown): Promise<ReadableStream> => {
    this.#running++
    this.#opening++
    try {
      const stream = await this.#object.call.read(this.#link!, ref as number).catch(rethrow)
      if (stream) return stream
      throw linkLost()
    } finally {
      this.#opening--
      this.#running--
      this.#endIfIdle()
    }
  }

  /** The caller's event has ended. Open streams continue. */
  endStubs(): void {
    if (!this.hasStreams && this.#opening === 0)
      this.end(
        new Error(
          'This RPC stub can no longer be used, because the request or event that received it is over.',
        ),
      )
  }

  override end(reason: Error): void {
    super.end(reason)
    this.#open.delete(this)
    this.#messages?.then((messages) => messages?.cancel()).catch(() => undefined)
  }

  protected release(ref: number): void {
    this.#referenceCount--
    this.#endIfIdle()
    if (!this.reason) this.#object.call.released(this.#link!, ref).catch(() => undefined)
  }

  async #request(call: Call): Promise<Answer> {
    if (this.hasExports && !this.#messages) {
      this.#link = randomUUID()
      this.#messages = this.#listen(true)
      await this.#messages
      if (this.reason) throw this.reason
    }
    const answered = await this.#object.call.rpc({ ...call, link: this.#link }).catch(rethrow)
    this.#link ??= answered.link
    if (!answered.isLost) return answered
    if (call.to === undefined) {
      // The object has moved since the link was opened, and the call was not run there.
      this.#messages = undefined
      return this.#request(call)
    }
    this.end(linkLost())
    throw this.reason
  }

  async #listen(isNew: boolean): Promise<ReadableStreamDefaultReader<ObjectMessage> | undefined> {
    const link = this.#link!
    this.#open.add(this)
    try {
      const messages = await this.#object.call.listen(link, isNew).catch(rethrow)
      if (!messages) throw linkLost()
      const reader = messages.getReader()
      void this.#receive(reader).then(
        () => this.#cutOff(link, linkLost()),
        (error) => this.#cutOff(link, error),
      )
      return reader
    } catch (error) {
      this.#cutOff(link, error)
      return undefined
    }
  }

  async #receive(messages: ReadableStreamDefaultReader<ObjectMessage>): Promise<void> {
    for (;;) {
      const { done, value } = await messages.read()
      if (done) return
      // Scheduled like other events of the caller.
      await whenResumed(setImmediate())
      if ('released' in value) {
        this.released(value.released)
        this.#endIfIdle()
      } else void this.#answer(value.n, value.call)
    }
  }

  async #answer(n: number, call: Call): Promise<void> {
    const link = this.#link!
    const outcome = await this.run(call)
    if (this.reason) return
    await this.#object.call.answered(link, n, outcome).catch((error) => this.#cutOff(link, error))
  }

  #cutOff(link: string, reason: unknown): void {
    if (link === this.#link) this.end(reportedError(reason) as Error)
  }

  #endIfIdle(): void {
    if (this.#messages && this.#running === 0 && this.#referenceCount === 0 && !this.hasExports)
      this.end(linkLost())
  }
}

function linkLost(): Error {
  const message =
    'This RPC stub can no longer be used, because its Durable Object has moved, restarted or ended.'
  return Object.assign(new Error(message), { retryable: true })
}
