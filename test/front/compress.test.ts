import { once } from 'node:events'
import { buffer } from 'node:stream/consumers'
import { createBrotliDecompress, gzipSync } from 'node:zlib'
import t from 'tap'
import { request } from 'undici'
import { DECODERS, type Sent, startCompressing, TEXT } from './compressing.ts'
import { dial } from './forward/harness.ts'
import { session } from './http2/harness.ts'
import { startFront } from './start.ts'
import { StubMembership, serve, testConfig } from './stubs.ts'

t.test('compresses text if the client accepts it', async (t) => {
  const { port, ask } = await startCompressing(t, {
    '/': { headers: { 'content-length': TEXT.length, etag: '"a"', 'accept-ranges': 'bytes' } },
    '/chunked': { headers: { vary: 'Cookie' } },
    '/same': { status: 304, headers: { etag: '"a"' }, body: '' },
  })
  for (const coding of Object.keys(DECODERS)) {
    const { headers, body } = await ask('/', coding)
    t.match(headers, { 'content-encoding': coding, vary: 'Accept-Encoding', etag: 'W/"a"' })
    t.notOk(headers['content-length'] ?? headers['accept-ranges'])
    t.ok(body === TEXT, coding)
    t.ok((await ask('/chunked', coding)).body === TEXT, `${coding}, chunked`)
  }
  const plain = await ask('/', 'deflate')
  t.match(plain.headers, { vary: 'Accept-Encoding', etag: '"a"', 'content-length': TEXT.length })
  t.ok(plain.body === TEXT)
  t.match((await ask('/chunked')).headers, { vary: 'Cookie, Accept-Encoding' })
  const head = await ask('/', 'gzip', 'HEAD')
  t.match(head, { body: '', headers: { 'content-encoding': 'gzip', etag: 'W/"a"' } })
  t.notOk(head.headers['content-length'])
  t.match(await ask('/same'), { status: 304, headers: { vary: 'Accept-Encoding', etag: '"a"' } })
  const known = { 'if-none-match': 'W/"a"' }
  const same = await request(`http://127.0.0.1:${port}/same`, { headers: known })
  t.equal(same.headers.etag, 'W/"a"', 'the client has the compressed response')

  const stream = session(t, port).request({ ':path': '/', 'accept-encoding': 'br' })
  const [[headers], body] = await Promise.all([
    once(stream, 'response'),
    buffer(stream.pipe(createBrotliDecompress())),
  ])
  t.match(headers, { 'content-encoding': 'br' })
  t.ok(String(body) === TEXT, 'HTTP/2')
  const old = await dial(t, port)
  old.write('GET / HTTP/1.0\r\nHost: x\r\nAccept-Encoding: gzip\r\n\r\n')
  await old.gone()
  t.ok(old.text.endsWith(TEXT), 'HTTP/1.0 has no chunks')
})

t.test('does not compress responses that are compressed, partial, short or streamed', async (t) => {
  const packed = gzipSync('packed')
  const answers: Record<string, Sent> = {
    '/image': { headers: { 'content-type': 'image/png' } },
    '/events': { headers: { 'content-type': 'text/event-stream' } },
    '/calls': { headers: { 'content-type': 'application/grpc+json' } },
    '/short': { headers: { 'content-length': 5 }, body: 'short' },
    '/private': { headers: { 'cache-control': 'private, no-transform' } },
    '/part': { status: 206, headers: { 'content-range': 'bytes 0-4/9' }, body: 'parts' },
    '/checked': { headers: { 'content-digest': 'sha-256=:x:' } },
  }
  const { ask } = await startCompressing(t, {
    ...answers,
    '/packed': { headers: { 'content-encoding': 'gzip' }, body: packed },
  })
  for (const [path, { body = TEXT }] of Object.entries(answers)) {
    const answer = await ask(path)
    t.notOk(answer.headers['content-encoding'], path)
    t.ok(answer.body === body)
  }
  t.equal((await ask('/packed')).body, 'packed')
})

t.test(
  'sends the whole response for a range only if the client may have compressed bytes',
  async (t) => {
    const upstream = await serve(t, ({ headers, url }, res) => {
      const type = url!.slice(1)
      if (type !== '') res.setHeader('content-type', type)
      if (headers.range === undefined) res.end(TEXT)
      else res.writeHead(206, { 'content-range': `bytes 2-5/${TEXT.length}` }).end('part')
    })
    const files = t.testdir({ 'a.txt': TEXT, 'a.zip': TEXT, 'short.txt': 'short' })
    const routes = [
      { path: '/files/*', files, compress: {} },
      { path: '/*', upstreams: [`http://127.0.0.1:${upstream.port}`], compress: {} },
    ]
    const { url } = await startFront(t, new StubMembership(), testConfig({ routes }))
    const ask = async (path: string, known: string | undefined, accepted = 'gzip') => {
      const headers = { range: 'bytes=2-', 'if-range': known, 'accept-encoding': accepted }
      const { statusCode, body } = await request(url + path, { headers })
      await body.bytes()
      return statusCode
    }
    const date = 'Tue, 01 Dec 2026 00:00:00 GMT'
    t.equal(await ask('/text/plain', 'W/"a"'), 200)
    t.equal(await ask('/text/plain', date), 200)
    t.equal(await ask('/', date), 200, 'a part that does not name its type')
    t.equal(await ask('/application/zip', date), 206)
    t.equal(await ask('/text/plain', '"a"'), 206)
    t.equal(await ask('/text/plain', date, 'identity'), 206)
    t.equal(await ask('/text/plain', undefined), 206)
    for (const [name, status] of Object.entries({ 'a.txt': 200, 'a.zip': 206, 'short.txt': 206 })) {
      const { headers } = await request(`${url}/files/${name}`, { method: 'HEAD' })
      t.equal(await ask(`/files/${name}`, String(headers['last-modified'])), status, name)
    }
  },
)

t.test('flushes compressed data as it arrives', async (t) => {
  const { open } = await startCompressing(t, { '/live': { body: 'first' } })
  for (const coding of Object.keys(DECODERS)) {
    const response = await open('/live', coding)
    const [piece] = await once(response.pipe(DECODERS[coding]!()), 'data')
    t.equal(String(piece), 'first', coding)
    response.destroy()
  }
})
