import { readFileSync } from 'node:fs'
import t, { type Test } from 'tap'
import type { TestFront } from '../../helpers/front.ts'
import { freePort } from '../../helpers/ports.ts'
import { dial, OK, type RawSocket, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'
import { busyServer, frontOf, logged } from './forwarding.ts'

/** For lines that end with a limit; the others have the defaults, which no test waits for. */
const SHORT_MS = 150
/** More than the systems and the engine take for a connection that nobody reads. */
const BODY_BYTES = 24_000_000
const HALF = 'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf'

interface Upstream {
  /** Called when something of a request has come.  */
  readonly answer?: (connection: RawSocket, seen: (part: string) => Promise<void>) => void
  /** It accepts no connection. */
  readonly isBusy?: boolean
  /** The request has a large body. */
  readonly sendsBody?: boolean
}

/** Writes `text`, and when the client has the `half` of it does `then`: a reset would overtake it. */
function after(text: string, then: (connection: RawSocket) => void) {
  return (connection: RawSocket, seen: (part: string) => Promise<void>): void => {
    connection.write(text)
    void seen('half').then(() => then(connection))
  }
}

/** Something every few milliseconds, as long as the connection is there. */
function often(pieces: (n: number) => string | undefined) {
  return (connection: RawSocket): void => {
    let n = 0
    const timer = setInterval(() => {
      const piece = pieces(n++)
      if (piece === undefined || connection.closed) clearInterval(timer)
      else connection.write(piece)
    }, 40)
    connection.socket.once('close', () => clearInterval(timer))
  }
}

const close = (connection: RawSocket): unknown => connection.socket.end()
const reset = (connection: RawSocket): unknown => connection.socket.resetAndDestroy()
const write = (text: string) => (connection: RawSocket) => connection.write(text)

const UPSTREAMS: Readonly<Record<string, Upstream>> = {
  'refuses connections': {},
  'accepts no connection': { isBusy: true },
  'closes instead of responding': { answer: close },
  'resets instead of responding': { answer: reset },
  'never responds': { answer: () => {} },
  'sends its head one byte at a time, without end': {
    answer: often((n) => 'HTTP/1.1 200 O'[n] ?? 'O'),
  },
  'sends only interim responses': {
    answer: often((n) => (n < 10 ? 'HTTP/1.1 103 Early Hints\r\n\r\n' : '')),
  },
  'sends half a head and closes': {
    answer(connection) {
      connection.write('HTTP/1.1 200 O')
      close(connection)
    },
  },
  'sends a head that is too large': {
    answer: write(`HTTP/1.1 200 OK\r\nX: ${'y'.repeat(300_000)}`),
  },
  'responds with garbage': { answer: write('SSH-2.0-OpenSSH_9.9\r\n\r\n') },
  'frames its response in two ways': {
    answer: write('HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 2\r\n\r\nokay?'),
  },
  'floods with interim responses': {
    answer: write('HTTP/1.1 103 Early Hints\r\n\r\n'.repeat(1_000)),
  },
  'switches protocols without a request': {
    answer: write('HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n'),
  },
  'closes in the middle of its body': { answer: after(HALF, close) },
  'resets in the middle of its body': { answer: after(HALF, reset) },
  'sends a bad chunk': {
    answer: after(
      'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n',
      write('0x4\r\n'),
    ),
  },
  'stops in the middle of its body': { answer: write(HALF) },
  'stops in the middle of a body without a length': {
    answer: write('HTTP/1.1 200 OK\r\n\r\nhalf'),
  },
  'sends its body slowly': {
    answer: often((n) =>
      n === 0 ? 'HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n' : n < 10 ? 'y' : undefined,
    ),
  },
  'sends bytes after its response': { answer: write(`${OK}HTTP/1.1 200 OK\r\n\r\nevil`) },
  'sends a body where none is allowed': {
    answer: write('HTTP/1.1 204 No Content\r\nContent-Length: 4\r\n\r\nevil'),
  },
  'responds before it has the body': {
    sendsBody: true,
    answer(connection) {
      if (connection.bytes < 1_000_000) write(OK)(connection)
      connection.socket.pause()
    },
  },
  'does not read the body': {
    sendsBody: true,
    answer: (connection) => connection.socket.pause(),
  },
  'responds with 503': { answer: write('HTTP/1.1 503 Unavailable\r\nContent-Length: 2\r\n\r\nno') },
}

interface PageLine {
  readonly upstream: string
  readonly method: 'GET' | 'POST'
  readonly status: number
  readonly code: string | undefined
  readonly isCut: boolean
  readonly limit: string | undefined
}

/** The lines of the page, two for each: by GET and by POST. */
function linesOfPage(): PageLine[] {
  const page = new URL('../../../docs/reference/failures.md', import.meta.url)
  const rows = readFileSync(page, 'utf8')
    .split('\n')
    .filter((line) => line.startsWith('| ') && !line.startsWith('| ---'))
    .slice(1)
    .map((line) =>
      line
        .slice(1, -1)
        .split('|')
        .map((cell) => cell.trim()),
    )
  return rows.flatMap(([upstream = '', get = '', post = '', latest = '']) =>
    (['GET', 'POST'] as const).map((method) => {
      const answer = method === 'GET' ? get : post
      const match = /^(\d{3})(?: `(\w+)`)?(, then a reset)?$/.exec(answer)
      if (match === null) throw new Error(`the page says "${answer}"`)
      const [, status, code, cut] = match
      const limit = /^`(\w+)`$/.exec(latest)?.[1]
      return { upstream, method, status: Number(status), code, isCut: cut !== undefined, limit }
    }),
  )
}

async function prepare(t: Test, line: PageLine, i: number, busyUrl: string) {
  const { answer, isBusy } = UPSTREAMS[line.upstream]!
  const answered = new Set<RawSocket>()
  const dialled = Promise.withResolvers<RawSocket>()
  const origin = await rawOrigin(t, (connection) => {
    if (answered.has(connection)) return
    answered.add(connection)
    answer!(connection, async (part) => (await dialled.promise).has(part))
  })
  const url = isBusy ? busyUrl : answer ? origin.url : `http://127.0.0.1:${await freePort()}`
  const route = {
    path: `/${i}`,
    upstreams: [url],
    limits: line.limit && { [line.limit]: SHORT_MS },
  }
  return { line, route, url, dialled }
}

async function run(t: Test, front: TestFront, prepared: Awaited<ReturnType<typeof prepare>>) {
  const { line, route, url, dialled } = prepared
  const name = `${line.upstream}, ${line.method}`
  const length = UPSTREAMS[line.upstream]!.sendsBody ? BODY_BYTES : line.method === 'POST' ? 3 : 0
  const head = `${line.method} ${route.path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${length}\r\n\r\n`
  let client: RawSocket
  let records: Record<string, unknown>[] = []
  // On a slow machine the client may be the one that is late, and gets 408.
  do {
    client = await dial(t, front.port)
    dialled.resolve(client)
    client.write(head + 'x'.repeat(length))
    records = await logged(front, { url }, records.length + 1)
  } while (records.at(-1)!['status'] === 408 && records.length < 20)
  const record = records.at(-1)
  if (line.isCut) await until(`${name}: closed`, () => client.closed)
  else await until(`${name}: an answer`, () => finalOf(client).includes('\r\n\r\n'))
  const final = finalOf(client)
  t.same(
    [final.slice(0, 13), record!['error'], client.reset],
    [`HTTP/1.1 ${line.status} `, line.code, line.isCut],
    name,
  )
  if (line.isCut) t.match(record!['why'], line.limit ?? /^the upstream failed: /, name)
  if (line.code)
    t.match(final, new RegExp(`${line.code}.*${line.limit ?? ''}`), `${name}: the client is told`)
  t.notMatch(final, /evil|127\.0\.0\.1|\r\n0\r\n/, `${name}: nothing of the upstream, and no end`)
}

function finalOf({ text }: RawSocket): string {
  return text.replaceAll('HTTP/1.1 103 Early Hints\r\n\r\n', '')
}

const lines = linesOfPage()

t.test('the reference page lists the same upstreams as this test', (t) => {
  t.strictSame([...new Set(lines.map(({ upstream }) => upstream))], Object.keys(UPSTREAMS))
  t.end()
})

t.test('clients get the responses of the reference page', async (t) => {
  const busyUrl = `http://127.0.0.1:${(await busyServer(t)).port}`
  const all = await Promise.all(lines.map((line, i) => prepare(t, line, i, busyUrl)))
  const front = await frontOf(all.map(({ route }) => route))
  await Promise.all(all.map((each) => run(t, front, each)))
})
