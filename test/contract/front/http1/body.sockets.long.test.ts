import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { askRaw, dial, OK, type RawSocket, rawOrigin } from '../../../helpers/raw-socket.ts'
import { until } from '../../../helpers/until.ts'
import { FORWARDERS, frontOf, frontTo, frontToEach, get, logged, post } from '../forwarding.ts'
import { POURED_BYTES, Pour, pouring, stuck } from '../pour.ts'

const POST = 'POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n'

/** Chunked bodies that two parsers could read differently. */
const BAD_CHUNKS: readonly (readonly [string, string])[] = [
  ['0x size', '0x3\r\nabc\r\n0\r\n\r\n'],
  ['plus', '+3\r\nabc\r\n0\r\n\r\n'],
  ['minus', '-3\r\nabc\r\n0\r\n\r\n'],
  ['empty size', '\r\nabc\r\n0\r\n\r\n'],
  ['not hex', 'g\r\nabc\r\n0\r\n\r\n'],
  ['leading space', ' 3\r\nabc\r\n0\r\n\r\n'],
  ['space behind the size', '3 \r\nabc\r\n0\r\n\r\n'],
  ['huge size', 'ffffffffffffffff\r\nabc'],
  ['endless zeros', `${'0'.repeat(20)}3\r\nabc\r\n0\r\n\r\n`],
  ['bare LF behind the size', '3\nabc\r\n0\r\n\r\n'],
  ['bare CR behind the size', '3\rabc\r\n0\r\n\r\n'],
  ['bare LF behind the data', '3\r\nabc\n0\r\n\r\n'],
  ['data longer than its size', '3\r\nabcd\r\n0\r\n\r\n'],
  ['bare CR in an extension', '3;x\ry\r\nabc\r\n0\r\n\r\n'],
  ['LF in an extension', '3;x\ny\r\nabc\r\n0\r\n\r\n'],
  ['NUL in an extension', '3;x\0\r\nabc\r\n0\r\n\r\n'],
  ['long extensions', `3;${'x'.repeat(5_000)}\r\nabc\r\n0\r\n\r\n`],
  ['bare LF at the end', '3\r\nabc\r\n0\n\n'],
  ['bad trailer', '3\r\nabc\r\n0\r\nX Y: z\r\n\r\n'],
  ['bare LF behind a trailer', '3\r\nabc\r\n0\r\nX: z\n\r\n'],
  ['folded trailer', '3\r\nabc\r\n0\r\nX: z\r\n y\r\n\r\n'],
  ['large trailer', `3\r\nabc\r\n0\r\nX: ${'y'.repeat(9_000)}\r\n\r\n`],
]

t.test('bad chunks: 400, closed, and the target never sees an end of the body', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin)
  for (const [name, body] of BAD_CHUNKS) {
    const answer = await askRaw(t, front.port, POST + body)
    t.match(answer, /^HTTP\/1\.1 400 /, name)
    t.match(answer, /\r\nConnection: close\r\n/, name)
  }
  for (const connection of origin.connections) {
    await connection.gone()
    t.notMatch(connection.text, /\r\n0\r\n/)
  }
})

/** Answers each complete request with what the body was. */
function echo(connection: RawSocket): void {
  if (!connection.text.endsWith('\r\n0\r\n\r\n') && !connection.text.includes('Sum: ')) return
  const body = connection.text.slice(connection.text.indexOf('\r\n\r\n') + 4)
  connection.text = ''
  connection.write(`HTTP/1.1 200 OK\r\nContent-Length: ${body.length}\r\n\r\n${body}`)
}

/** Data and trailer section of a chunked body. */
function dechunk(text: string): [string, string] {
  let data = ''
  for (;;) {
    const line = text.indexOf('\r\n')
    const size = Number.parseInt(text.slice(0, line), 16)
    if (size === 0) return [data, text.slice(line + 2)]
    data += text.slice(line + 2, line + 2 + size)
    text = text.slice(line + 2 + size + 2)
  }
}

t.test('chunks, extensions and trailers, byte by byte', async (t) => {
  const origin = await rawOrigin(t, echo)
  const front = await frontTo(origin)
  const client = await dial(t, front.port)
  const body =
    '5;ext="x"\r\nhello\r\n00b ;x\r\n\r\n and more\r\n0\r\nSum: 1\r\nContent-Length: 9\r\nAries-Owner: x\r\nTrailer: y\r\n\r\n'
  client.write(POST + body)
  await client.has('Sum: 1\r\n\r\n')
  t.ok(
    client.text.endsWith('\r\n\r\n5\r\nhello\r\nb\r\n\r\n and more\r\n0\r\nSum: 1\r\n\r\n'),
    'canonical chunks, no extension, only a harmless trailer',
  )
  client.text = ''
  await client.drip(POST + body)
  await client.has('Sum: 1\r\n\r\n')
  const [data, trailers] = dechunk(client.text.slice(client.text.indexOf('\r\n\r\n') + 4))
  t.equal(data, 'hello\r\n and more', 'the same bytes in other chunks')
  t.equal(trailers, 'Sum: 1\r\n\r\n')
})

for (const forwarder of FORWARDERS) {
  t.test(`${forwarder}: a big body up, a big body down`, async (t) => {
    const bytes = 8_000_000
    const origin = await rawOrigin(t, (connection) => {
      // To search the text for each piece that comes takes seconds of CPU.
      if (connection.bytes < bytes) return
      const head = connection.text.indexOf('\r\n\r\n')
      if (connection.text.length - head - 4 < bytes) return
      connection.text = ''
      connection.write(`HTTP/1.1 200 OK\r\nContent-Length: ${bytes}\r\n\r\n`)
      connection.write(Buffer.alloc(bytes, 'y'))
    })
    const front = await frontTo(origin, {}, { forwarder })
    const client = await dial(t, front.port)
    client.write(`POST / HTTP/1.1\r\nHost: a\r\nContent-Length: ${bytes}\r\n\r\n`)
    client.write(Buffer.alloc(bytes, 'x'))
    await until('most of the answer', () => client.bytes > bytes)
    t.ok((await client.answer()).body === 'y'.repeat(bytes))
    t.match(await logged(front, origin), [{ status: 200, bytesIn: bytes, bytesOut: bytes }])
  })

  t.test(`${forwarder}: a client that does not read holds the target back`, async (t) => {
    const origin = await pouring(t, `HTTP/1.1 200 OK\r\nContent-Length: ${POURED_BYTES}\r\n\r\n`)
    const client = await stuck(t, (await frontTo(origin, {}, { forwarder })).port, get())
    await origin.pours[0]!.isHeldBack(t)
    client.socket.resume()
    await until('the rest', () => client.bytes > POURED_BYTES)
  })

  t.test(`${forwarder}: a target that does not read holds the client back`, async (t) => {
    const origin = await rawOrigin(t, (connection) => {
      connection.keep = false
      if (connection.bytes < POURED_BYTES) return
      connection.write(OK)
    })
    const front = await frontTo(origin, {}, { forwarder })
    const client = await dial(t, front.port)
    client.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${POURED_BYTES}\r\n\r\n`)
    await until('a connection', () => origin.connections.length > 0)
    origin.connections[0]!.socket.pause()
    await new Pour(client.socket).isHeldBack(t)
    origin.connections[0]!.socket.resume()
    await until('the answer', () => client.text.endsWith('ok'))
  })
}

t.test('adds a length to small bodies, and streams larger ones', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin, { replayBytesMax: 1_000 })
  const client = await dial(t, front.port)
  client.write(`${POST}3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n`)
  await until('the request', () => origin.connections[0]?.text.endsWith('\r\n\r\nabcdef') === true)
  t.match(origin.connections[0]!.text, /\r\nContent-Length: 6\r\n/)
  t.notMatch(origin.connections[0]!.text, /Transfer-Encoding/)

  const empty = await dial(t, front.port)
  empty.write(`${POST}0\r\n\r\n`)
  await until('the empty one', () => origin.connections[1]?.text.includes('\r\n\r\n') === true)
  t.match(origin.connections[1]!.text, /\r\nContent-Length: 0\r\n/)

  // The end of neither has come.
  const sent = [`400\r\n${'x'.repeat(1_024)}\r\n`, '3\r\nabc\r\n']
  for (const [i, chunk] of sent.entries()) {
    const long = await dial(t, front.port)
    long.write(POST + chunk)
    await until('a part', () => origin.connections[2 + i]?.text.endsWith(chunk) === true)
    t.match(origin.connections[2 + i]!.text, /\r\nTransfer-Encoding: chunked\r\n/)
  }
})

t.test('a chunked body past bodyBytesMax: 413, and the target is left alone', async (t) => {
  const origin = await rawOrigin(t)
  const front = await frontTo(origin, { bodyBytesMax: 10 })
  const answer = await askRaw(t, front.port, `${POST}6\r\nabcdef\r\n6\r\nabcdef\r\n0\r\n\r\n`)
  t.match(answer, /^HTTP\/1\.1 413 /)
  for (const connection of origin.connections) await connection.gone()
})

t.test('Expect: 100-continue is the target’s to answer', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    if (connection.text.endsWith('\r\n\r\n')) connection.write('HTTP/1.1 100 Continue\r\n\r\n')
    else connection.write(OK)
  })
  const front = await frontTo(origin)
  const client = await dial(t, front.port)
  client.write('POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n')
  await client.has('HTTP/1.1 100 Continue\r\n\r\n')
  t.match(origin.connections[0]!.text, /\r\nExpect: 100-continue\r\n/)
  client.write('abc')
  await client.has('\r\n\r\nok')
  t.notMatch(client.text, /Connection: close/)
})

t.test('an early answer arrives, also behind a 100, and closes the connection', async (t) => {
  const REFUSAL = 'HTTP/1.1 401 No\r\nContent-Length: 3\r\n\r\nno!'
  const hasty = `HTTP/1.1 100 Continue\r\n\r\n${REFUSAL}`
  const front = await frontToEach([await rawOrigin(t, REFUSAL), await rawOrigin(t, hasty)])
  const expects = (path: string) =>
    askRaw(t, front.port, post(path, 'Expect: 100-continue', 'Content-Length: 3'))
  const closing = /^HTTP\/1\.1 401 .*\r\nConnection: close\r\n.*no!$/s
  t.match(await expects('/0'), closing)
  t.match(await expects('/1'), /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 401 /)
  const client = await dial(t, front.port)
  client.write(post('/0', 'Content-Length: 30000000') + 'x'.repeat(3_000_000))
  await client.gone()
  t.match(client, { text: closing, reset: false })
})

t.test('a client that sends all of its body before it reads gets an early answer', async (t) => {
  const { port } = await frontOf([])
  // Longer than the front reads a connection on which nothing comes. A slow machine may make it one.
  await until('the answer', async () => {
    const client = await dial(t, port)
    client.socket.pause().write(post('/mark', 'Content-Length: 40000'))
    for (let sent = 0; sent < 40; sent++) {
      client.write('x'.repeat(1_000))
      await sleep(40)
    }
    client.socket.resume()
    await client.gone()
    return client.text.endsWith('mark') && !client.reset
  })
})

for (const forwarder of FORWARDERS) {
  t.test(`${forwarder}: the body of no method is read as the next request`, async (t) => {
    const inner = 'GET /inner HTTP/1.1\r\nHost: a\r\n\r\n'
    const origin = await rawOrigin(t, (connection) => {
      if (connection.text.endsWith(`\r\n\r\n${inner}`)) connection.write(OK)
    })
    const front = await frontTo(origin, {}, { forwarder })
    const chunk = `${inner.length.toString(16)}\r\n${inner}\r\n`
    for (const method of ['DELETE', 'OPTIONS', 'GET', 'PATCH']) {
      const client = await dial(t, front.port)
      client.write(`${POST.replace('POST', method)}${chunk}0\r\n\r\n`)
      await client.has('HTTP/1.1 200 ')
      const { text } = origin.connections.at(-1)!
      const sent = text.slice(text.lastIndexOf(`${method} / `))
      t.match(sent, new RegExp(`\r\nContent-Length: ${inner.length}\r\n`, 'i'), method)
      t.notMatch(sent, /Transfer-Encoding/i)
    }
  })
}
