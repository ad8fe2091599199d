/** The server of ports that members ask, byte by byte. */

import t, { type Test } from 'tap'
import { ERRORS } from '../../../src/base/errors.ts'
import { Tokens } from '../../../src/base/keys.ts'
import type { ServerLimits } from '../../../src/host/http/connection.ts'
import type { ServerExchange } from '../../../src/host/http/server-exchange.ts'
import { serveProcess } from '../../helpers/member-ports.ts'
import { askRaw, dial } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'

const LIMITS: ServerLimits = {
  headBytesMax: 20_000,
  headBytesLimit: 'a limit of the test',
  fieldsMax: 120,
  headTimeoutMs: 60_000,
  headTimeoutLimit: 'a limit of the test',
  bodyTimeoutMs: 60_000,
  idleTimeoutMs: 300_000,
  lingerTimeoutMs: 300_000,
}

interface Running {
  readonly port: number
  readonly over: { target: string; bytes: number }[]
}

type Handle = (http: ServerExchange) => void

async function start(
  t: Test,
  handle: Handle,
  limits: Partial<ServerLimits> = {},
): Promise<Running> {
  const over: Running['over'] = []
  const { port } = await serveProcess(
    t,
    {
      request: handle,
      over: (http, bytes) => over.push({ target: http.head.target, bytes }),
      upgrade: (head) => {
        if (head.upgrade !== 'echo') return 400
        return { protocol: 'echo', take: (socket) => void socket.pipe(socket) }
      },
      refuse: (http, { code }) => http.send(ERRORS[code].status, '', code),
    },
    new Tokens(),
    { ...LIMITS, ...limits },
  )
  return { port, over }
}

const get = (target: string, lines = ''): string =>
  `GET ${target} HTTP/1.1\r\nHost: a\r\n${lines}\r\n`

/** Answers with target and body. */
const echo: Handle = (http) => {
  let body = ''
  http.receive({
    data: (piece) => {
      body += piece.toString()
    },
    end: () => http.send(200, '', `${http.head.target} ${body}.`),
    cut: () => undefined,
  })
}

t.test('pipelined requests, in pieces, are answered in their order', async (t) => {
  const waiting: ServerExchange[] = []
  const { port, over } = await start(t, (http) => waiting.push(http))
  const wire = await dial(t, port)
  const text = `${get('/1')}\r\n${get('/2')}${get('/3')}`
  for (const piece of text.match(/[\s\S]{1,7}/g)!) wire.write(piece)
  for (const n of [1, 2, 3]) {
    await until('the next one is there', () => waiting.length === n)
    waiting[n - 1]!.send(200, 'x: y\r\n', `answer ${n}`)
    await wire.has(`answer ${n}`)
  }
  t.match(
    wire.text,
    /^HTTP\/1\.1 200 OK\r\nx: y\r\ndate: [^\r]+\r\nkeep-alive: timeout=300\r\ncontent-length: 8\r\n\r\nanswer 1HTTP/,
  )
  t.same(
    over.map(({ target }) => target),
    ['/1', '/2', '/3'],
  )
  const bytes = over.reduce((sum, one) => sum + one.bytes, 0)
  t.equal(bytes, text.length + wire.text.length)
})

t.test('reads sized and chunked bodies, and skips unwanted ones', async (t) => {
  const { port } = await start(t, (http) => {
    if (http.head.path === '/no') http.send(403, '', 'no.')
    else echo(http)
  })
  const wire = await dial(t, port)
  const post = (target: string, rest: string): string =>
    `POST ${target} HTTP/1.1\r\nHost: a\r\n${rest}`
  wire.write(post('/sized', 'Content-Length: 3\r\n\r\nabc'))
  await wire.has('/sized abc.')
  wire.write(
    post('/chunked', 'Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1;x=y\r\nc\r\n0\r\n\r\n'),
  )
  await wire.has('/chunked abc.')
  wire.write(post('/asked', 'Content-Length: 1\r\nExpect: 100-continue\r\n\r\n'))
  await wire.has('HTTP/1.1 100 Continue\r\n\r\n')
  wire.write('z')
  await wire.has('/asked z.')
  wire.write(post('/no', 'Content-Length: 9\r\n\r\nGET /'))
  await wire.has('no.')
  wire.write(` abc${get('/next')}`)
  await wire.has('/next .')
  t.notMatch(wire.text, 'connection: close')
  wire.write(post('/no', 'Content-Length: 1\r\nExpect: 100-continue\r\n\r\n'))
  await wire.gone()
  t.match(wire.text, 'connection: close')
})

t.test('answers to a part of the body and to its last byte, and the next request', async (t) => {
  const begun: string[] = []
  const { port } = await start(t, (http) => {
    const { path } = http.head
    begun.push(path)
    const data = (): void => {
      http.pauseBody(path === '/part')
      http.send(200, '', `${path}.`)
    }
    http.receive({ data, end: () => http.send(200, '', `${path}.`), cut: () => undefined })
  })
  const wire = await dial(t, port)
  const post = async (target: string): Promise<void> => {
    wire.write(`POST ${target} HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n`)
    await until('it has begun', () => begun.at(-1) === target)
  }
  await post('/part')
  wire.write('a')
  await wire.has('/part.')
  wire.write(`bc${get('/2')}`)
  await wire.has('/2.')
  await post('/whole')
  wire.write(`abc${get('/3')}`)
  await wire.has('/3.')
})

t.test('refuses ambiguous requests and closes the connection', async (t) => {
  const { port, over } = await start(t, echo)
  const heads = [
    'GET / HTTP/1.1\r\n\r\n',
    'GET / HTTP/1.1\nHost: a\r\n\r\n',
    'GET / HTTP/1.1\r\nHost: a\r\n b\r\n\r\n',
    'GET / HTTP/1.1\r\nHost : a\r\n\r\n',
    'GET  / HTTP/1.1\r\nHost: a\r\n\r\n',
    'GET / HTTP/2.0\r\nHost: a\r\n\r\n',
    'CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n',
    get('/', 'Content-Length: +1\r\n'),
    get('/', 'Content-Length: 1\r\nContent-Length: 1\r\n'),
    get('/', 'Content-Length: 1\r\nTransfer-Encoding: chunked\r\n'),
    '\r\n'.repeat(33),
    `${get('/', 'Transfer-Encoding: chunked\r\n')}0x1\r\n`,
    get('/', 'Connection: upgrade\r\nUpgrade: other\r\n'),
    get('/', 'Connection: upgrade\r\nUpgrade: echo\r\nContent-Length: 1\r\n'),
  ]
  for (const head of heads) {
    const wire = await dial(t, port)
    wire.write(`${head}${get('/smuggled')}`)
    await wire.gone()
    t.match(wire.text, /^HTTP\/1\.1 400 Bad Request\r\n[\s\S]*connection: close\r\n/, head)
  }
  for (const [head, status] of [
    [get('/', 'Transfer-Encoding: gzip, chunked\r\n'), 501],
    [get('/', 'a: b\r\n'.repeat(121)), 431],
    [`GET / HTTP/1.1\r\nHost: a\r\nx: ${'y'.repeat(30_000)}`, 431],
  ] as const) {
    const wire = await dial(t, port)
    wire.write(head)
    await wire.gone()
    t.match(wire.text, `HTTP/1.1 ${status} `)
  }
  t.notOk(over.some(({ target }) => target === '/smuggled'))
})

t.test('takes the longest target that a front may allow, and no longer one', async (t) => {
  const { port } = await start(t, (http) => http.send(204, ''), { headBytesMax: 100_000 })
  for (const [bytes, status] of [
    [65_536, 204],
    [65_537, 414],
  ] as const) {
    const wire = await dial(t, port)
    wire.write(get('/'.padEnd(bytes, 'x')))
    await wire.has('\r\n')
    t.match(wire.text, `HTTP/1.1 ${status} `)
  }
})

t.test('answers HEAD, HTTP/1.0 and requests without a body', async (t) => {
  const { port } = await start(t, (http) => {
    if (http.head.path === '/204') http.send(204, '')
    else if (http.head.path === '/none') http.send(200, 'x: y\r\n')
    else if (http.head.path === '/long') http.send(200, '', '', 77)
    else http.send(200, 'date: mine\r\n', 'whole')
  })
  const wire = await dial(t, port)
  wire.write('HEAD / HTTP/1.1\r\nHost: a\r\n\r\n')
  await wire.has('content-length: 5\r\n\r\n')
  t.match(wire.text, /^HTTP\/1\.1 200 OK\r\ndate: mine\r\nkeep-alive/)
  wire.write('HEAD /long HTTP/1.1\r\nHost: a\r\n\r\n')
  await wire.has(/content-length: 77\r\n\r\n$/)
  wire.write('HEAD /none HTTP/1.1\r\nHost: a\r\n\r\n')
  await wire.has(/x: y\r\n(date|keep-alive)[^\r]+\r\n(date|keep-alive)[^\r]+\r\n\r\n$/)
  wire.write(get('/204'))
  await wire.has(/204 No Content\r\ndate[^\r]+\r\nkeep-alive: timeout=300\r\n\r\n$/)
  wire.write('GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n')
  await wire.has(/connection: keep-alive\r\ncontent-length: 5\r\n\r\nwhole$/)
  wire.write('GET / HTTP/1.0\r\n\r\n')
  await wire.gone()
  t.match(wire.text, /connection: close\r\ncontent-length: 5\r\n\r\nwhole$/)
})

t.test('answers in pieces: framing, pauses, and a promise that is not kept', async (t) => {
  const { port } = await start(t, (http) => {
    const { path } = http.head
    http.begin(200, '', path === '/chunks' ? undefined : 4)
    http.write(Buffer.from('ab'))
    if (path === '/more') http.write(Buffer.from('cde'))
    if (path === '/right') http.write(Buffer.from('cd'))
    http.end()
  })
  const wire = await dial(t, port)
  wire.write(get('/chunks'))
  await wire.has(/transfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n$/)
  wire.write('GET /chunks HTTP/1.0\r\nConnection: keep-alive\r\n\r\n')
  await wire.gone()
  t.match(wire.text, /connection: close\r\n\r\nab$/)
  const right = await dial(t, port)
  right.write(`${get('/right')}${get('/right')}`)
  await right.has(/abcdHTTP[\s\S]*abcd$/)
  for (const target of ['/more', '/less']) {
    const broken = await dial(t, port)
    broken.write(get(target))
    await broken.gone()
    t.notMatch(broken.text, 'cde')
  }
})

t.test('stops for a peer that does not read, and notices when it leaves', async (t) => {
  let http: ServerExchange | undefined
  let drained = 0
  let gone = 0
  const { port, over } = await start(t, (one) => {
    http = one
    one.onDrain = () => drained++
    one.onGone = () => gone++
    one.begin(200, '')
    while (one.write(Buffer.alloc(100_000))) {}
  })
  const wire = await dial(t, port)
  wire.socket.pause()
  wire.write(get('/'))
  await until('it is asked', () => http !== undefined)
  wire.socket.resume()
  await until('it drained', () => drained > 0)
  t.equal(gone, 0)
  wire.socket.destroy()
  await until('it is gone', () => gone === 1)
  t.equal(http?.over, true)
  t.equal(over.length, 1)
})

t.test('a client that ends its side while it waits has gone', async (t) => {
  const asked: ServerExchange[] = []
  let cut = 0
  const { port, over } = await start(t, (http) => {
    asked.push(http)
    http.receive({ data: () => undefined, end: () => undefined, cut: () => cut++ })
  })
  for (const text of [get('/'), get('/', 'Content-Length: 9\r\n')]) {
    const wire = await dial(t, port)
    wire.socket.end(text)
    await wire.gone()
    t.equal(wire.text, '')
  }
  await until('both are over', () => over.length === 2)
  t.equal(cut, 1)
  asked[0]!.send(200, '', 'too late')
})

t.test('an upgrade gets the data after its head', async (t) => {
  const { port, over } = await start(t, echo)
  const wire = await dial(t, port)
  wire.write(`${get('/first')}${get('/', 'Connection: Upgrade\r\nUpgrade: echo\r\n')}abc`)
  await wire.has(/\/first \.HTTP\/1\.1 101 [\s\S]*Upgrade: echo\r\n\r\nabc$/)
  wire.write('def')
  await wire.has(/abcdef$/)
  t.equal(over.length, 1)
})

t.test('disconnects slow clients', async (t) => {
  const { port } = await start(t, echo, { headTimeoutMs: 1, bodyTimeoutMs: 1 })
  const texts = ['GET / HT', get('/', 'Content-Length: 9\r\n')]
  await Promise.all(texts.map((text) => askRaw(t, port, text)))
})
