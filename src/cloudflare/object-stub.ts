/** Stubs of Durable Objects, which call the objects' workers. */
import { untilAborted } from '../base/abort.ts'
import type { WorkerHandle } from '../worker/calls.ts'
import { isForWebSocket } from '../worker/workers.ts'
import { wrongType } from './http/arguments.ts'
import { connectTo } from './http/connect.ts'
import { currentContext } from './http/event-context.ts'
import { outsideResponse } from './http/external.ts'
import { fetchFrom } from './http/request.ts'
import { DurableObjectId, idFromName, idFromString, uniqueId } from './object-id.ts'
import { CallOrder } from './rpc/call-order.ts'
import { CallerEnd } from './rpc/caller-end.ts'
import { reportedError, rethrow } from './rpc/errors.ts'
import type { Call, ObjectCalls } from './rpc/link.ts'
import { ServiceStub, withMembers } from './rpc/stub.ts'
import { type Path, type Reachable, targetOf } from './rpc/stub-target.ts'
import { registerKind } from './rpc/values.ts'

class DurableObjectStub extends ServiceStub {
  readonly id: DurableObjectId
  readonly name: string | undefined

  constructor(id: DurableObjectId) {
    super()
    this.id = id
    this.name = id.name
  }

  async fetch(input: Request | URL | string, init?: RequestInit): Promise<Response> {
    const object = targetOf(this)!.source as ObjectAddress
    return outsideResponse(await fetchFrom(object.fetch, input, init))
  }
}

function objectStub(className: string, id: DurableObjectId): DurableObjectStub {
  return withMembers(new DurableObjectStub(id), new ObjectAddress(className, id))
}

class ObjectAddress implements Reachable {
  readonly className: string
  readonly id: DurableObjectId
  readonly #lane = new CallOrder()
  #introduced: Promise<void> | undefined

  constructor(className: string, id: DurableObjectId) {
    this.className = className
    this.id = id
  }

  reach(path: Path, args?: readonly unknown[]): Promise<unknown> {
    return this.#call({ path }, args)
  }

  readonly fetch = async (request: Request, isWhole: boolean): Promise<Response> => {
    await this.#introduce()
    if (isForWebSocket(request)) {
      const id = { class: this.className, key: DurableObjectId.keyOf(this.id) }
      return connectTo(id, request).catch(rethrow).catch(this.#rethrow)
    }
    // As a header of HTTP, the hosts would take the key for theirs, and answer repetitions themselves.
    const isPlain = isWhole && !request.headers.has('idempotency-key')
    if (isPlain) return this.#worker().fetch(request).catch(rethrow).catch(this.#rethrow)
    const response = this.#call({ path: ['fetch'], fetches: true }, [request])
    return untilAborted(response as Promise<Response>, request.signal)
  }

  async #call(call: Call, args?: readonly unknown[]): Promise<unknown> {
    const introduced = this.#introduce()
    if (introduced) await introduced
    const end = new CallerEnd(this.#worker(), currentContext().links)
    return end.callObject(call, args, this.#lane).catch(this.#rethrow)
  }

  /** Sends the object its name first, if the key is a hash of it. */
  #introduce(): Promise<void> | undefined {
    const { name } = this.id
    if (name === undefined || DurableObjectId.keyOf(this.id) === name) return undefined
    this.#introduced ??= this.#worker()
      .call.named(name)
      .catch((error: unknown) => {
        this.#introduced = undefined
        return this.#rethrow(reportedError(error))
      })
    return this.#introduced
  }

  /** No timeout here: the called object limits the time of its events. */
  #worker(): WorkerHandle<ObjectCalls> {
    const worker = currentContext().workers.get<ObjectCalls>(
      this.className,
      DurableObjectId.keyOf(this.id),
    )
    return worker.with({ timeoutMs: Number.POSITIVE_INFINITY })
  }

  readonly #rethrow = (error: unknown): never => {
    const isRemote = error instanceof Error && 'remote' in error
    throw isRemote ? Object.assign(error, { durableObjectId: String(this.id) }) : error
  }
}

registerKind<DurableObjectStub, readonly [className: string, id: string, name: string | undefined]>(
  'object',
  {
    has: (value) => value instanceof DurableObjectStub,
    pack: (stub) => {
      const { className, id } = targetOf(stub)!.source as ObjectAddress
      return [className, String(id), id.name]
    },
    unpack: ([className, id, name]) => {
      const own = name === undefined ? idFromString(className, id) : idFromName(className, name)
      return objectStub(className, own)
    },
  },
)

/** `env.ROOM`: the objects of a class. */
export class DurableObjectNamespace {
  readonly #className: string

  constructor(className: string) {
    this.#className = className
  }

  idFromName(name: string): DurableObjectId {
    return idFromName(this.#className, String(name))
  }

  idFromString(text: string): DurableObjectId {
    return idFromString(this.#className, text)
  }

  newUniqueId(): DurableObjectId {
    return uniqueId(this.#className)
  }

  /** Jurisdictions have no effect: all data is in the cluster's store. */
  jurisdiction(): this {
    return this
  }

  getByName(name: string): object {
    return this.get(this.idFromName(name))
  }

  get(id: DurableObjectId): object {
    if (!(id instanceof DurableObjectId)) throw wrongType('id', 'DurableObjectId')
    return objectStub(this.#className, id)
  }
}
