/** The classes whose methods others can call, and stubs of entrypoints. These run in the process of their caller. */

import { untilAborted } from '../../base/abort.ts'
import { toOptions } from '../http/arguments.ts'
import { fetchFrom } from '../http/request.ts'
import { LocalObject } from './local.ts'
import type { ReachableObject } from './members.ts'
import { withoutOverrides } from './overrides.ts'
import { ServiceStub, withMembers } from './stub.ts'
import type { Path, Reachable } from './stub-target.ts'
import { targetOf } from './stub-target.ts'
import { registerKind } from './values.ts'

class Callable {
  protected readonly ctx: object
  protected readonly env: object

  constructor(ctx: object, env: object) {
    this.ctx = ctx
    this.env = env
  }
}

export class DurableObject extends Callable {}
export class WorkerEntrypoint extends Callable {}
/** Can be extended, but Workflows are not supported. */
export class WorkflowEntrypoint extends Callable {}

/** Methods that only the runtime calls. */
const RESERVED: ReadonlySet<string> = new Set([
  'alarm',
  'connect',
  'constructor',
  'dup',
  'fetch',
  'webSocketClose',
  'webSocketError',
  'webSocketMessage',
])

export function rootOf(instance: object): ReachableObject {
  if (instance instanceof Callable) return { object: instance, isOpen: false, reserved: RESERVED }
  throw new TypeError(
    'The receiving Durable Object does not support RPC, because its class does not extend `DurableObject` of "cloudflare:workers".',
  )
}

/** An exported entrypoint of the main module. Each event creates its own instance. */
export interface Entrypoint {
  root(props: object): ReachableObject
  fetch(request: Request, props: object): Response | Promise<Response>
  /** Calls a handler that only the runtime calls, such as `scheduled`. */
  handle(name: string, event: object): unknown
}

/** Export name → entrypoint. */
export const entrypoints: Map<string, Entrypoint> = new Map()

class EntrypointStub extends ServiceStub {
  async fetch(input: Request | URL | string, init?: RequestInit): Promise<Response> {
    const { entrypoint, props } = targetOf(this)!.source as EntrypointAddress
    const send = async (request: Request): Promise<Response> => {
      const { signal } = request
      signal.throwIfAborted()
      return untilAborted(
        Promise.resolve(withoutOverrides(() => entrypoint.fetch(request, props))),
        signal,
      )
    }
    return fetchFrom(send, input, init)
  }
}

class EntrypointAddress implements Reachable {
  readonly name: string
  readonly props: object

  constructor(name: string, props: object) {
    this.name = name
    this.props = props
  }

  get entrypoint(): Entrypoint {
    const found = entrypoints.get(this.name)
    if (found) return found
    throw new Error(`the project exports no entrypoint "${this.name}"`)
  }

  async reach(path: Path, args?: readonly unknown[]): Promise<unknown> {
    return withoutOverrides(() =>
      new LocalObject(this.entrypoint.root(this.props)).reach(path, args),
    )
  }
}

export function entrypointStub(name: string, props: object = {}): ServiceStub {
  return withMembers(new EntrypointStub(), new EntrypointAddress(name, props))
}

/** An entry of `ctx.exports`: a stub that can be called to create stubs with `props`. */
export function entrypointExport(name: string): ServiceStub {
  const make = (options?: { readonly props?: object }): ServiceStub => {
    return entrypointStub(name, toOptions(options, 'options').props)
  }
  Object.setPrototypeOf(make, EntrypointStub.prototype)
  return withMembers(make, new EntrypointAddress(name, {}))
}

registerKind<ServiceStub, readonly [name: string, props: object]>('entrypoint', {
  has: (value) => value instanceof EntrypointStub,
  pack: (stub) => {
    const { name, props } = targetOf(stub)!.source as EntrypointAddress
    return [name, props]
  },
  unpack: ([name, props]) => entrypointStub(name, props),
})
