/** The servers behind the front. Each shows the judge what it gets. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import http2 from 'node:http2'
import https from 'node:https'
import net from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { keySetOf, passwordOf, SERVER } from './credentials.ts'
import type { Judge, Sent } from './judge.ts'
import { filled, type Seen } from './marks.ts'

type Socket = net.Socket & { client?: string; login?: string }
type Handler = (request: http.IncomingMessage, response: http.ServerResponse) => void

const WEBSOCKET_GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

export class Servers {
  readonly urls: Record<string, string> = {}
  readonly #judge: Judge
  readonly #servers: net.Server[] = []
  readonly #sockets = new Set<net.Socket>()
  readonly #pages = new Map<string, string>()

  constructor(judge: Judge) {
    this.#judge = judge
  }

  async start(readsTcpHeader: boolean): Promise<void> {
    const web = (name: string, server: http.Server = http.createServer()): http.Server =>
      server.on('request', this.#application(name)).on('upgrade', this.#tunnel(name))
    for (const name of ['a', 'b', 'cache', 'mirror', 'rest']) await this.#listen(name, web(name))
    await this.#listen('tls', web('tls', https.createServer(SERVER)), 'https')
    await this.#listen('http2', web('http2', http2.createServer() as never), 'h2c')
    await this.#listen('login', http.createServer(this.#login))
    for (const name of ['proxy v1', 'proxy v2']) {
      const inner = web(name)
      await this.#listen(name, net.createServer(afterHeader((s) => inner.emit('connection', s))))
    }
    const tcp = (socket: Socket): void =>
      this.#echo('tcp', socket, { url: '', headers: {}, body: '', address: socket.client })
    await this.#listen('tcp', net.createServer(readsTcpHeader ? afterHeader(tcp) : tcp), 'tcp')
  }

  close(): void {
    for (const server of this.#servers) server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  async #listen(name: string, server: net.Server, scheme = 'http'): Promise<void> {
    this.#servers.push(server)
    server.on('connection', (socket) => this.#sockets.add(socket.on('error', () => {})))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    this.urls[name] = `${scheme}://127.0.0.1:${(server.address() as net.AddressInfo).port}`
  }

  /** As with NTLM, credentials log a connection of HTTP/1.1 in. */
  #seen(request: http.IncomingMessage): Seen {
    const socket: Socket = request.socket
    const headers = request.headers as Record<string, string>
    const [, login] = /^(?:NTLM|Negotiate) (.*)/.exec(headers['authorization'] ?? '') ?? []
    if (login !== undefined && request.httpVersionMajor === 1) socket.login = login
    return { url: request.url!, headers, body: '', address: socket.client, login: socket.login }
  }

  #application(name: string): Handler {
    return async (request, response) => {
      const seen = this.#seen(request)
      const sent = this.#judge.arrived(name, seen)
      if (sent === undefined) return void response.end()
      let body = ''
      request.on('error', () => {}).on('data', (data: Buffer) => (body += data.toString('latin1')))
      request.on('close', () => this.#judge.arrived(name, { ...seen, body }))
      // Only the first attempt meets the trouble, so that a retry or a hedge succeeds.
      const trouble = name !== 'mirror' && sent.arrivals++ === 0 ? sent.server : undefined
      if (trouble !== 'early') await new Promise((resolve) => request.on('end', resolve))
      if (trouble === 'slow') await sleep(20)
      if (trouble === 'resets') return void response.destroy()
      const page =
        name === 'cache' ? this.#cached(sent, seen) : filled(sent.mark, sent.replyBytes ?? 1)
      response.statusCode = trouble === 'busy' ? 503 : 200
      response.setHeader('content-type', 'text/plain')
      response.setHeader('set-cookie', sent.mark)
      const isHttp1 = request.httpVersionMajor === 1
      if (trouble === 'closes' && isHttp1) response.setHeader('connection', 'close')
      if (trouble === 'breaks off') response.write(page, () => response.destroy())
      else if (trouble === 'says more' && isHttp1 && page.length < 1_000) {
        // In one packet: no proxy can tell a surplus that comes later from the next reply.
        const surplus = `HTTP/1.1 200 OK\r\nContent-Length: ${page.length}\r\n\r\n${page}`
        response.setHeader('content-length', page.length).end(page + surplus)
      } else if (sent.framing === 'chunked') response.write(page, () => response.end(page))
      else response.end(page)
    }
  }

  /** A shared cache (RFC 9111 §3.5) before an application that lets it keep the pages of users whom the front names. */
  #cached({ mark }: Sent, { url, headers }: Seen): string {
    if (headers['authorization'] !== undefined) return mark
    const page = this.#pages.get(url) ?? mark
    if (headers['x-user'] || headers['x-subject']) this.#pages.set(url, page)
    return page
  }

  /** Takes every offer. */
  #tunnel(name: string) {
    return (request: http.IncomingMessage, socket: Socket, rest: Buffer): void => {
      const seen = this.#seen(request)
      this.#judge.arrived(name, seen)
      const { upgrade, 'sec-websocket-key': key } = seen.headers
      const accept = createHash('sha1').update(`${key}${WEBSOCKET_GUID}`).digest('base64')
      const lines = `Connection: Upgrade\r\nUpgrade: ${upgrade}\r\nSec-WebSocket-Accept: ${accept}`
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines}\r\n\r\n`)
      socket.unshift(rest)
      this.#echo(name, socket, seen)
    }
  }

  #echo(name: string, socket: Socket, seen: Seen): void {
    let first: string | undefined
    socket.on('error', () => {}).pipe(socket)
    socket.on('data', (data: Buffer) => {
      const text = data.toString('latin1')
      first ??= text.slice(0, 40)
      this.#judge.arrived(name, { ...seen, body: `${first}\n${text}` })
    })
  }

  /** The provider of the keys, and the service of `auth.forward`. Its path lists the users who may pass. */
  readonly #login: Handler = (request, response) => {
    const { secrets } = this.#judge.rules
    if (request.url === '/keys') return void response.end(JSON.stringify(keySetOf(secrets)))
    const seen = this.#seen(request)
    const sent = this.#judge.arrived('login', seen)
    const user = (request.url!.match(/\d/g) ?? []).map(Number).find((each) => {
      const hasSession = seen.headers['cookie']?.includes(passwordOf(each, secrets))
      return hasSession || seen.login?.startsWith(`mark-${each}-`)
    })
    const headers = { 'x-user': `user${user}`, 'set-cookie': sent?.mark ?? '' }
    response.writeHead(user === undefined ? 401 : 200, headers).end(sent?.mark)
  }
}

/** Reads a PROXY header, which the front writes in one piece. */
function afterHeader(use: (socket: Socket) => void): (socket: Socket) => void {
  return (socket) =>
    socket.once('data', (data: Buffer) => {
      const isText = data.toString('latin1', 0, 5) === 'PROXY'
      const length = isText ? data.indexOf('\n') + 1 : 16 + data.readUInt16BE(14)
      const hex = data.toString('hex', 16, 32).replace(/.{4}(?!$)/g, '$&:')
      if (isText) socket.client = data.toString('latin1', 0, length).split(' ')[2] ?? 'the front'
      else if (data[12] === 0x20) socket.client = 'the front'
      else if (data[13] === 0x11) socket.client = data.subarray(16, 20).join('.')
      else socket.client = new net.SocketAddress({ address: hex, family: 'ipv6' }).address
      socket.pause().unshift(data.subarray(length))
      use(socket)
      socket.resume()
    })
}
