/** File responses to clients that are slow, leave or pipeline requests, while the files change. */

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import t from 'tap'
import { open } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { session } from '../../helpers/http2.ts'
import { openIn } from '../../helpers/open-files.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'
import { stuck } from './pour.ts'

const LARGE_BYTES = 30_000_000

/** Each place has other bytes. */
function bytesOf(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  for (let at = 0; at + 4 <= length; at += 4) bytes.writeUInt32LE(at, at)
  return bytes
}

function started(files: string, more: object = {}) {
  return sharedFront({ routes: [{ path: '/*', files }], ...more })
}

t.test('large files arrive whole, and in parts', async (t) => {
  const bytes = bytesOf(LARGE_BYTES)
  const files = t.testdir({ 'a.bin': bytes })
  const front = await started(files)
  for (const [range, start, end] of [
    [undefined, 0, LARGE_BYTES],
    ['bytes=1-1', 1, 2],
    ['bytes=1048575-2097153', 1_048_575, 2_097_154],
    ['bytes=-5000001', LARGE_BYTES - 5_000_001, LARGE_BYTES],
  ] as const) {
    const { bytes: got } = await front.ask('/a.bin', { headers: { range } })
    t.ok(got.equals(bytes.subarray(start, end)), `${range}`)
  }
})

t.test('several ranges arrive as the parts of one response', async (t) => {
  const [large, small] = [bytesOf(LARGE_BYTES), bytesOf(1_000)]
  const files = t.testdir({
    'large.txt': large,
    'small.txt': small,
    'small.txt.gz': gzipSync(small),
    empty: '',
  })
  const { url, port } = await started(files, {
    routes: [
      { path: '/typed/*', files, responseHeaders: { set: { 'Content-Type': 'text/x-own' } } },
      { path: '/*', files },
    ],
  })
  const get = (path: string, range: string) =>
    open(url, path, { headers: { range: `bytes=${range}`, 'accept-encoding': 'gzip' } })
  const http2 = session(t, port)
  const many = Array.from({ length: 1_000 }, (_, i) => `${9 * i}-${9 * i + 2}`).join()
  for (const [path, bytes, asked] of [
    ['/small.txt', small, '500-599,0-0,550-560'],
    ['/typed/small.txt', small, '0-1,4-5'],
    ['/large.txt', large, '20000000-25000000,3-3,7-3000000'],
    ['/large.txt', large, many],
  ] as const) {
    const parts = asked.split(',').map((part) => part.split('-').map(Number) as [number, number])
    const range = `${asked},${bytes.length}-`
    const check = (type: unknown, body: Buffer): void => {
      const boundary = /^multipart\/byteranges; boundary=(\S+)$/.exec(String(type))?.[1]
      const wanted = parts.map(([start, end]) => {
        const lines = `Content-Type: text/plain; charset=utf-8\r\nContent-Range: bytes ${start}-${end}/${bytes.length}`
        return `\r\n--${boundary}\r\n${lines}\r\n\r\n${bytes.toString('latin1', start, end + 1)}`
      })
      t.ok(body.toString('latin1') === `${wanted.join('')}\r\n--${boundary}--\r\n`, path)
    }
    const response = await get(path, range)
    t.same([response.statusCode, response.headers['content-encoding']], [206, undefined])
    check(response.headers['content-type'], await buffer(response))
    const stream = http2.request({ ':path': path, range: `bytes=${range}` })
    const [head] = await once(stream, 'response')
    check(head['content-type'], await buffer(stream))
  }
  for (const [path, range, status] of [
    ['/small.txt', '0-,0-', 200],
    ['/large.txt', Array(1_001).fill('0-0').join(), 200],
    ['/small.txt', '1000-,2000-', 416],
    ['/empty', '0-1048575', 200],
    ['/empty', '-1', 200],
    ['/empty', '1-', 416],
  ] as const) {
    t.equal((await get(path, range)).resume().statusCode, status, `${path} ${range.slice(0, 20)}`)
  }
  const slow = await get('/large.txt', '0-20000000,-1')
  await truncate(join(files, 'large.txt'), 25_000_000)
  await t.rejects(buffer(slow), 'a part that is gone cuts the response')
})

t.test('answers pipelined requests', async (t) => {
  const files = t.testdir({ 'a.txt': 'small', 'b.txt': 'x'.repeat(200_000), empty: '' })
  const { port } = await started(files)
  const client = await dial(t, port)
  const names = ['a.txt', 'b.txt', 'empty', 'none', 'b.txt', 'a.txt']
  for (const round of [1, 2]) {
    client.write(names.map((name) => `GET /${name} HTTP/1.1\r\nHost: x\r\n\r\n`).join(''))
    const lengths: number[] = []
    for (const _ of names) lengths.push((await client.answer()).body.length)
    t.match(lengths, [5, 200_000, 0, Number, 200_000, 5], `round ${round}`)
  }
  client.write('POST /a.txt HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc')
  t.match(await client.answer(), { status: 405, body: /GET, HEAD/ })
  t.match(await client.get('/a.txt'), { status: 200, body: 'small' })
})

t.test(
  'a slow client gets all of a file, and one that leaves or does not read frees it',
  async (t) => {
    const files = t.testdir({ 'a.bin': bytesOf(LARGE_BYTES) })
    const front = await started(files)
    const request = 'GET /a.bin HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n'
    const slow = await stuck(t, front.port, request)
    const leaving = await stuck(t, front.port, request)

    slow.socket.resume()
    await slow.gone()
    t.ok(slow.bytes > LARGE_BYTES, `${slow.bytes} bytes with the head`)
    // Each has its own if the first has left the cache before the second came.
    await until('the file of the first is closed', () => openIn(front, files) < 2)
    t.equal(openIn(front, files), 1, 'one that nobody reads is open')
    leaving.socket.destroy()
    await until('no open file', () => openIn(front, files) === 0)

    await started(files, { front: { bodyIdleTimeoutMs: '300ms' } })
    const cut = await stuck(t, front.port, request)
    await until('no open file', () => openIn(front, files) === 0)
    cut.socket.resume()
    await cut.gone()
    t.ok(cut.bytes < LARGE_BYTES)
  },
)

t.test('a file that gets shorter cuts its clients at once', async (t) => {
  const files = t.testdir({ 'a.bin': bytesOf(LARGE_BYTES) })
  const front = await started(files)
  const slow = await open(front.url, '/a.bin')
  await truncate(join(files, 'a.bin'), 2_000_000)
  await t.rejects(buffer(slow))
  const { headers, bytes } = await front.ask('/a.bin')
  t.same(
    [headers['content-length'], bytes.length],
    ['2000000', 2_000_000],
    'the next one gets the new length',
  )
})

t.test('a large file that is written anew has another version at once', async (t) => {
  const files = t.testdir({ 'a.bin': 'a'.repeat(100_000) })
  const front = await started(files)
  const first = await front.ask('/a.bin')
  for (let version = 0; version < 5; version++) {
    await writeFile(join(files, 'a.bin'), String(version).repeat(100_000))
    const next = await front.ask('/a.bin')
    t.equal(next.text, String(version).repeat(100_000))
    t.not(next.headers.etag, first.headers.etag)
  }
})

t.test('too many open files: 503 until there is room', async (t) => {
  const { port, pid } = await started(t.testdir({ 'a.bin': 'a'.repeat(100_000), 'b.txt': 'b' }))
  const client = await dial(t, port)
  t.match(await client.get('/none'), { status: 404 })
  const limit = (files: number) => execFileSync('prlimit', [`--pid=${pid}`, `--nofile=${files}:`])
  limit(3)
  for (const name of ['/a.bin', '/b.txt']) {
    t.match(await client.get(name), { status: 503, body: /too many open files/ })
  }
  limit(1_000)
  t.match(await client.get('/a.bin'), { status: 200, body: /^a+$/ })
  t.match(await client.get('/b.txt'), { status: 200, body: 'b' })
})
