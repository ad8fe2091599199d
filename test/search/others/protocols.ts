/** The client's side of HTTP/1.1, HTTP/2 and tunnels. Each fills a reply as it arrives. */
import { once } from 'node:events'
import http2 from 'node:http2'
import type { Duplex } from 'node:stream'
import { HOST } from './credentials.ts'
import type { Reply, Sent } from './judge.ts'
import { filled } from './marks.ts'
import type { Message } from './message.ts'

export interface Connection {
  /** Writes the request before it returns. */
  send(sent: Sent, message: Message, reply: Reply): Promise<void>
  readonly isOpen: () => boolean
}

class Reader {
  text = ''
  hasEnded = false
  #wake = (): void => {}

  constructor(stream: Duplex) {
    stream.on('data', (data: Buffer) => {
      this.text += data.toString('latin1')
      this.#wake()
    })
    for (const event of ['end', 'close', 'error']) {
      stream.on(event, () => {
        this.hasEnded = true
        this.#wake()
      })
    }
  }

  /** Returns so many bytes, or those up to and with a text. At the end of the stream, it returns what is left. */
  async read(end: number | string): Promise<string> {
    const find = (): number => (typeof end === 'number' ? end : this.text.indexOf(end) + end.length)
    const isThere = () =>
      typeof end === 'number' ? this.text.length >= end : this.text.includes(end)
    while (!isThere() && !this.hasEnded) await new Promise<void>((wake) => (this.#wake = wake))
    const taken = isThere() ? this.text.slice(0, find()) : this.text
    this.text = this.text.slice(taken.length)
    return taken
  }
}

/** Sends marks and reads their echo. The mask of the WebSocket frames is zero, so that servers can read the marks. */
async function talk(stream: Duplex, reader: Reader, sent: Sent, reply: Reply, rounds = 3) {
  const text = filled(sent.mark, (sent.bodyBytes ?? 0) + (sent.offer ? 2_000 : 100)).slice(
    0,
    60_000,
  )
  const head = Buffer.from([0x81, 0xfe, text.length >> 8, text.length & 255, 0, 0, 0, 0])
  const bytes = Buffer.from(text)
  const message = sent.offer === 'websocket' ? Buffer.concat([head, bytes]) : bytes
  for (let round = 0; round < rounds && !reader.hasEnded; round++) {
    stream.write(message)
    if (sent.leaves) return
    // A client that waited for each echo would never send while the front is busy.
    await new Promise(setImmediate)
  }
  reply.body = await reader.read(text.length * rounds)
}

export function tcp(socket: Duplex, rounds?: number): Connection {
  const send: Connection['send'] = async (sent, _, reply) => {
    await talk(socket, new Reader(socket), sent, reply, rounds)
    if (reply.body.includes(sent.mark)) reply.status = 101
  }
  return { send, isOpen: () => false }
}

export function http1(socket: Duplex): Connection {
  const reader = new Reader(socket)
  let isKept = true
  let last = Promise.resolve()
  const receive = async (sent: Sent, reply: Reply): Promise<void> => {
    if (sent.leaves && sent.leaves !== 'in the reply') return
    let head: string
    do head = await reader.read('\r\n\r\n')
    while (head.startsWith('HTTP/1.1 100'))
    reply.status = Number(/^HTTP\/1\.1 (\d+)/.exec(head)?.[1] ?? 0)
    const { headers } = reply
    for (const [, name, value] of head.matchAll(/^(\S+): (.*)/gm))
      headers[name!.toLowerCase()] = value!
    headers[':head'] = head
    if (headers['connection'] === 'close') isKept = false
    if (reply.status === 101) await talk(socket, reader, sent, reply)
    else if (sent.leaves) return
    else if (headers['transfer-encoding']) {
      for (let size = 1; size > 0; await reader.read(2)) {
        size = Number.parseInt(await reader.read('\r\n'), 16) || 0
        reply.body += await reader.read(size)
      }
    } else reply.body = await reader.read(Number(headers['content-length'] ?? Infinity))
  }
  const send: Connection['send'] = (sent, { method, path, headers, body }, reply) => {
    const isChunked = body !== '' && sent.framing === 'chunked'
    const all = { host: HOST, ...headers, ...(sent.offer && offerOf(sent.offer)) }
    const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
    if (isChunked) lines.push('transfer-encoding: chunked\r\n')
    else if (body) lines.push(`content-length: ${body.length}\r\n`)
    if (body && sent.framing === 'expect') lines.push('expect: 100-continue\r\n')
    const rest = isChunked ? `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n` : body
    const part = sent.leaves === 'in the body' ? rest.slice(0, rest.length / 2) : rest
    socket.write(`${method} ${path} HTTP/1.1\r\n${lines.join('')}\r\n${part}`)
    if (sent.leaves || sent.offer) isKept = false
    last = last.then(() => receive(sent, reply))
    return last
  }
  return { send, isOpen: () => isKept && !reader.hasEnded }
}

function offerOf(upgrade: string): Record<string, string> {
  const key = { 'sec-websocket-version': '13', 'sec-websocket-key': btoa('sixteen bytes...') }
  return { connection: 'Upgrade', upgrade, ...key }
}

export async function http2Over(socket: Duplex): Promise<Connection> {
  const session = http2.connect(`http://${HOST}`, { createConnection: () => socket })
  await new Promise((resolve) => {
    for (const event of ['remoteSettings', 'close', 'error']) session.on(event, resolve)
  })
  const send: Connection['send'] = async (sent, { method, path, headers, body }, reply) => {
    const isTunnel = sent.offer === 'websocket'
    const tunnel = { ':method': 'CONNECT', ':protocol': 'websocket', 'sec-websocket-version': '13' }
    const length = body && sent.framing !== 'chunked' && { 'content-length': body.length }
    const head = {
      ':method': method,
      ':path': path,
      ...headers,
      ...length,
      ...(isTunnel && tunnel),
    }
    const stream = session.request(head, { endStream: !body && !isTunnel })
    const reader = new Reader(stream)
    if (body && sent.leaves === 'in the body') stream.write(body.slice(0, body.length / 2))
    else if (body) stream.end(body)
    if (!sent.leaves || sent.leaves === 'in the reply') {
      const [got] = await Promise.race([once(stream, 'response'), once(stream, 'close')])
      for (const [name, value] of Object.entries(got ?? {})) reply.headers[name] = String(value)
      reply.status = Number(reply.headers[':status'] ?? 0)
      if (isTunnel && reply.status === 200) await talk(stream, reader, sent, reply)
      else if (!sent.leaves) reply.body = await reader.read(Infinity)
    } else await new Promise(setImmediate)
    stream.destroy()
  }
  return { send, isOpen: () => !session.closed && !session.destroyed }
}
