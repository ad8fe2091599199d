/** A front reaches copies that listen on the loopback of two other machines. */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { canMakeMachines, inOwnNetwork, STORE_ADDRESS } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'
import { Wire } from '../../helpers/wire.ts'
import { PORTS, Site } from './site.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (!canMakeMachines()) {
  t.plan(0, 'needs network namespaces')
  process.exit(0)
}

const WEB = 8080
const TCP = 8081
const SECRET = 'nobody else may read this'
const LARGE = randomBytes(8 * 2 ** 20)
const DIGEST = createHash('sha256').update(LARGE).digest('hex')

const site = await Site.open(t, [['f1'], ['n1'], ['n2']])
const { fleet, machines, host } = site
const [FIRST, SECOND] = [machines.address(1), machines.address(2)]
const BOTH = [FIRST, SECOND]
const url = `http://${host}:${WEB}`
const machineIn = (answer: string): string => answer.split(' ')[0]!
const pidIn = (answer: string): number => Number(answer.split(' ')[1])

function push(version: string): Promise<string> {
  const backend = (kind: string, more: object) => ({
    command: ['node', 'server.mjs', kind],
    env: { VERSION: version },
    ...more,
  })
  const health = { intervalMs: 200, timeoutMs: '20s' }
  site.configure({
    listeners: [
      { http: `${host}:${WEB}`, http2: true },
      { tcp: `${host}:${TCP}`, backend: 'raw' },
    ],
    // Neither limit may be what frees a request.
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m', responseTimeoutMs: '10m' },
    backends: {
      web: backend('http', { health: { ...health, path: '/health' }, sticky: { cookie: 'copy' } }),
      rpc: backend('grpc', { protocol: 'h2c', health: { ...health, kind: 'grpc' } }),
      raw: backend('tcp', { health: { ...health, idleIntervalMs: 200 } }),
    },
    routes: [
      { path: '/shop.Echo/*', backend: 'rpc' },
      { path: '/*', backend: 'web' },
    ],
  })
  return fleet.push()
}

/** The body of a good response, or else its status. A POST is never repeated. */
async function post(path: string, cookie = '', body: string | Buffer = SECRET): Promise<string> {
  const response = await fetch(url + path, { method: 'POST', body, headers: { cookie } })
  const answer = await response.text()
  return response.ok ? answer : String(response.status)
}

/** Uploads `LARGE` without a length. */
function streamTo(path: string, cookie = ''): Promise<Response> {
  const body = new Blob([LARGE]).stream()
  return fetch(url + path, { method: 'POST', body, duplex: 'half', headers: { cookie } })
}

/** How many TCP connections the machine of the front has opened. */
function connectionsOfFront(): number {
  const counters = readFileSync(`/proc/${machines.pidOf(0)}/net/snmp`, 'utf8')
  return Number(/^Tcp: (?:-?\d+ ){4}(\d+)/m.exec(counters)![1])
}

/** The cookie of a client of the copy on that machine. */
async function cookieFor(machine: string): Promise<string> {
  let cookie = ''
  await until(`a client gets to ${machine}`, async () => {
    const responses = await Promise.all([1, 2, 3, 4].map(() => fetch(url)))
    for (const each of responses)
      if (machineIn(await each.text()) === machine)
        cookie = each.headers.get('set-cookie')!.split(';')[0]!
    return cookie !== ''
  })
  return cookie
}

const heldAt = async (cookie: string): Promise<number> =>
  Number((await post('/held', cookie)).split(' ')[2])

async function callEcho(body: Buffer) {
  const session = connectHttp2(url)
  try {
    const head = { ':method': 'POST', ':path': '/shop.Echo/Say', te: 'trailers' }
    const stream = session.request({ ...head, 'content-type': 'application/grpc' }).end(body)
    const [[headers], [trailers], echo] = await Promise.all([
      once(stream, 'response'),
      once(stream, 'trailers'),
      buffer(stream),
    ])
    return { copy: headers['x-copy'] as string, status: trailers['grpc-status'], echo }
  } finally {
    session.close()
  }
}

async function openTcp(): Promise<{ socket: Socket; copy: string }> {
  const socket = connect({ host, port: TCP, allowHalfOpen: true })
  const [greeting] = await once(socket, 'data')
  return { socket: socket.pause(), copy: String(greeting) }
}

/** Resolves when the copy has answered a message. */
async function openWebSocket(cookie = ''): Promise<{ closed: Promise<number> }> {
  const socket = new WebSocket(url.replace('http', 'ws'), { headers: { cookie } })
  await once(socket, 'open')
  socket.send(SECRET)
  await once(socket, 'message')
  return { closed: once(socket, 'close').then(([{ code }]) => code) }
}

/** Resolves when exactly these machines answer some calls at once. */
function untilServedBy(expected: string[], call: () => Promise<string>): Promise<void> {
  return until(`exactly ${expected.join(' and ')} serve`, async () => {
    const answers = await Promise.all(Array.from({ length: 12 }, call))
    return [...new Set(answers.map(machineIn))].sort().join() === expected.join()
  })
}

/** The returned function stops the POSTs, and resolves with the answers that are not good. */
function keepPosting(): () => Promise<string[]> {
  const failures: string[] = []
  let isOver = false
  const clients = [1, 2, 3].map(async () => {
    while (!isOver) {
      const answer = await post('/').catch(String)
      if (!BOTH.includes(machineIn(answer))) failures.push(answer)
      await new Promise((resolve) => setTimeout(resolve, 10).unref())
    }
  })
  return async () => {
    isOver = true
    await Promise.all(clients)
    return failures
  }
}

fleet.write({
  'server.mjs': readFileSync(join(import.meta.dirname, 'fixtures/loopback.mjs'), 'utf8'),
})
await push('one')

await t.test('requests, uploads and streams reach both machines', async (t) => {
  await untilServedBy(BOTH, () => post('/'))
  t.equal(await post('/digest', '', LARGE), DIGEST)
  const echo = await fetch(`${url}/echo`, { method: 'POST', body: LARGE })
  t.ok(LARGE.equals(Buffer.from(await echo.arrayBuffer())))
  const cookie = await cookieFor(FIRST)
  const reader = (await fetch(`${url}/endless`, { headers: { cookie } })).body!.getReader()
  t.match(String(Buffer.from((await reader.read()).value!)), FIRST, 'a part arrives at once')
  await reader.cancel()
  await until('the copy learns that the client has left', async () => (await heldAt(cookie)) === 0)
})

await t.test('a response that refuses an upload arrives', async (t) => {
  const statuses = new Set<string>()
  for (let i = 0; i < 20; i++) {
    statuses.add(await post('/refuse', '', LARGE).catch(String))
    statuses.add(await streamTo('/refuse').then(({ status }) => String(status), String))
  }
  t.same([...statuses], ['413'])
})

await t.test('requests need no handshake, also if the copy closes each connection', async (t) => {
  const cookie = await cookieFor(FIRST)
  const before = connectionsOfFront()
  const answers = new Set<string>()
  for (let i = 0; i < 30; i++) {
    const round = Array.from({ length: 20 }, () => post('/closing', cookie))
    for (const answer of await Promise.all(round)) answers.add(machineIn(answer))
  }
  t.same([...answers], [FIRST])
  const opened = connectionsOfFront() - before
  t.ok(opened < 600, `the front has opened ${opened} connections, with those of its checks`)
})

await t.test('a response without a length is complete only if the copy has ended it', async (t) => {
  t.match(await post('/unframed'), /^10\.\S+ \d+$/)
  // `fetch` takes a reset for the end of such a response.
  const client = connect({ host, port: WEB })
  client.write('POST /broken HTTP/1.1\r\nHost: shop\r\nContent-Length: 0\r\n\r\n')
  await t.rejects(text(client), { code: 'ECONNRESET' })
})

await t.test('a client that reads nothing stops its copy, and no other client', async (t) => {
  const cookie = await cookieFor(FIRST)
  const client = connect({ host, port: WEB }).pause()
  client.write(`GET /flood HTTP/1.1\r\nHost: shop\r\nCookie: ${cookie}\r\n\r\n`)
  let [bytes, sameInRow] = [0, 0]
  await until('the copy cannot write more', async () => {
    const before = bytes
    bytes = Number(await post('/flooded', cookie))
    sameInRow = bytes > 0 && bytes === before ? sameInRow + 1 : 0
    return sameInRow === 10
  })
  t.ok(bytes < 32 * 2 ** 20, `it has written ${bytes} bytes`)
  t.equal(await streamTo('/digest', cookie).then((each) => each.text()), DIGEST)
  client.resume()
  await until('it goes on', async () => Number(await post('/flooded', cookie)) > bytes + 2 ** 20)
  client.destroy()
})

await t.test('gRPC has its trailers', async (t) => {
  await untilServedBy(BOTH, async () => (await callEcho(Buffer.from(SECRET))).copy)
  const { status, echo } = await callEcho(LARGE)
  t.equal(status, '0')
  t.ok(LARGE.equals(echo))
})

await t.test('each direction of a TCP connection ends by itself', async (t) => {
  const { socket } = await openTcp()
  t.equal(await text(socket.end(LARGE)), DIGEST)
})

await t.test('checks that only connect leave no connection at a copy', async (t) => {
  const isAlone = async (): Promise<boolean> => {
    const { socket, copy } = await openTcp()
    await text(socket.end())
    return copy.endsWith(' 1')
  }
  await t.resolves(until('a client has the only connection', isAlone))
})

await t.test('a copy that fails its HTTP or gRPC check gets no requests', async (t) => {
  for (const call of [() => post('/'), async () => (await callEcho(Buffer.from('x'))).copy]) {
    const sick = await call()
    process.kill(pidIn(sick), 'SIGUSR2')
    const others = BOTH.filter((each) => each !== machineIn(sick))
    await t.resolves(untilServedBy(others, call))
    process.kill(pidIn(sick), 'SIGUSR2')
    await t.resolves(untilServedBy(BOTH, call))
  }
})

await t.test('the wire is encrypted, and a client needs the key', async (t) => {
  const wire = new Wire('cable1', STORE_ADDRESS)
  const cookie = await cookieFor(FIRST)
  const body = SECRET.repeat(1_000)
  t.equal(await post('/echo', cookie, body), body)
  // Each check opens a connection, whose handshake names the copy.
  const ids = (): string[] => [...new Set(wire.text.match(/(?<=\0\0 )[\da-f]{32}/g))]
  await until('the wire was read', () => wire.text.length > 2 * body.length && ids().length > 0)
  t.notMatch(wire.text, SECRET)
  t.notMatch(wire.text, '/health')

  const { processes } = (await site.status()).find(({ id }) => id === 'n1')!
  const { port } = processes!.find(({ role }) => role === 'relay')!
  t.ok(port >= PORTS.first && port <= PORTS.last, 'the relay listens within `ports`')
  const relay = { host: FIRST, port }
  const pskCallback = () => ({ psk: randomBytes(32), identity: 'another' })
  const clients = [
    connect(relay),
    ...ids().flatMap((servername) => [
      connectTls({ ...relay, servername, rejectUnauthorized: false }),
      connectTls({ ...relay, servername, rejectUnauthorized: false, pskCallback }),
    ]),
  ]
  const answers = clients.map((client) => {
    client.write('POST /hold HTTP/1.1\r\nHost: shop\r\nContent-Length: 0\r\n\r\n')
    return text(client).catch(() => '')
  })
  t.same(new Set(await Promise.all(answers)), new Set(['']))
  t.equal(await heldAt(cookie), 0, 'the copy has got no request')
})

await t.test('a push waits for requests and TCP connections, and closes WebSockets', async (t) => {
  const stop = keepPosting()
  const { closed } = await openWebSocket()
  const { socket } = await openTcp()
  const upload = connect({ host, port: WEB })
  upload.write(
    `POST /echo HTTP/1.1\r\nHost: shop\r\nConnection: close\r\nContent-Length: 9\r\n\r\nfirst`,
  )
  await once(upload, 'data')
  const rest = text(upload)
  await push('two')
  t.equal(await closed, 1012)
  upload.write('last')
  t.match(await rest, /last\r\n0\r\n\r\n$/)
  t.equal(await text(socket.end(LARGE)), DIGEST)
  await site.settled(6)
  t.same(await stop(), [])
})

await t.test('only the running requests of a killed copy fail', async (t) => {
  const cookies = await Promise.all(BOTH.map(cookieFor))
  const held = cookies.map((cookie) => post('/hold', cookie))
  for (const cookie of cookies)
    await until('the copy holds a request', async () => (await heldAt(cookie)) === 1)
  // The front keeps idle connections to the copy.
  const [answer] = await Promise.all([1, 2, 3, 4].map(() => post('/', cookies[0])))
  process.kill(pidIn(answer!), 'SIGKILL')
  t.equal(await held[0], '502')
  // The system closes the sockets of a process one by one, and a request that reaches one of the last is a running one.
  await until('the process has ended', () => !isAlive(pidIn(answer!)))
  const stop = keepPosting()
  t.match(await post('/', cookies[0]), /^10\./, 'its clients go on')
  await untilServedBy(BOTH, () => post('/'))
  t.same(await stop(), [])
  await post('/release', cookies[1])
  t.equal(machineIn((await held[1])!), SECOND)
})

await t.test('without memory, the kernel kills a copy before its node and its relay', async (t) => {
  const scoreOf = (pid: number): number =>
    Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'))
  const { processes } = (await site.status()).find(({ id }) => id === 'n1')!
  t.equal(scoreOf(pidIn(await post('/'))), 1_000)
  t.equal(scoreOf(processes!.find(({ role }) => role === 'relay')!.pid), scoreOf(process.pid))
})

await t.test('new connections work during and after a rotation of the key', async (t) => {
  const stop = keepPosting()
  const { key } = site
  const { socket } = await openTcp()
  const cookie = await cookieFor(FIRST)
  const held = post('/hold', cookie)
  await until('the copy holds a request', async () => (await heldAt(cookie)) === 1)
  t.match(await site.aries('keys', 'rotate'), { code: 0 })
  for (const machine of BOTH) await post('/release', await cookieFor(machine))
  t.equal(machineIn(await held), FIRST, 'a request outlasts the old key')
  t.not(site.key, key)
  t.equal(await text(socket.end(LARGE)), DIGEST)
  await untilServedBy(BOTH, async () => {
    const { socket, copy } = await openTcp()
    await text(socket.end())
    return copy
  })
  await openWebSocket()
  t.same(await stop(), [])
})

await t.test('a machine whose cable is pulled frees its clients', async (t) => {
  const cookie = await cookieFor(SECOND)
  const { closed } = await openWebSocket(cookie)
  const held = post('/hold', cookie)
  const repeated = fetch(`${url}/hold`, { headers: { cookie } }).then((each) => each.text())
  await until('the copy holds both requests', async () => (await heldAt(cookie)) === 2)
  const other = await cookieFor(FIRST)
  let tcp = await openTcp()
  while (machineIn(tcp.copy) !== SECOND) {
    const next = await openTcp()
    tcp.socket.destroy()
    tcp = next
  }
  let tcpEnd: string | undefined
  tcp.socket.on('error', (error: NodeJS.ErrnoException) => {
    tcpEnd = error.code
  })
  tcp.socket.resume()
  machines.cut(2)
  t.equal(await closed, 1012)
  t.equal(await held, '502')
  await until('the GET is repeated', async () => (await heldAt(other)) === 1)
  await post('/release', other)
  t.equal(machineIn(await repeated), FIRST)
  await until('the TCP connection has ended', () => tcpEnd !== undefined)
  t.equal(tcpEnd, 'ECONNRESET')
  await untilServedBy([FIRST], () => post('/'))
  machines.mend(2)
  await untilServedBy(BOTH, () => post('/'))
})
