import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { session } from '../../helpers/http2.ts'
import { dial, OK, rawOrigin } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

t.test('a server of HTTP/1.0 stores a slow upload whole, or the upload fails', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    const [head, body] = connection.text.split('\r\n\r\n')
    const length = Number(/^content-length: (\d+)/im.exec(head!)?.[1] ?? 0)
    if (body === undefined || body.length < length || connection.socket.writableEnded) return
    const stored = `stored ${length} bytes`
    connection.socket.end(`HTTP/1.0 201 OK\r\nContent-Length: ${stored.length}\r\n\r\n${stored}`)
  })
  const upstreams = [origin.url]
  const { port, ask } = await sharedFront({
    routes: [
      { path: '/compatible', upstreams, forwarder: 'http-proxy' },
      { path: '/*', upstreams },
    ],
    health: { kind: 'none' },
  })
  const begin = async (path: string, lines = '') => {
    const client = await dial(t, port)
    client.write(`POST ${path} HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n${lines}\r\n`)
    if (lines) await client.has('100 Continue')
    client.write('5\r\nhalf \r\n')
    return client
  }
  await (await begin('/compatible')).has(/^HTTP\/1\.1 502.*HTTP\/1\.0/s)
  await (await begin('/unknown')).has(/^HTTP\/1\.1 502.*HTTP\/1\.0.*send it again/s)

  const slow = await begin('/slow')
  const polite = await begin('/polite', 'Expect: 100-continue\r\n')
  const large = await begin('/large')
  large.write(`${(2 ** 21).toString(16)}\r\n${'x'.repeat(2 ** 21)}\r\n`)
  // An upload that began later has waited for its length in vain by then.
  await (await begin('/compatible')).has('502')
  t.match(await ask('/'), { status: 201 })
  slow.write('3\r\nend\r\n0\r\nX-Sum: 1\r\n\r\n')
  for (const client of [polite, large]) client.write('3\r\nend\r\n0\r\n\r\n')
  for (const client of [slow, polite]) await client.has('stored 8 bytes')
  await large.has(`stored ${2 ** 21 + 8} bytes`)
})

t.test('an upstream gets a request when its body is there', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    if (connection.text.endsWith('end')) connection.write(OK)
  })
  const upstreams = [origin.url]
  const { port } = await sharedFront({
    routes: [
      { path: '/now', upstreams },
      { path: '/*', upstreams, requestBuffers: 1_000 },
    ],
    front: { keptBytesMax: 4_000 },
    health: { kind: 'none' },
  })
  const send = async (path: string, headers: string) => {
    const client = await dial(t, port)
    client.write(`POST ${path} HTTP/1.1\r\nHost: a\r\n${headers}\r\n\r\n`)
    return client
  }
  /** A request that is passed on at once, after which all earlier ones would have arrived, too. */
  const passOne = async () => {
    const before = origin.requests()
    const client = await send('/now', 'Content-Length: 4')
    client.write('x')
    await until('it arrives', () => origin.requests() > before)
    client.write('end')
    await client.has('ok')
    return origin.requests() - before - 1
  }
  const texts = (): string => origin.connections.map(({ text }) => text).join('')

  const known = await send('/known', 'Content-Length: 8')
  known.write('half ')
  const chunked = await send('/chunked', 'Transfer-Encoding: chunked')
  chunked.write('5\r\nhalf \r\n')
  const gone = await send('/gone', 'Content-Length: 8')
  gone.write('half ')
  const polite = await send('/polite', 'Content-Length: 3\r\nExpect: 100-continue')
  await polite.has('HTTP/1.1 100 Continue\r\n\r\n')
  t.equal(await passOne(), 0, 'nothing else has arrived')
  gone.socket.destroy()
  known.write('end')
  chunked.write('3\r\nend\r\n0\r\n\r\n')
  polite.write('end')
  for (const client of [known, chunked, polite]) await client.has('ok')
  t.match(
    texts(),
    /\/chunked HTTP\/1\.1\r\n(?:.+\r\n)*Content-Length: 8\r\n(?:.+\r\n)*\r\nhalf end/,
  )
  t.notMatch(texts(), /\/gone|Expect/i)

  const large = await send('/large', 'Content-Length: 3003')
  large.write('x'.repeat(900))
  t.equal(await passOne(), 0)
  large.write('x'.repeat(200))
  await until('a large one is passed on', () => texts().includes('/large'))
  large.write(`${'x'.repeat(1_900)}end`)
  await large.has('ok')

  const many = await Promise.all(
    [1, 2, 3].map(async (i) => {
      const client = await send(`/many${i}`, 'Content-Length: 903')
      client.write('x'.repeat(900))
      return client
    }),
  )
  await until('memory runs out', () => /\/many\d/.test(texts()))
  for (const client of many) client.write('end')
  for (const client of many) await client.has('ok')
})

t.test('an upstream gets a body without a length with one, or not at all', async (t) => {
  /** What a server that relies on `Content-Length` reads. */
  const lengths: number[] = []
  const server = await serve(t, (request, response) => {
    lengths.push(Number(request.headers['content-length'] ?? 0))
    request.resume().on('end', () => response.end(`read ${request.headers['content-length']}.`))
  })
  const route = { upstreams: [server.url], requestBuffers: 1_000 }
  const { port } = await sharedFront({
    routes: [
      { path: '/late', ...route, limits: { requestTimeoutMs: 100 } },
      { path: '/*', ...route },
    ],
    front: { keptBytesMax: 800_000 },
  })
  const begin = async (bytes: number, path = '/') => {
    const client = await dial(t, port)
    const head = 'Host: a\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue'
    client.write(`PUT ${path} HTTP/1.1\r\n${head}\r\n\r\n`)
    await client.has('100 Continue')
    client.write(`${bytes.toString(16)}\r\n${'x'.repeat(bytes)}\r\n`)
    return client
  }

  const large = await begin(600_000)
  const withTrailers = await begin(5)
  withTrailers.write('0\r\nX-Sum: 1\r\n\r\n')
  await withTrailers.has('read 5.')
  large.write('0\r\n\r\n')
  await large.has('read 600000.')
  const stream = session(t, port).request({ ':method': 'PUT' })
  t.equal(await text(stream.end('x'.repeat(500_000))), 'read 500000.', 'HTTP/2')

  await (await begin(750_000)).has('HTTP/1.1 413 ')
  await (await begin(5, '/late')).has('HTTP/1.1 408 ')
  const two = [await begin(400_000), await begin(400_000)]
  const isRefused = ({ text }: { text: string }) => text.includes('HTTP/1.1 503 ')
  await until('one finds no memory', () => two.some(isRefused))
  const other = two.find((client) => !isRefused(client))!
  other.write('0\r\n\r\n')
  await other.has('read 400000.')
  t.same(lengths, [5, 600_000, 500_000, 400_000])
})

t.test('a buffered body takes its memory until the upstream has read it', async (t) => {
  const held: IncomingMessage[] = []
  const server = await serve(t, (request, response) => {
    held.push(request.on('end', () => response.end()))
  })
  const upstreams = [server.url]
  const config = { routes: [{ path: '/*', upstreams, requestBuffers: 1_000 }] }
  const { port } = await sharedFront(config)
  const body = Buffer.alloc(40_000_000)
  const upload = async () => {
    const client = await dial(t, port)
    const head = 'PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n'
    for (const part of [`${head}${body.length.toString(16)}\r\n`, body, '\r\n0\r\n\r\n'])
      client.write(part)
    return client
  }
  const first = await upload()
  await until('the upstream has the head', () => held.length === 1)
  await (await upload()).has('HTTP/1.1 503 ')
  held[0]!.resume()
  await first.has('HTTP/1.1 200 ')
  await upload()
  await until('the memory is free again', () => held.length === 2)
})
