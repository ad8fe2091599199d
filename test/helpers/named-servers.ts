/** Servers that say who they are, each with a health check at a port of its own. */
import { createServer as createHttp, type RequestListener } from 'node:http'
import { createServer } from 'node:https'
import { ask, type Question } from './ask.ts'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'
import { pair } from './tls.ts'
import { until } from './until.ts'

/** Its body is its name, and `X-Seen` has the request. `/hang` gets no response while `hangs`, `/stream` half of one. */
export async function namedServer(t: Teardown, name: string, host = '127.0.0.1') {
  const state = { isUp: true, hangs: true, hung: 0 }
  const main = await listen(
    t,
    createHttp({ keepAliveTimeout: 0, maxHeaderSize: 65_536 }, ({ url, headers }, response) => {
      if (url === '/stream') response.write(name)
      else if (url === '/hang' && state.hangs) state.hung++
      else {
        response.setHeader('X-Seen', JSON.stringify({ ...headers, url: url!.slice(0, 200) }))
        response.setHeader('Set-Cookie', ['session=1; Path=/; SameSite=None', 'other=2; HttpOnly'])
        if (url === '/?login') response.setHeader('Location', '/login')
        response.statusCode = Number(headers['x-status'] ?? 200)
        response.end(name)
      }
    }),
    { host },
  )
  main.server.on('upgrade', (_, socket) =>
    socket.write('HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n'),
  )
  const check: RequestListener = (_, response) =>
    void response.writeHead(state.isUp ? 200 : 503).end()
  const checkPort = (await listen(t, createHttp({ keepAliveTimeout: 0 }, check), { host })).port
  const tlsCheckPort = (await listen(t, createServer(pair('shop'), check), { host })).port
  return Object.assign(state, main, {
    name,
    tcpUrl: main.url.replace('http', 'tcp'),
    checkPort,
    tlsCheckPort,
  })
}

export type NamedServer = Awaited<ReturnType<typeof namedServer>>

/** The name of the server that responds on a new connection, or else the status, or `closed`. */
export function whoAt({ port }: { readonly port: number }, question?: Question): Promise<string> {
  return ask(`http://127.0.0.1:${port}`, '/', question).then(
    ({ status, text }) => (status === 200 ? text : String(status)),
    () => 'closed',
  )
}

/** Resolves when 16 connections, which reach all shards, get exactly these results of `whoAt`. */
export function servedBy(at: { readonly port: number }, ...names: string[]): Promise<void> {
  return until(`${names.join(' and ')} at port ${at.port}`, async () => {
    const seen = [...new Set(await Promise.all(Array.from({ length: 16 }, () => whoAt(at))))].sort()
    if (seen.join() !== names.join()) throw new Error(`served by ${seen.join()}`)
    return true
  })
}
