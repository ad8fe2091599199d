/**
 * The clients and servers of a warm-up. They have a thread of their own, so that V8 optimizes the code of the shard for
 * its real work, and their memory is freed afterwards.
 */
import { Agent, request } from 'node:http'
import { connect } from 'node:http2'
import { Agent as TlsAgent } from 'node:https'
import type { Readable } from 'node:stream'
import { parentPort } from 'node:worker_threads'
import { Tokens } from '../../base/keys.ts'
import { Port } from '../../base/port.ts'
import { Http1Server, MEMBER_LIMITS } from '../../host/http/http1-server.ts'
import type { ServerExchange } from '../../host/http/server-exchange.ts'
import { HEADER, LINK_PROTOCOL } from '../../wire/headers.ts'

const HOST = '127.0.0.1'
/** Requests at a time on a connection, and how many of them it gets before the next one is opened. */
const HTTP2 = { streams: 8, requests: 160 }
const HTTP1 = { streams: 1, requests: 40 }
const SMALL = Buffer.alloc(2_000, 'warm-up ')
const LARGE = Buffer.alloc(70_000, 'warm-up ')
/** One in so many requests is of that kind. They have no common factors, so all combinations occur. */
const EVERY = { post: 11, large: 61, chunked: 13, unchanged: 17 }
const BROWSER = {
  'user-agent': 'Mozilla/5.0 (X11; Linux x86_64) Aries/warm-up',
  accept: 'text/html,application/json;q=0.9,*/*;q=0.8',
  'accept-encoding': 'gzip, deflate, br',
  referer: 'https://localhost/',
  cookie: 'session=0123456789abcdef0123456789abcdef',
}

export interface Entrance {
  readonly port: number
  readonly isTls: boolean
  readonly isHttp2: boolean
}

let responses = 0
let requests = 0

/** Responds as an upstream, a pool or a host would. */
function respond(http: ServerExchange): void {
  const n = ++responses
  const claim = http.head.fields.get(HEADER.claim)
  const owner = claim === undefined ? '' : `${HEADER.owner}: ${claim};1\r\n`
  const lines = `Content-Type: text/html\r\nCache-Control: no-cache\r\nETag: "${n % 64}"\r\n${owner}`
  if (n % EVERY.chunked === 0) {
    http.begin(200, lines)
    http.write(SMALL)
    http.end()
  } else
    http.send(n % EVERY.unchanged === 0 ? 304 : 200, lines, n % EVERY.large === 0 ? LARGE : SMALL)
}

function listen(): Promise<number> {
  const server: Http1Server = new Http1Server(
    {
      request: (http) => {
        if (http.head.hasBody)
          http.receive({ data: () => {}, end: () => respond(http), cut: () => {} })
        else respond(http)
      },
      over: () => {},
      upgrade: () => ({
        protocol: LINK_PROTOCOL,
        lines: '',
        take: (socket) => server.acceptLink(socket, undefined),
      }),
      refuse: (http) => http.destroy(),
    },
    MEMBER_LIMITS,
    new Tokens(),
  )
  return server.listen({ host: HOST }, 'the warm-up')
}

interface Client {
  send(method: string, path: string, body: Buffer | undefined): Promise<void>
  close(): void
}

function untilEnd(response: Readable): Promise<void> {
  return new Promise((resolve, reject) =>
    response.on('error', reject).on('close', resolve).resume(),
  )
}

function http2Client({ port, isTls }: Entrance): Client {
  const session = connect(`${isTls ? 'https' : 'http'}://${HOST}:${port}`, {
    rejectUnauthorized: false,
    servername: 'localhost',
  })
  return {
    send: (method, path, body) =>
      untilEnd(session.request({ ':method': method, ':path': path, ...BROWSER }).end(body)),
    close: () => session.close(),
  }
}

function http1Client({ port, isTls }: Entrance): Client {
  const agent = isTls
    ? new TlsAgent({ keepAlive: true, rejectUnauthorized: false })
    : new Agent({ keepAlive: true })
  const to = { protocol: isTls ? 'https:' : 'http:', host: HOST, port, agent, headers: BROWSER }
  return {
    send: (method, path, body) =>
      new Promise((resolve, reject) => {
        request({ ...to, method, path }, (response) => resolve(untilEnd(response)))
          .on('error', reject)
          .end(body)
      }),
    close: () => agent.destroy(),
  }
}

async function visit(entrance: Entrance, routes: number, isOver: () => boolean): Promise<void> {
  const shape = entrance.isHttp2 ? HTTP2 : HTTP1
  while (!isOver()) {
    const client = entrance.isHttp2 ? http2Client(entrance) : http1Client(entrance)
    let left = shape.requests
    const stream = async (): Promise<void> => {
      while (left-- > 0 && !isOver()) {
        const n = ++requests
        const body = n % EVERY.post === 0 ? SMALL : undefined
        await client.send(
          body ? 'POST' : 'GET',
          `/${n % routes}/page${n % 3 === 0 ? `?n=${n}` : ''}`,
          body,
        )
      }
    }
    await Promise.all(Array.from({ length: shape.streams }, stream))
    client.close()
  }
}

let isStopped = false

const methods = {
  /** Resolves with the ports of the servers. */
  listen: ({ servers }: { servers: number }) =>
    Promise.all(Array.from({ length: servers }, listen)),
  /** Sends requests until `stop`, or until `requestsMax` are sent. */
  send: async (to: { entrances: readonly Entrance[]; routes: number; requestsMax: number }) => {
    const isOver = (): boolean => isStopped || requests >= to.requestsMax
    await Promise.all(to.entrances.map((entrance) => visit(entrance, to.routes, isOver)))
    return { requests, responses }
  },
  stop: () => {
    isStopped = true
  },
}

export type TrafficMethods = typeof methods

const shard = new Port(parentPort!)
shard.serve(methods)
parentPort!.on('message', shard.receive)
