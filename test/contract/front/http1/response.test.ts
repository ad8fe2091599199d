import type { Test } from 'tap'
import t from 'tap'
import { dial, OK, type RawSocket, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { frontTo, frontToEach, get } from '../forwarding.ts'

const HEAD = 'HTTP/1.1 200 OK\r\n'
const CHUNKED = `${HEAD}Transfer-Encoding: chunked\r\n`
const CHUNKS = '2\r\nok\r\n0\r\n\r\n'
const TWO = 'Content-Length: 2\r\n\r\nok'
const NONE = 'Content-Length: 0\r\n\r\n'
const MANY = Array.from({ length: 300 }, (_, i) => `Set-Cookie: c${i}=v\r\n`).join('')

/** Answers that are no HTTP, or could be read in two ways. */
const BAD = {
  'not HTTP': 'SSH-2.0-OpenSSH\r\n\r\n',
  'no status': 'HTTP/1.1 OK\r\n\r\n',
  'two digits': 'HTTP/1.1 20 OK\r\n\r\n',
  'four digits': 'HTTP/1.1 2000 OK\r\n\r\n',
  'status 099': 'HTTP/1.1 099 X\r\n\r\n',
  'bare CR': `${HEAD}X: y\rz\r\n\r\n`,
  'two CL': `${HEAD}Content-Length: 3\r\nContent-Length: 4\r\n\r\nabc`,
  'CL list of two': `${HEAD}Content-Length: 3, 4\r\n\r\nabc`,
  'no colon behind CL': `${HEAD}Content-Length 3\r\n\r\nabc`,
  'control byte in TE': `${HEAD}Transfer-Encoding: \x0bchunked\r\n\r\n0\r\n\r\n`,
  'folded first line': `${HEAD} X: y\r\n\r\n`,
  'bad CL': `${HEAD}Content-Length: +3\r\n\r\nabc`,
  'unknown TE': `${HEAD}Transfer-Encoding: gzip\r\n\r\nabc`,
}

t.test('an answer that nobody can be sure of is a 502, and ends its connection', async (t) => {
  const origins = await Promise.all(Object.values(BAD).map((answer) => rawOrigin(t, answer)))
  const client = await dial(t, (await frontToEach(origins)).port)
  for (const [i, name] of Object.keys(BAD).entries()) {
    for (const count of [1, 2]) {
      t.match(await client.get(`/${i}`), { status: 502, body: /ARIES_E_BAD_GATEWAY/ }, name)
      t.same([origins[i]!.requests(), origins[i]!.connections.length], [count, count], name)
    }
  }
})

/** What an upstream sends, what the client gets, and its request if that is no plain GET. */
type Cases = Record<string, [answer: string, wanted: string, request?: string]>

const OLD_KEEPS = 'GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n'
const ASKS_HEAD = 'HEAD / HTTP/1.1\r\nHost: a\r\n\r\n'
const same = (answer: string): [string, string] => [answer, answer]

/** Answers that are not to the letter, and can mean one thing only. */
const SLOPPY: Cases = {
  'lines that end with LF': [
    'HTTP/1.1 200 OK\nX: y\nContent-Length: 0\n\n',
    `${HEAD}X: y\r\n${NONE}`,
  ],
  'spaces before colons': [
    `${HEAD}X : y\r\nContent-Length\t: 2\r\n\r\nok`,
    `${HEAD}X: y\r\n${TWO}`,
  ],
  'folded lines': [
    `${HEAD}X: y\r\n \t z\r\nContent-Length:\r\n 2\r\n\r\nok`,
    `${HEAD}X: y z\r\n${TWO}`,
  ],
  'control bytes': [
    `HTTP/1.1 200 O\0K\r\nX: a\x01b\r\n${TWO}`,
    `HTTP/1.1 200 O K\r\nX: a b\r\n${TWO}`,
  ],
  'lines that are no fields': [`${HEAD}Garbage\r\n folded\r\nX(y): z\r\n${TWO}`, OK],
  'odd versions': [`HTTP/2.0  200 OK\r\n${TWO}`, OK],
  'odd status': same(`HTTP/1.1 999 Denied\r\n${TWO}`),
  'an empty line before': [`\r\n${OK}`, OK],
  'many lines': same(HEAD + MANY + TWO),
  'the same length again': [`${HEAD}Content-Length: 2, 2\r\n${TWO}`, OK],
  'odd options': [`${HEAD}Connection: keep-alive;timeout=5, "x y"\r\n${TWO}`, OK],
  identity: [`${HEAD}Transfer-Encoding: identity\r\n${TWO}`, OK],
  'odd chunks': [
    `${CHUNKED}\r\n0000000000000000002 \t\nok\n0 \r\nX y\r\n\n`,
    `${CHUNKED}\r\n${CHUNKS}`,
  ],
}

/** The same, but nothing that follows on their connection can be trusted. */
const LAST: Cases = {
  'a length beside chunks': [
    `${CHUNKED}Content-Length: 9\r\n\r\n${CHUNKS}`,
    `${CHUNKED}\r\n${CHUNKS}`,
  ],
  'chunks twice': [
    `${CHUNKED}Transfer-Encoding: Chunked\r\n\r\n${CHUNKS}`,
    `${CHUNKED}\r\n${CHUNKS}`,
  ],
  'chunks in HTTP/1.0': [
    `HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n${CHUNKS}`,
    `${CHUNKED}\r\n${CHUNKS}`,
  ],
  'a body behind 204': ['HTTP/1.1 204 No\r\nContent-Length: 2\r\n\r\n', 'HTTP/1.1 204 No\r\n\r\n'],
  'bytes behind an answer': [`${OK}evil`, OK],
}

const KEPT: Cases = {
  length: [
    'HTTP/1.1 200 Fine\r\nContent-Length: 2\r\nX: y\r\n\r\nok',
    `HTTP/1.1 200 Fine\r\nX: y\r\n${TWO}`,
  ],
  'no reason': [`HTTP/1.1 200\r\n${NONE}`, `HTTP/1.1 200 \r\n${NONE}`],
  'its own time': same(`${HEAD}Date: then\r\n${TWO}`),
  chunks: [
    `${CHUNKED}\r\n1;x\r\nk\r\n0\r\nSum: 1\r\nSet-Cookie: x\r\n\r\n`,
    `${CHUNKED}\r\n1\r\nk\r\n0\r\nSum: 1\r\n\r\n`,
  ],
  204: [`HTTP/1.1 204 No\r\nX: y\r\n${NONE}`, 'HTTP/1.1 204 No\r\nX: y\r\n\r\n'],
  '304 keeps its length': same('HTTP/1.1 304 NM\r\nContent-Length: 9\r\n\r\n'),
  'HEAD keeps its length': [...same(`${HEAD}Content-Length: 9\r\n\r\n`), ASKS_HEAD],
  'HEAD of chunks': [`${CHUNKED}\r\n`, `${HEAD}\r\n`, ASKS_HEAD],
  'hop-by-hop lines': [
    `${HEAD}Connection: X-Hop, close\r\nX-Hop: 1\r\nKeep-Alive: timeout=5\r\nProxy-Authenticate: x\r\nUpgrade: h2c\r\nX: y\r\n${NONE}`,
    `${HEAD}X: y\r\n${NONE}`,
  ],
  '426 says what to ask for': [
    `HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n${NONE}`,
    'HTTP/1.1 426 Upgrade Required\r\nContent-Length: 0\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n',
  ],
  'insiders’ lines': [`${HEAD}Aries-Owner: n1;h:1;2\r\naries-fault: x\r\n${NONE}`, HEAD + NONE],
  'a 421 of an application': same(`HTTP/1.1 421 M\r\n${TWO}`),
  '1xx and then': same(`HTTP/1.1 103 Early\r\nLink: x\r\n\r\n${HEAD}${NONE}`),
  'a 100 that nobody waits for': [`HTTP/1.1 100 C\r\n\r\n${OK}`, OK],
  'HTTP/1.0 target with a length': [`HTTP/1.0 200 OK\r\n${TWO}`, OK],
  'HTTP/1.0 client that keeps': [
    OK,
    `${HEAD}Content-Length: 2\r\nConnection: keep-alive\r\n\r\nok`,
    OLD_KEEPS,
  ],
}

const CLOSING = `${HEAD}Content-Length: 2\r\nConnection: close\r\n\r\nok`
/** What closes the client's connection: there is no other sign of the end. */
const CLOSED: Cases = {
  'until close': [
    `${HEAD}X: y\r\n\r\nall of it`,
    `${HEAD}X: y\r\nConnection: close\r\n\r\nall of it`,
  ],
  'chunks to HTTP/1.0': [
    `${CHUNKED}\r\n2\r\nok\r\n1\r\n!\r\n0\r\nX: y\r\n\r\n`,
    `${HEAD}Connection: close\r\n\r\nok!`,
    OLD_KEEPS,
  ],
  '1xx to HTTP/1.0': [`HTTP/1.1 103 E\r\n\r\n${OK}`, CLOSING, 'GET / HTTP/1.0\r\n\r\n'],
  'the client’s wish': [OK, CLOSING, get('/', 'Connection: close')],
  'the last line is missing': [
    `${CHUNKED}\r\n2\r\nok\r\n0\r\n`,
    `${CHUNKED}Connection: close\r\n\r\n${CHUNKS}`,
    get('/', 'Connection: close'),
  ],
}

/** Without what the front adds: its name, and the time where the target tells none. */
const bare = (text: string): string =>
  text.replaceAll(/(date: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT|aries-node: f1)\r\n/g, '')

/** Each case with a client of a front, and an origin that gives the answer to `send`. */
async function started(t: Test, cases: Cases, send: (to: RawSocket, answer: string) => unknown) {
  const all = await Promise.all(
    Object.entries(cases).map(async ([name, [answer, wanted, request = get()]], i) => {
      const origin = await rawOrigin(t, (connection) => send(connection, answer))
      return { name, wanted, origin, request: request.replace(' / ', ` /${i} `) }
    }),
  )
  const { port } = await frontToEach(all.map(({ origin }) => origin))
  return Promise.all(all.map(async (each) => ({ ...each, client: await dial(t, port) })))
}

for (const [title, cases, how, connections] of [
  ['an answer that can mean one thing only is served as it should have been', SLOPPY, 'write', 1],
  ['the connection of a doubtful answer is not used again', LAST, 'write', 2],
  ['answers are edited by bytes; the connection of the client stays', KEPT, 'write', undefined],
  ['answers are the same when they come byte by byte', KEPT, 'drip', undefined],
] as const) {
  t.test(title, async (t) => {
    const all = await started(t, cases, (to, answer) => to[how](answer))
    for (const { name, wanted, origin, request, client } of all) {
      client.write(request + request)
      await until(name, () => bare(client.text).length >= 2 * wanted.length)
      t.equal(bare(client.text), wanted + wanted, name)
      t.equal(client.text.split(/date:/i).length, 3, `${name}: each tells its time once`)
      if (connections) t.equal(origin.connections.length, connections, `${name}: connections`)
    }
  })
}

t.test('answers that end with the connection', async (t) => {
  for (const { name, wanted, request, client } of await started(t, CLOSED, (to, answer) =>
    to.socket.end(answer),
  )) {
    client.write(request)
    await client.gone()
    t.equal(bare(client.text), wanted, name)
  }
})

t.test('a pooled connection that gets bytes while idle is thrown away', async (t) => {
  const origin = await rawOrigin(t, `${HEAD}Keep-Alive: timeout=600\r\n${TWO}`)
  const client = await dial(t, (await frontTo(origin)).port)
  await client.get('/')
  origin.connections[0]!.write(`${HEAD}Content-Length: 4\r\n\r\nevil`)
  await origin.connections[0]!.gone()
  t.same(await client.get('/'), { status: 200, body: 'ok' })
  t.equal(origin.connections.length, 2)
})
