/** The object's end of a link. */
import { whenResumed } from '../http/event-context.ts'
import { type Outcome, resultOf } from './call.ts'
import { checkCount, LinkEnd, type ObjectMessage } from './link.ts'
import { ReadEnd } from './streams.ts'
import type { Path } from './stub-target.ts'
import { awaitParts, pack } from './values.ts'

export class ObjectEnd extends LinkEnd {
  onEnd: (() => void) | undefined
  readonly #waiting = new Map<number, (outcome: Outcome | Error) => void>()
  #count = 0
  #caller: ReadableStreamDefaultController<ObjectMessage> | undefined

  listen(): ReadableStream<ObjectMessage> {
    return new ReadableStream({
      start: (caller) => {
        this.#caller = caller
      },
      cancel: () => {
        this.#caller = undefined
        this.end(new Error('The RPC session is closed, because its caller has ended.'))
      },
    })
  }

  /** Ends the link if the caller has not called `listen`: it may not have received the result. */
  endIfUnused(): void {
    if (!this.#caller)
      this.end(new Error('The RPC call was cancelled, because the caller does not use the result.'))
  }

  /** Hands a stream over to the caller, which reads it directly. Ends the link if nothing else needs it. */
  takeStream(ref: number): ReadableStream | undefined {
    const stream = ReadEnd.take(this.rootOf(ref)?.object)
    this.released(ref)
    if (!this.#caller && !this.hasExports)
      this.end(new Error('The RPC session is closed, because no stub or stream uses it any more.'))
    return stream
  }

  async call(path: Path, args: readonly unknown[] | undefined, to: number): Promise<unknown> {
    if (this.reason) throw this.reason
    checkCount(this.#waiting.size)
    let packed = args && pack(args, this)
    if (packed?.parts) packed = await awaitParts(packed)
    const call = { path, args: packed, to }
    const n = ++this.#count
    const { promise, resolve } = Promise.withResolvers<Outcome | Error>()
    this.#waiting.set(n, resolve)
    this.#caller?.enqueue({ n, call })
    const outcome = await whenResumed(promise, true)
    if (outcome instanceof Error) throw outcome
    return resultOf(outcome, this)
  }

  answered(n: number, outcome: Outcome): void {
    this.#waiting.get(n)?.(outcome)
    this.#waiting.delete(n)
  }

  override end(reason: Error): void {
    if (this.reason) return
    super.end(reason)
    for (const resolve of this.#waiting.values()) resolve(reason)
    this.#waiting.clear()
    this.#caller?.close()
    this.#caller = undefined
    this.onEnd?.()
  }

  protected release(ref: number): void {
    this.#caller?.enqueue({ released: ref })
  }
}
