import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { Transform } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { createBrotliDecompress, createGunzip, createZstdDecompress, gzipSync } from 'node:zlib'
import type { Test } from 'tap'
import t from 'tap'
import { open } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { session } from '../../helpers/http2.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const TEXT = Array.from({ length: 50_000 }, (_, i) => `line ${i * 7919}\n`).join('')
const DECODERS: Record<string, () => Transform> = {
  br: createBrotliDecompress,
  zstd: createZstdDecompress,
  gzip: createGunzip,
}

interface Sent {
  readonly status?: number
  readonly headers?: Record<string, string | number>
  readonly body?: string | Buffer
}

/** A front before an upstream that sends what the path stands for. */
async function startCompressing(t: Test, answers: Record<string, Sent>) {
  const { url, sockets } = await serve(t, (req, res) => {
    const { status = 200, headers = {}, body = TEXT } = answers[req.url!] ?? {}
    res.writeHead(status, { 'content-type': 'text/plain', ...headers })
    if (req.url === '/live') res.write(body)
    else res.end(body)
  })
  const front = await sharedFront({ routes: [{ path: '/*', upstreams: [url], compress: {} }] })
  const begin = (path: string, accepted = 'gzip', method = 'GET') =>
    open(front.url, path, { method, headers: { 'accept-encoding': accepted } })
  const ask = async (path: string, accepted?: string, method?: string) => {
    const response = await begin(path, accepted, method)
    const { headers, statusCode: status } = response
    const decoder = method === 'HEAD' ? undefined : DECODERS[headers['content-encoding'] ?? '']?.()
    return {
      headers,
      status,
      body: String(await buffer(decoder ? response.pipe(decoder) : response)),
    }
  }
  return { front, begin, ask, sockets }
}

t.test('compresses text if the client accepts it', async (t) => {
  const { front, ask } = await startCompressing(t, {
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
  const same = await front.ask('/same', { headers: known })
  t.equal(same.headers.etag, 'W/"a"', 'the client has the compressed response')

  const stream = session(t, front.port).request({ ':path': '/', 'accept-encoding': 'br' })
  const [[headers], body] = await Promise.all([
    once(stream, 'response'),
    buffer(stream.pipe(createBrotliDecompress())),
  ])
  t.match(headers, { 'content-encoding': 'br' })
  t.ok(String(body) === TEXT, 'HTTP/2')
  const old = await dial(t, front.port)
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
      { path: '/*', upstreams: [upstream.url], compress: {} },
    ]
    const front = await sharedFront({ routes })
    const ask = async (path: string, known: string | undefined, accepted = 'gzip') => {
      const headers = { range: 'bytes=2-', 'if-range': known, 'accept-encoding': accepted }
      return (await front.ask(path, { headers })).status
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
      const { headers } = await front.ask(`/files/${name}`, { method: 'HEAD' })
      t.equal(await ask(`/files/${name}`, String(headers['last-modified'])), status, name)
    }
  },
)

t.test('flushes compressed data as it arrives', async (t) => {
  const { begin } = await startCompressing(t, { '/live': { body: 'first' } })
  for (const coding of Object.keys(DECODERS)) {
    const response = await begin('/live', coding)
    const [piece] = await once(response.pipe(DECODERS[coding]!()), 'data')
    t.equal(String(piece), 'first', coding)
    response.destroy()
  }
})

t.test('a slow client slows the upstream down, and a broken response stays broken', async (t) => {
  const noise = Buffer.from(randomBytes(18e6).toString('base64'))
  const { begin, ask, sockets } = await startCompressing(t, { '/noise': { body: noise } })
  const slow = await begin('/noise')
  const looks: number[] = []
  await until('the front reads no more', async () => {
    await ask('/', 'identity', 'HEAD')
    return looks.push(slow.socket.bytesRead) > 30 && looks.at(-30) === looks.at(-1)
  })
  t.ok(
    sockets.some(({ writableLength }) => writableLength > 1e6),
    'the rest waits in the upstream',
  )
  t.ok(noise.equals(await buffer(slow.pipe(createGunzip()))), 'all of it arrives')
  const gone = await begin('/noise')
  gone.destroy()
  const broken = await begin('/live')
  for (const each of sockets) each.destroy()
  await t.rejects(buffer(broken), 'no end of a response that was cut')
  t.ok((await ask('/')).body === TEXT)
})
