/** Creates the workers and the task of a project from the exports of its main module. */

import { ENTRY_CLASS } from '../config/project.ts'
import { clientOf, setHeader } from '../worker/request.ts'
import { SURVIVES_ERRORS, type Task } from '../worker/task.ts'
import type { WorkerClass } from '../worker/worker.ts'
import { isForWebSocket } from '../worker/workers.ts'
import { keepGlobalsOfNode } from './global-scope.ts'
import { runEvent, waitUntil } from './http/event-context.ts'
import { incomingRequest } from './http/request.ts'
import { SocketWorker } from './http/socket-worker.ts'
import { setDefaults } from './http/web-socket.ts'
import { type ObjectClass, workerOf } from './object-worker.ts'
import {
  type Entrypoint,
  entrypointExport,
  entrypoints,
  rootOf,
  WorkerEntrypoint,
} from './rpc/entrypoints.ts'
import { assets, env, exports, settings } from './settings.ts'
import { storeWorkers } from './stores/index.ts'
import { tracing } from './tracing.ts'
import { has } from './wrangler/compatibility.ts'

/** Binary messages of WebSockets are blobs, as in browsers. */
const BLOBS = {
  since: '2026-03-17',
  on: 'websocket_standard_binary_type',
  off: 'no_websocket_standard_binary_type',
}
/** A close frame is answered automatically. */
const ANSWERED_CLOSES = {
  since: '2026-04-07',
  on: 'web_socket_auto_reply_to_close',
  off: 'web_socket_manual_reply_to_close',
}

type Handler = (request: Request, ...env: readonly object[]) => Response | Promise<Response>
type EntrypointClass = new (ctx: object, env: object) => { readonly fetch?: Handler }

export interface RunningProject {
  readonly classes: Readonly<Record<string, WorkerClass>>
  readonly task: Task
}

/** Runs `fetch` for WebSockets: their listeners stay in memory, which a task cannot do. */
class EntryWorker extends SocketWorker {
  protected answer(request: Request, over?: Promise<void>): Promise<Response> {
    return runEvent(this.context, () => entrypoints.get('default')!.fetch(request, {}), over)
  }
}

export function runProject(project: Readonly<Record<string, unknown>>): RunningProject {
  keepGlobalsOfNode()
  setDefaults({
    binaryType: has(BLOBS, settings.compatibility) ? 'blob' : 'arraybuffer',
    isHalfOpen: !has(ANSWERED_CLOSES, settings.compatibility),
  })
  const classes = new Map<string, WorkerClass>()
  for (const [name, exported] of Object.entries(settings.classes)) {
    classes.set(name, workerOf(project[exported] as ObjectClass))
  }
  classes.set(ENTRY_CLASS, EntryWorker)
  for (const [name, exported] of Object.entries(project)) {
    const entrypoint = entrypointOf(exported, name === 'default')
    if (!entrypoint) continue
    entrypoints.set(name, entrypoint)
    exports[name] = entrypointExport(name)
  }
  const task: Task = async (request, ctx) => {
    const client = clientOf(request)
    if (client) setHeader(request, 'cf-connecting-ip', client)
    if (isForWebSocket(request) && settings.bundle.main !== undefined) {
      return ctx.workers.get(ENTRY_CLASS, ctx.node).fetch(request)
    }
    const file = await assets?.answer(request)
    return file ?? runEvent(ctx, () => entrypoints.get('default')!.fetch(request, {}))
  }
  Object.assign(task, { [SURVIVES_ERRORS]: true })
  return { classes: { ...Object.fromEntries(classes), ...storeWorkers(settings.stores) }, task }
}

function entrypointOf(exported: unknown, isDefault: boolean): Entrypoint | undefined {
  if (typeof exported === 'object' && exported !== null) {
    return {
      root: (props) => ({ object: withContext(exported, props), isOpen: true }),
      fetch: (request, props) =>
        handlerIn(exported)(incomingRequest(request), env, contextOf(props)),
      handle: (name, event) => handlerOf(exported, name)(event, env, contextOf({})),
    }
  }
  if (typeof exported !== 'function') return undefined
  if (!isDefault && !(exported.prototype instanceof WorkerEntrypoint)) return undefined
  const make = (props: object) => new (exported as EntrypointClass)(contextOf(props), env)
  return {
    root: (props) => rootOf(make(props)),
    fetch: (request, props) => handlerIn(make(props))(incomingRequest(request)),
    handle: (name, event) => handlerOf(make({}), name)(event),
  }
}

function handlerOf(entry: object, name: string): (...args: readonly object[]) => unknown {
  const handler: unknown = Reflect.get(entry, name)
  if (typeof handler === 'function') return (...args) => handler.apply(entry, args) as unknown
  throw new TypeError(`Handler does not export a ${name}() function.`)
}

function handlerIn(entry: { readonly fetch?: Handler }): Handler {
  if (entry.fetch) return entry.fetch.bind(entry)
  throw new TypeError('Handler does not export a fetch() function.')
}

/** Wraps the handlers of a plain object, which get one argument of the caller, the bindings and the context. */
function withContext(exported: object, props: object): object {
  const members = Object.entries(exported).map(([name, member]: [string, unknown]) => {
    if (typeof member !== 'function') return [name, member]
    const handler = (...args: readonly unknown[]): unknown => {
      if (args.length === 1) return member.call(exported, args[0], env, contextOf(props))
      throw new TypeError(
        `"${name}" takes one argument, because it is not a method of a WorkerEntrypoint.`,
      )
    }
    return [name, handler]
  })
  return Object.fromEntries(members) as object
}

function contextOf(props: object): object {
  return {
    waitUntil,
    exports,
    props: copyOf(props),
    tracing,
    passThroughOnException: () => undefined,
  }
}

/** Each event gets its own data, so that none sees the changes of another. Stubs stay as they are. */
function copyOf(value: unknown, copies = new Map<object, object>()): unknown {
  if (typeof value !== 'object' || value === null) return value
  const prototype: unknown = Object.getPrototypeOf(value)
  if (!Array.isArray(value) && prototype !== Object.prototype && prototype !== null) return value
  const known = copies.get(value)
  if (known) return known
  const copy = (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>
  copies.set(value, copy)
  for (const name of Object.keys(copy)) copy[name] = copyOf(copy[name], copies)
  return copy
}
