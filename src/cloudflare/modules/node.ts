/** `cloudflare:node`: a server of `node:http` answers the requests of the project. */
import { contextOf, requestServer } from '../../worker/from-node.ts'
import type { TaskContext } from '../../worker/task.ts'
import { currentContext } from '../http/event-context.ts'
import { Server } from './http.ts'

type Port = number | { readonly port?: number | null }

export function httpServerHandler(server: Port | Server): object {
  if (server instanceof Server && !server.listening) server.listen()
  const port = portOf(server instanceof Server ? server.address()! : server)
  return {
    fetch: (request: Request, env: object, ctx: object) =>
      handleAsNodeRequest(port, request, env, ctx),
  }
}

export async function handleAsNodeRequest(
  at: Port,
  request: Request,
  env?: object,
  ctx?: object,
): Promise<Response> {
  const port = portOf(at)
  const server = Server.at(port)
  if (!server) throw new Error(`no server of node:http has called listen(${port})`)
  if (!server.listeners('request').includes(describe)) server.prependListener('request', describe)
  const cloudflare = { env, ctx, cf: Reflect.get(request, 'cf') }
  const context = { ...currentContext(), cloudflare }
  return requestServer(server, request, context as unknown as TaskContext)
}

/** Gives the request its member `cloudflare`. */
function describe(request: Parameters<typeof contextOf>[0]): void {
  Object.assign(request, { cloudflare: Reflect.get(contextOf(request), 'cloudflare') })
}

function portOf(at: Port): number {
  const port = Number(typeof at === 'object' ? at?.port : at)
  if (Number.isInteger(port) && port > 0) return port
  throw new TypeError(
    'this function needs a server of node:http, or the port on which such a server listens',
  )
}

export function connectHandler(): never {
  throw new Error(
    'a project cannot accept TCP connections; use a `tcp` listener with a `worker` instead',
  )
}

export { connectHandler as handleAsNodeConnection }
