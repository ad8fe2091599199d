/** The servers of a member, with handlers of a test. Each ends with the test. */
import { Tokens } from '../../src/base/keys.ts'
import { Http1Server, MEMBER_LIMITS } from '../../src/host/http/http1-server.ts'
import { RpcServer } from '../../src/node/rpc-server.ts'
import { log } from './log.ts'
import { freePort } from './ports.ts'
import type { Teardown } from './teardown.ts'

type Handlers = ConstructorParameters<typeof Http1Server>[0]
type RpcDeps = ConstructorParameters<typeof RpcServer>[0]

/** The port of a host or a pool. */
export async function serveProcess(
  t: Teardown,
  handlers: Partial<Handlers>,
  tokens = new Tokens(),
  limits = MEMBER_LIMITS,
): Promise<{ server: Http1Server; port: number }> {
  const usual: Handlers = {
    request: (http) => http.send(200, ''),
    over: () => undefined,
    upgrade: () => 400,
    refuse: (http) => http.send(400, ''),
  }
  const server = new Http1Server({ ...usual, ...handlers }, limits, tokens)
  const port = await server.listen({ host: '127.0.0.1' }, 'a test')
  t.teardown(() => server.close())
  return { server, port }
}

/** The data port of a node, without files and jobs. */
export async function serveRpc(
  t: Teardown,
  deps: { handlers?: object } & Partial<Pick<RpcDeps, 'owners' | 'log'>>,
  tokens = new Tokens(),
): Promise<{ server: RpcServer; port: number }> {
  const server = new RpcServer({ handlers: {}, log, ...deps } as RpcDeps, { tokens })
  const port = await freePort()
  await server.start('127.0.0.1', port)
  t.teardown(() => server.stop())
  return { server, port }
}
