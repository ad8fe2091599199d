/**
 * A task that waits for a server on its own machine, as for a database. Run as a program, it gives
 * the same answers with `node:http`.
 */
import { once } from 'node:events'
import { createServer, get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'

async function ask(path: string): Promise<{ status: number; body: string }> {
  const request = get({ host: '127.0.0.1', port: process.env['SERVER_PORT'], path })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  return { status: response.statusCode!, body: await text(response) }
}

export default async (request: Request): Promise<Response> => {
  const { status, body } = await ask(new URL(request.url).pathname)
  return new Response(body, { status })
}

if (import.meta.main) {
  createServer({ keepAliveTimeout: 120_000 }, async (request, response) => {
    const { status, body } = await ask(request.url!)
    response.statusCode = status
    response.end(body)
  }).listen(Number(process.argv[2]), '127.0.0.1')
}
