/**
 * Proxies in Node for the benchmark `front`: http-proxy with and without an agent, @fastify/http-proxy, and
 * one that forwards bytes without parsing them. The last one measures the cost of Node's sockets,
 * which is the minimum for any proxy in Node.
 */
import { readFileSync } from 'node:fs'
import { Agent, createServer } from 'node:http'
import { createSecureServer, type ServerHttp2Stream } from 'node:http2'
import { createServer as createHttpsServer } from 'node:https'
import { connect, createServer as createTcpServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import httpProxy from 'http-proxy'
import { DirectWriter, setReader } from '../../src/net/sockets.ts'
import { requirePeer } from '../peer-modules.ts'
import type { Setup } from './configs.ts'

export type NodeProxy = 'http-proxy' | 'http-proxy with agent' | 'fastify' | 'bytes unread'

const HOST = '127.0.0.1'

async function listenHttpProxy({ ports, origin, certificate }: Setup, keepsAlive: boolean) {
  const agent = keepsAlive ? new Agent({ keepAlive: true, maxSockets: 1_024 }) : undefined
  const target = `http://${HOST}:${origin.http[0]}`
  const proxy = httpProxy.createProxyServer({
    target,
    xfwd: true,
    ws: true,
    ...(agent && { agent }),
  })
  proxy.on('error', (_error, _request, response) => (response as Duplex).destroy())
  const cert = readFileSync(certificate.cert)
  const key = readFileSync(certificate.key)
  const servers = [
    { server: createServer((request, response) => proxy.web(request, response)), port: ports.http },
    {
      server: createHttpsServer({ cert, key }, (request, response) => proxy.web(request, response)),
      port: ports.https,
    },
  ]
  for (const { server, port } of servers) {
    server.on('upgrade', (request, socket, head) => proxy.ws(request, socket, head))
    await new Promise<void>((done) => server.listen({ port, host: HOST, backlog: 1_024 }, done))
  }
}

interface Fastify {
  register(plugin: unknown, options: object): void
  listen(at: object): Promise<unknown>
}

async function listenFastify({ ports, origin, certificate }: Setup): Promise<void> {
  const fastify = requirePeer('fastify') as (options: object) => Fastify
  const plugin = requirePeer('@fastify/http-proxy')
  const https = {
    cert: readFileSync(certificate.cert),
    key: readFileSync(certificate.key),
    allowHTTP1: true,
  }
  const apps = [
    { app: fastify({}), port: ports.http },
    { app: fastify({ http2: true, https }), port: ports.https },
  ]
  for (const { app, port } of apps) {
    app.register(plugin, {
      upstream: `http://${HOST}:${origin.http[0]}`,
      websocket: true,
      undici: { connections: 128, pipelining: 1 },
    })
    await app.listen({ port, host: HOST, backlog: 1_024 })
  }
}

/**
 * Each client has its own connection to the origin while it is connected. A client that closes gets
 * one answer, and each stream of HTTP/2, too: the connection to the origin is then free for others.
 */
async function listenUnread({ ports, origin, certificate }: Setup): Promise<void> {
  const idle: Upstream[] = []
  const take = (): Upstream => idle.pop() ?? new Upstream(origin.http[0]!)
  const server = createTcpServer({ noDelay: true }, (client) => {
    const upstream = take()
    const writer = new DirectWriter(client)
    let closes = false
    upstream.answered = (chunk) => {
      writer.write(chunk)
      if (closes) writer.end()
    }
    setReader(client, (chunk) => {
      closes = chunk.includes('Connection: close')
      upstream.writer.write(closes ? REQUEST : chunk)
    })
    client.on('error', () => client.destroy())
    client.on('close', () => {
      upstream.answered = undefined
      if (closes) idle.push(upstream)
      else upstream.socket.destroy()
    })
  })
  const cert = readFileSync(certificate.cert)
  const key = readFileSync(certificate.key)
  const http2 = createSecureServer({ cert, key }, () => {})
  http2.on('stream', (stream: ServerHttp2Stream) => {
    const upstream = take()
    upstream.answered = (chunk) => {
      upstream.answered = undefined
      idle.push(upstream)
      if (stream.destroyed) return
      stream.respond({ ':status': 200 })
      stream.end(chunk)
    }
    stream.on('error', () => {})
    upstream.writer.write(REQUEST)
  })
  for (const { on, port } of [
    { on: server, port: ports.http },
    { on: http2, port: ports.https },
  ]) {
    await new Promise<void>((done) => on.listen({ port, host: HOST, backlog: 1_024 }, done))
  }
}

const REQUEST = `GET /small HTTP/1.1\r\nHost: ${HOST}\r\n\r\n`

class Upstream {
  readonly socket: Socket
  readonly writer: DirectWriter
  answered: ((chunk: Buffer) => void) | undefined

  constructor(port: number) {
    this.socket = connect({ port, host: HOST, noDelay: true })
    this.writer = new DirectWriter(this.socket)
    this.socket.on('error', () => this.socket.destroy())
    this.socket.once('connect', () => setReader(this.socket, (chunk) => this.answered?.(chunk)))
  }
}

const [name, setup] = JSON.parse(process.argv[2]!) as [NodeProxy, Setup]
if (name === 'fastify') await listenFastify(setup)
else if (name === 'bytes unread') await listenUnread(setup)
else await listenHttpProxy(setup, name === 'http-proxy with agent')
process.send!('ready')
process.on('disconnect', () => process.exit(0))
