/** R2 in stores that fail, have other clients, or differ from S3. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { gunzipSync, gzipSync } from 'node:zlib'
import t, { type Test } from 'tap'
import { R2Bucket } from '../../src/cloudflare/r2/bucket.ts'
import type { R2ObjectBody } from '../../src/cloudflare/r2/object.ts'
import { Refusal, S3Server } from '../helpers/s3/server.ts'

type Fault = (request: IncomingMessage, response: ServerResponse) => unknown

const IF_NONE = { onlyIf: { etagDoesNotMatch: '*' } }

async function open(t: Test) {
  const store = await S3Server.start(t)
  return {
    store,
    bucket: new R2Bucket(store.settings),
    kept: (key: string): string => String(store.objects.get(key)?.body),
    /** The next requests that begin like `line` meet the faults, one each. */
    next(line: string, ...faults: Fault[]): void {
      store.onRequest = (request, response) =>
        `${request.method} ${request.url}`.startsWith(line) && faults.shift()?.(request, response)
    },
  }
}

function refused(status: number, code: string): Fault {
  return () => Promise.reject(new Refusal(status, code))
}

function answered(xml: string): Fault {
  return (_, response) => response.end(xml)
}

const closed: Fault = ({ socket }) => socket.destroy()
/** The store does its work, and the connection ends before the response. */
const lost: Fault = (_, response) => Object.assign(response, { end: () => response.destroy() })

t.jobs = 8

t.test('a put that another client overtakes is stored if its conditions still hold', async (t) => {
  const { bucket, store, kept, next } = await open(t)
  const overtaken = async (onlyIf: object, other: Fault = () => bucket.put('page', 'other')) => {
    await bucket.put('page', 'old')
    next('PUT /box/page', other)
    const put = await bucket.put('page', new Response('mine').body, { onlyIf })
    return [put !== null, kept('page')]
  }
  for (const onlyIf of [new Headers(), {}, { etagMatches: '*' }, { etagDoesNotMatch: 'x' }]) {
    t.same(await overtaken(onlyIf), [true, 'mine'])
  }
  const onlyIf = { etagMatches: (await bucket.put('page', 'old'))!.etag }
  t.same(await overtaken(onlyIf), [false, 'other'])
  t.same(await overtaken(onlyIf, () => bucket.delete('page')), [false, 'undefined'])
  t.same(await overtaken(onlyIf, refused(409, 'ConditionalRequestConflict')), [true, 'mine'])
  t.same([...store.objects.keys()], ['page'])
})

t.test('one client gets a lock, and knows it even if the response is lost', async (t) => {
  const { bucket, next } = await open(t)
  const puts = Array.from({ length: 6 }, () => bucket.put('lock', 'taken', IF_NONE))
  t.equal((await Promise.all(puts)).filter(Boolean).length, 1)
  next('PUT /box/mine', lost)
  t.match(await bucket.put('mine', 'taken', IF_NONE), { key: 'mine' })
  next('PUT /box/theirs', closed, () => bucket.put('theirs', 'taken'))
  await t.rejects(bucket.put('theirs', 'taken', IF_NONE), /may have been stored/)
})

t.test('conditions are refused in a store that ignores them', async (t) => {
  const { bucket, store } = await open(t)
  const listed: unknown[] = []
  store.onRequest = async (request) => {
    if (request.method === 'DELETE') listed.push(...(await bucket.list()).objects)
    // The signature is checked on the headers as they came.
    request.once('end', () => Object.assign(request.headers, { 'if-none-match': undefined }))
  }
  await t.rejects(bucket.put('locks/a', 'x', IF_NONE), /does not heed if-none-match/)
  t.same([listed, store.objects.size], [[], 0])
  const { etag } = (await bucket.put('page', 'x', { onlyIf: new Headers() }))!
  t.ok(await bucket.put('page', 'y', { onlyIf: { etagMatches: etag } }))
})

for (const [name, fault] of Object.entries({
  'asks to slow down': refused(503, 'SlowDown'),
  fails: refused(500, 'InternalError'),
  'closes the connection': closed,
})) {
  t.test(`requests are repeated if the store ${name}`, async (t) => {
    const { bucket, kept, next } = await open(t)
    for (const content of ['text', new Blob(['text']), new Response('text').body]) {
      next('PUT', fault)
      await bucket.put('a', content)
      t.equal(kept('a'), 'text')
    }
    next('GET', fault, fault)
    t.equal(await ((await bucket.get('a')) as R2ObjectBody).text(), 'text')
    next('DELETE', fault)
    await bucket.delete('a')
    t.equal(await bucket.head('a'), null)
  })
}

t.test('attempts end, and a long stream or a refusal for good gets only one', async (t) => {
  const { bucket, store } = await open(t)
  let count = 0
  const attempts = async (code: string, status: number, content: Blob | ReadableStream) => {
    count = 0
    store.onRequest = async (request) => {
      count++
      await request.toArray()
      throw new Refusal(status, code)
    }
    await t.rejects(bucket.put('a', content), { code })
    return count
  }
  const long = new Blob([new Uint8Array(2_000_000)])
  t.equal(await attempts('SlowDown', 503, long), 5)
  t.equal(await attempts('SlowDown', 503, long.stream()), 1)
  t.equal(await attempts('AccessDenied', 403, long), 1)
})

t.test('a response without its result is no success', async (t) => {
  const { bucket, kept, next } = await open(t)
  const blank = answered('<?xml version="1.0"?>\n  ')
  const complete = async (text: string, ...faults: Fault[]): Promise<number> => {
    next('POST', blank)
    const upload = await bucket.createMultipartUpload('backup')
    const part = await upload.uploadPart(1, text)
    next('POST', ...faults)
    return (await upload.complete([part])).size
  }
  await bucket.put('backup', 'old')
  t.same([await complete('first', blank), kept('backup')], [5, 'first'])
  t.same([await complete('second', lost), kept('backup')], [6, 'second'])
  await t.rejects(complete('third', blank, refused(404, 'NoSuchUpload')), /NoSuchUpload/)
  const other = '<Result><ETag>"other"</ETag></Result>'
  await t.rejects(complete('fourth', answered(other)), /another object/)
  next('GET', answered('<ListBucketResult><IsTruncated>false</IsTruncated>'))
  t.equal((await bucket.list()).objects.length, 1)
  const errors = ['NoSuchKey', 'AccessDenied'].map((code) => `<Error><Code>${code}</Code></Error>`)
  next('POST', blank, answered(`<DeleteResult>${errors.join('')}</DeleteResult>`))
  await t.rejects(bucket.delete(['gone', 'backup']), /AccessDenied/)
})

t.test('objects arrive as they are stored from a store that packs and unpacks', async (t) => {
  const { bucket, store } = await open(t)
  const packed = gzipSync('text')
  await bucket.put('packed', packed, { httpMetadata: { contentEncoding: 'gzip' } })
  await bucket.put('plain', 'text')
  const chunked = (response: ServerResponse, body: Buffer): void => {
    response.writeHead(200, { etag: 'W/"changed"' }).end(body)
  }
  store.onRequest = ({ url, headers }, response) => {
    const accepts = headers['accept-encoding']?.includes('gzip')
    if (url!.includes('packed') && !accepts) chunked(response, gunzipSync(packed))
    if (url!.includes('plain') && accepts) chunked(response, packed)
  }
  for (const [key, body] of [
    ['packed', packed] as const,
    ['plain', Buffer.from('text')] as const,
  ]) {
    const found = (await bucket.get(key)) as R2ObjectBody
    t.same([found.size, Buffer.from(await found.bytes())], [body.length, body])
    t.equal((await bucket.head(key))!.size, body.length)
  }
  store.onRequest = (_, response) => chunked(response, packed)
  await t.rejects(bucket.get('plain'), /with its length/)
})
