/** File responses to clients that are slow, leave or pipeline requests, while the files change. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readlinkSync } from 'node:fs'
import { truncate, writeFile } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import t, { type Test } from 'tap'
import { request } from 'undici'
import { until } from '../helpers/until.ts'
import { session } from './http2/harness.ts'
import { KeptConnection, startFront } from './start.ts'
import { StubMembership, testConfig } from './stubs.ts'

const LARGE_BYTES = 30_000_000

/** Each place has other bytes. */
function bytesOf(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  for (let at = 0; at + 4 <= length; at += 4) bytes.writeUInt32LE(at, at)
  return bytes
}

async function started(t: Test, files: string, more: object = {}) {
  const config = testConfig({ routes: [{ path: '/*', files }], ...more })
  return startFront(t, new StubMembership(), config)
}

/** How many files of the folder this process has open. */
function openIn(folder: string): number {
  return readdirSync('/proc/self/fd').filter((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`).startsWith(folder)
    } catch {
      return false
    }
  }).length
}

function ask(t: Test, port: number, head: string): Socket {
  const socket = connect(port, '127.0.0.1')
  socket.on('error', () => {})
  t.teardown(() => socket.destroy())
  socket.write(head)
  return socket
}

t.test('large files arrive whole, and in parts', async (t) => {
  const bytes = bytesOf(LARGE_BYTES)
  const files = t.testdir({ 'a.bin': bytes })
  const { url } = await started(t, files)
  for (const [range, start, end] of [
    [undefined, 0, LARGE_BYTES],
    ['bytes=1-1', 1, 2],
    ['bytes=1048575-2097153', 1_048_575, 2_097_154],
    ['bytes=-5000001', LARGE_BYTES - 5_000_001, LARGE_BYTES],
  ] as const) {
    const { body } = await request(`${url}/a.bin`, { headers: range ? { range } : {} })
    const got = Buffer.from(await body.arrayBuffer())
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
  const { url, port } = await started(t, files, {
    listeners: [{ http: '127.0.0.1:0', http2: true }],
    routes: [
      { path: '/typed/*', files, responseHeaders: { set: { 'Content-Type': 'text/x-own' } } },
      { path: '/*', files },
    ],
  })
  const get = (path: string, range: string) =>
    request(url + path, { headers: { range: `bytes=${range}`, 'accept-encoding': 'gzip' } })
  const http2 = session(t, port)
  for (const [path, bytes, parts] of [
    [
      '/small.txt',
      small,
      [
        [500, 599],
        [0, 0],
        [550, 560],
      ],
    ],
    [
      '/typed/small.txt',
      small,
      [
        [0, 1],
        [4, 5],
      ],
    ],
    [
      '/large.txt',
      large,
      [
        [20_000_000, 25_000_000],
        [3, 3],
        [7, 3_000_000],
      ],
    ],
    ['/large.txt', large, Array.from({ length: 1_000 }, (_, i) => [9 * i, 9 * i + 2] as const)],
  ] as const) {
    const range = `${parts.map((part) => part.join('-')).join()},${bytes.length}-`
    const check = (type: unknown, body: Buffer): void => {
      const boundary = /^multipart\/byteranges; boundary=(\S+)$/.exec(String(type))?.[1]
      const wanted = parts.map(([start, end]) => {
        const lines = `Content-Type: text/plain; charset=utf-8\r\nContent-Range: bytes ${start}-${end}/${bytes.length}`
        return `\r\n--${boundary}\r\n${lines}\r\n\r\n${bytes.toString('latin1', start, end + 1)}`
      })
      t.ok(body.toString('latin1') === `${wanted.join('')}\r\n--${boundary}--\r\n`, path)
    }
    const { statusCode, headers, body } = await get(path, range)
    t.same([statusCode, headers['content-encoding']], [206, undefined])
    check(headers['content-type'], await buffer(body))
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
    const { statusCode, body } = await get(path, range)
    await body.dump()
    t.equal(statusCode, status, `${path} ${range.slice(0, 20)}`)
  }
  const slow = await get('/large.txt', '0-20000000,-1')
  await truncate(join(files, 'large.txt'), 25_000_000)
  await t.rejects(slow.body.bytes(), 'a part that is gone cuts the response')
})

t.test('answers pipelined requests', async (t) => {
  const files = t.testdir({ 'a.txt': 'small', 'b.txt': 'x'.repeat(200_000), empty: '' })
  const { port } = await started(t, files)
  const client = new KeptConnection(t, port)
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
  'a client that reads slowly gets all of it, and one that leaves frees the file',
  async (t) => {
    const files = t.testdir({ 'a.bin': bytesOf(LARGE_BYTES) })
    const { port } = await started(t, files)
    const head = 'GET /a.bin HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n'
    const slow = ask(t, port, head)
    let bytes = 0
    slow.on('data', (data) => {
      bytes += data.length
      slow.pause()
      setImmediate(() => slow.resume())
    })
    const gone = ask(t, port, head)
    gone.once('data', () => gone.destroy())
    const stuck = ask(t, port, head)
    stuck.pause()
    await new Promise((resolve) => slow.once('close', resolve))
    t.ok(bytes > LARGE_BYTES, `${bytes} bytes with the head`)
    t.equal(openIn(files), 1, 'one that nobody reads is open')
    stuck.destroy()
    await until('no open file', () => openIn(files) === 0)
  },
)

t.test('a client that does not read is cut', async (t) => {
  const files = t.testdir({ 'a.bin': bytesOf(LARGE_BYTES) })
  const { port } = await started(t, files, { front: { bodyIdleTimeoutMs: 300 } })
  const stuck = ask(t, port, 'GET /a.bin HTTP/1.1\r\nHost: x\r\n\r\n')
  stuck.pause()
  await until('the file to be open', () => openIn(files) === 1)
  await until('no open file', () => openIn(files) === 0)
  let bytes = 0
  stuck.on('data', (data) => (bytes += data.length)).resume()
  await new Promise((resolve) => stuck.once('close', resolve))
  t.ok(bytes < LARGE_BYTES)
})

t.test('a file that gets shorter cuts its clients at once', async (t) => {
  const files = t.testdir({ 'a.bin': bytesOf(LARGE_BYTES) })
  const { url } = await started(t, files)
  const slow = await request(`${url}/a.bin`)
  await truncate(join(files, 'a.bin'), 2_000_000)
  await t.rejects(slow.body.arrayBuffer())
  const { headers, body } = await request(`${url}/a.bin`)
  t.equal(headers['content-length'], '2000000', 'the next one gets the new length')
  t.equal((await body.arrayBuffer()).byteLength, 2_000_000)
})

t.test('a large file that is written anew has another version at once', async (t) => {
  const files = t.testdir({ 'a.bin': 'a'.repeat(100_000) })
  const { url } = await started(t, files)
  const ask = async () => {
    const { headers, body } = await request(`${url}/a.bin`)
    return { etag: headers.etag, text: await body.text() }
  }
  const first = await ask()
  for (let version = 0; version < 5; version++) {
    await writeFile(join(files, 'a.bin'), String(version).repeat(100_000))
    const next = await ask()
    t.equal(next.text, String(version).repeat(100_000))
    t.not(next.etag, first.etag)
  }
})

t.test('too many open files: 503 until there is room', async (t) => {
  const files = t.testdir({ 'a.bin': 'a'.repeat(100_000), 'b.txt': 'b' })
  const limited = ['-c', 'ulimit -n 200; exec "$0" "$@"', process.execPath]
  const child = spawn('sh', [...limited, join(import.meta.dirname, 'few-files.ts'), files], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  t.teardown(() => child.kill())
  const [port] = await once(child, 'message')
  const client = new KeptConnection(t, port as number)
  t.match(await client.get('/none'), { status: 404 })
  const tell = async (wanted: 'fill' | 'free') => {
    child.send(wanted)
    await once(child, 'message')
  }
  await tell('fill')
  for (const name of ['/a.bin', '/b.txt']) {
    t.match(await client.get(name), { status: 503, body: /too many open files/ })
  }
  await tell('free')
  t.match(await client.get('/a.bin'), { status: 200, body: /^a+$/ })
  t.match(await client.get('/b.txt'), { status: 200, body: 'b' })
})
