/**
 * A link connects a caller and an object for functions, stubs and streams in arguments and results. Most calls have
 * none and need no link.
 *
 * The caller sends its messages as calls to the object's worker. The object sends its messages over a stream that the
 * caller keeps open, the result of `listen`. The link ends with that stream.
 */
import { limitReached } from '../../base/limits.ts'
import { answer, type Outcome } from './call.ts'
import type { CallPlace } from './call-order.ts'
import type { ReachableObject } from './members.ts'
import { StreamEnd } from './streams.ts'
import type { Remote } from './stub.ts'
import type { Path } from './stub-target.ts'
import type { PackedValue, StubTable } from './values.ts'

/** A call to an object, or to a stub that was passed over a link. */
export interface Call {
  readonly path: Path
  /** Undefined: reads the member. */
  readonly args?: PackedValue | undefined
  readonly link?: string | undefined
  /** Reference of the called stub. Undefined: the object itself. */
  readonly to?: number | undefined
  /** Calls the object's `fetch`, which is reserved otherwise. */
  readonly fetches?: true
  /** Place in the order of the calls through one stub. */
  readonly turn?: CallPlace
}

/** `link`: for the result. `isLost`: the call was not run, because its link does not exist any more. */
export type Answer = Outcome & { readonly link?: string; readonly isLost?: true }

/** Messages from an object to its caller. */
export type ObjectMessage =
  { readonly n: number; readonly call: Call } | { readonly released: number }

/** The methods of an object's worker for callers. Members of other versions call them, too. */
export interface ObjectCalls {
  rpc(call: Call): Promise<Answer>
  /** Sends an object its name, if the key is a hash of it. */
  named(name: string): Promise<void>
  /** Undefined: there is no such link. */
  listen(link: string, isNew: boolean): ReadableStream<ObjectMessage> | undefined
  /** Opens a stream that the object has passed. It is then independent of the link. */
  read(link: string, ref: number): ReadableStream | undefined
  answered(link: string, n: number, outcome: Outcome): void
  released(link: string, ref: number): void
}

/** Most references that one side may hold, and most unanswered calls. */
const REFERENCES_MAX = 10_000

export function checkCount(count: number): void {
  if (count < REFERENCES_MAX) return
  limitReached(
    'fixed.rpcReferences',
    'a caller and a Durable Object held too many RPC stubs and calls of each other',
  )
  throw new Error(
    `a caller and a Durable Object can hold ${REFERENCES_MAX} RPC stubs and calls of each other, and this limit is reached; dispose of unused stubs`,
  )
}

interface SharedObject {
  readonly root: ReachableObject
  readonly release: () => void
}

export abstract class LinkEnd implements StubTable {
  /** Created on demand, because most links need only one of these maps. */
  #exports: Map<number, SharedObject> | undefined
  #count = 0
  /** Listeners for broken stubs, by reference. */
  #broken: Map<number, ((reason: unknown) => void)[]> | undefined
  /** Why the link has ended. */
  protected reason: Error | undefined

  get hasExports(): boolean {
    return this.#exports !== undefined && this.#exports.size > 0
  }

  /** Whether the other side may read or write streams of this one. */
  protected get hasStreams(): boolean {
    return Array.from(this.#exports?.values() ?? []).some(
      ({ root }) => root.object instanceof StreamEnd,
    )
  }

  exportObject(root: ReachableObject, release: () => void): number {
    this.#exports ??= new Map()
    checkCount(this.#exports.size)
    this.#exports.set(++this.#count, { root, release })
    return this.#count
  }

  importObject(to: unknown): Remote {
    const ref = to as number
    let isReferenced = true
    return {
      reach: (path, args) => this.call(path, args, ref),
      release: () => {
        if (!isReferenced) return
        isReferenced = false
        this.#broken?.delete(ref)
        this.release(ref)
      },
      onBroken: (listener) => {
        this.#broken ??= new Map()
        if (this.reason) listener(this.reason)
        else this.#broken.set(ref, [...(this.#broken.get(ref) ?? []), listener])
      },
    }
  }

  /** Undefined if the other side has released it. */
  protected rootOf(ref: number): ReachableObject | undefined {
    return this.#exports?.get(ref)?.root
  }

  /** Runs a call of the other side to an object that was passed to it. */
  async run({ to, path, args }: Call): Promise<Outcome> {
    return answer(this.rootOf(to!) ?? { object: {}, isOpen: true }, path, args, this)
  }

  /** The other side has released a reference. */
  released(ref: number): void {
    const { release } = this.#exports?.get(ref) ?? {}
    this.#exports?.delete(ref)
    release?.()
  }

  end(reason: Error): void {
    if (this.reason) return
    this.reason = reason
    for (const ref of this.#exports?.keys() ?? []) this.released(ref)
    for (const listener of Array.from(this.#broken?.values() ?? []).flat()) listener(reason)
  }

  abstract call(path: Path, args: readonly unknown[] | undefined, to: number): Promise<unknown>
  /** Releases a reference of the other side. */
  protected abstract release(ref: number): void
}
