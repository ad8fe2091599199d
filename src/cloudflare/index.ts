/** The module `cloudflare:workers`, and the globals for the project's bundle. */
import './rpc/http-kinds.ts'
import './rpc/streams.ts'
import { overridable } from './rpc/overrides.ts'
import * as own from './settings.ts'

export { ariesGlobals } from './global-scope.ts'
export * from './globals.ts'
export { waitUntil } from './http/event-context.ts'
export { runProject } from './project.ts'
export { DurableObject, WorkerEntrypoint, WorkflowEntrypoint } from './rpc/entrypoints.ts'
export { RpcStub } from './rpc/local.ts'
export { RpcTarget } from './rpc/members.ts'
export { withEnv, withEnvAndExports, withExports } from './rpc/overrides.ts'
export { RpcPromise, RpcProperty, ServiceStub } from './rpc/stub.ts'
export { configure } from './settings.ts'
export { tracing } from './tracing.ts'

export const env: Record<string, unknown> = overridable('env', own.env)
export const exports: Record<string, unknown> = overridable('exports', own.exports)

/** Responses are not cached, so nothing is left after a purge. */
export const cache = { purge: async () => ({ success: true, errors: [] }) }

export function abortIsolate(): never {
  throw new Error('abortIsolate() is not supported; `ctx.abort()` resets an object')
}

export function restore(): never {
  throw new Error('restore() is not supported: stubs cannot be stored')
}
