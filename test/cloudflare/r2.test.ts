/** R2 in a store that speaks S3. */
import { createHash, randomBytes } from 'node:crypto'
import t from 'tap'
import { DurableObject, FixedLengthStream, Request, Response } from '../../src/cloudflare/index.ts'
import { R2Bucket } from '../../src/cloudflare/r2/bucket.ts'
import { type R2Object, R2ObjectBody } from '../../src/cloudflare/r2/object.ts'
import { S3Server } from '../helpers/s3/server.ts'
import { projectHere } from './here.ts'

const store = await S3Server.start(t)
const bucket = new R2Bucket(store.settings)
const MB = 1024 * 1024

async function read(key: string, options?: Parameters<R2Bucket['get']>[1]): Promise<R2ObjectBody> {
  const found = await bucket.get(key, options)
  if (found instanceof R2ObjectBody) return found
  throw new Error(`there is no content of ${key}`)
}

function namesOf({ objects }: { readonly objects: readonly R2Object[] }): string[] {
  return objects.map(({ key }) => key)
}

t.test('objects keep their content and metadata, with any characters', async (t) => {
  const httpMetadata = {
    contentType: 'text/plain',
    contentDisposition: 'attachment; filename="été ☃.txt"',
    cacheExpiry: new Date('2040-01-02T03:04:05Z'),
  }
  const customMetadata = {
    plain: 'a b',
    userName: 'Zoë',
    r2: '{"a":"b"}',
    'two  spaces': ' ',
    no: '',
  }
  for (const key of ['a', "it's (1)/+ &%2F?#*<b>.txt", '☃ "', 'a//b']) {
    const written = await bucket.put(key, `of ${key}`, { httpMetadata, customMetadata })
    t.match(written, { key, size: Buffer.byteLength(`of ${key}`), httpMetadata, customMetadata })
    const found = await read(key)
    t.equal(await found.text(), `of ${key}`)
    t.same(found.httpMetadata, httpMetadata)
    t.same(found.customMetadata, customMetadata)
    t.equal(found.uploaded.getTime(), written!.uploaded.getTime())
    await t.rejects(found.text(), 'it was read')
  }
  const headers = new Headers({ 'content-type': 'text/html' })
  ;(await read('a')).writeHttpMetadata(headers)
  t.equal(headers.get('content-type'), 'text/plain')
  const sent = Buffer.from(headers.get('content-disposition')!, 'latin1')
  t.equal(String(sent), httpMetadata.contentDisposition)
  t.same((await bucket.put('bare', ''))!.httpMetadata, {})
  t.same((await read('bare')).httpMetadata, {})
  t.equal(await bucket.get('none'), null)
  t.equal(await bucket.head('none'), null)
})

t.test('content of each kind is stored, and long streams pass without being held', async (t) => {
  const text = 'some content'
  const fixed = new FixedLengthStream(text.length)
  void new Blob([text]).stream().pipeTo(fixed.writable)
  const received = new Request('http://a/', { method: 'POST', body: text })
  received.headers.set('content-length', String(text.length))
  const contents = {
    text,
    buffer: new TextEncoder().encode(text).buffer,
    blob: new Blob([text]),
    fixed: fixed.readable,
    request: received.body,
    unknown: new Response(text).body!.pipeThrough(new TransformStream()),
  }
  for (const [name, content] of Object.entries(contents)) {
    await bucket.put(name, content)
    t.equal(await (await read(name)).text(), text, name)
  }
  await t.rejects(bucket.put('object', { a: 1 } as never), TypeError)

  // The store reads the first bytes before the last ones are made.
  const piece = randomBytes(MB)
  let sent = 0
  const long = new FixedLengthStream(40 * MB)
  const writer = long.writable.getWriter()
  const writing = (async () => {
    for (; sent < 40; sent++) await writer.write(piece)
    await writer.close()
  })()
  const begun = Promise.withResolvers<number>()
  store.onRequest = (request) => request.once('readable', () => begun.resolve(sent))
  const written = bucket.put('long', long.readable)
  t.ok((await begun.promise) < 40)
  await Promise.all([writing, written])
  store.onRequest = () => undefined
  t.equal((await bucket.head('long'))!.size, 40 * MB)
  const endless = new ReadableStream({ pull: (stream) => stream.enqueue(piece) })
  await t.rejects(bucket.put('endless', endless), /must have a known length/)
})

t.test('content with another checksum is not stored', async (t) => {
  const text = 'some content'
  const sha256 = createHash('sha256').update(text).digest()
  const { buffer } = new Uint8Array(sha256)
  t.match(await bucket.put('sum', text, { sha256: buffer }), { checksums: { sha256: buffer } })
  t.equal((await read('sum')).checksums.toJSON()['sha256'], sha256.toString('hex'))
  const md5 = '0'.repeat(32)
  for (const content of [text, new Blob([text]).stream(), '']) {
    await t.rejects(bucket.put('wrong', content, { md5 }), /MD5 checksum .* did not match/)
  }
  t.equal(await bucket.head('wrong'), null)
  await t.rejects(bucket.put('wrong', text, { md5: '00' }), /MD5 is 32 hex characters, not 2/)
})

t.test('a part of an object is read', async (t) => {
  await bucket.put('digits', '0123456789')
  const cases: [range: object, text: string, offset: number][] = [
    [{ offset: 2, length: 3 }, '234', 2],
    [{ offset: 7 }, '789', 7],
    [{ length: 2 }, '01', 0],
    [{ suffix: 2 }, '89', 8],
    [{ offset: 8, length: 100 }, '89', 8],
    [new Headers({ range: 'bytes=1-3' }), '123', 1],
    [new Headers({ range: 'bytes=20-' }), '0123456789', 0],
    [new Headers({ range: 'bytes=0-1,4-5' }), '0123456789', 0],
  ]
  for (const [range, text, offset] of cases) {
    const found = await read('digits', { range })
    t.equal(await found.text(), text)
    t.match(found, { size: 10, range: { offset, length: text.length } })
  }
  await t.rejects(bucket.get('digits', { range: { offset: 20 } }), /InvalidRange/)
  await t.rejects(bucket.get('digits', { range: { offset: -1 } }), RangeError)
})

t.test('objects are read and replaced under conditions', async (t) => {
  const { etag, httpEtag } = (await bucket.put('page', 'first'))!
  const known = new Headers({ 'if-none-match': `W/"other", ${httpEtag}` })
  const unchanged = await bucket.get('page', { onlyIf: known })
  t.match(unchanged, { key: 'page', etag })
  t.notOk(unchanged instanceof R2ObjectBody)
  t.equal(await (await read('page', { onlyIf: { etagMatches: etag } })).text(), 'first')
  t.equal(await bucket.put('page', 'x', { onlyIf: { etagDoesNotMatch: '*' } }), null)
  t.equal(await bucket.put('page', 'x', { onlyIf: { uploadedBefore: new Date(0) } }), null)
  t.ok(await bucket.put('page', 'second', { onlyIf: { etagMatches: etag } }))
  const weak = new Headers({ 'if-match': `W/${(await bucket.head('page'))!.httpEtag}` })
  t.equal(await bucket.put('page', 'x', { onlyIf: weak }), null)
})

t.test('arguments are converted as at Cloudflare', async (t) => {
  type Untyped = Record<keyof R2Bucket, (...args: unknown[]) => Promise<never>>
  const untyped = bucket as unknown as Untyped
  const options = { httpMetadata: { contentType: 5, cacheExpiry: 5_000 }, customMetadata: { a: 1 } }
  for (const key of [42, 43n, 0]) await untyped.put(key, '0123456789', options)
  t.match(await untyped.head(42), {
    key: '42',
    httpMetadata: { contentType: '5', cacheExpiry: new Date(5_000) },
    customMetadata: { a: '1' },
  })
  const range = { offset: '2', length: '3' }
  const part: R2ObjectBody = await untyped.get(42, { range, onlyIf: { uploadedAfter: 5 } })
  t.equal(await part.text(), '234')
  t.same(namesOf(await untyped.list({ prefix: 4, limit: '1', cursor: null })), ['42'])
  await untyped.delete(42)
  await untyped.delete([43, 0])
  for (const key of ['42', '43', '0']) t.equal(await untyped.get(key, null), null)
  const upload = await bucket.createMultipartUpload(7 as never)
  const uploaded = await upload.uploadPart('1' as never, 'x')
  t.equal(uploaded.partNumber, 1)
  t.equal((await upload.complete([uploaded])).key, '7')
  for (const wrong of [5, { onlyIf: 'etag' }, { onlyIf: { etagMatches: 5 } }, { md5: '' }]) {
    await t.rejects(untyped.put('wrong', 'x', wrong), TypeError)
  }
  await t.rejects(untyped.get('7', { range: 'bytes=1-2' }), TypeError)
  await t.rejects(untyped.get('7', { range: { offset: 1, suffix: 1 } }), TypeError)

  const bytes = Buffer.from('before')
  const written = bucket.put('reused', bytes)
  bytes.fill(0)
  await written
  t.equal(await (await read('reused')).text(), 'before')
})

t.test(
  'metadata in other scripts fits the store, and is read as other programs write it',
  async (t) => {
    const customMetadata = { about: 'я'.repeat(600), subject: '=?UTF-8?B?w6k=?=' }
    await bucket.put('described', 'x', { customMetadata })
    t.same((await bucket.head('described'))!.customMetadata, customMetadata)
    const headers = {
      'x-amz-meta-words': '=?UTF-8?Q?caf=C3=A9_?= =?utf-8?B?4piD?=',
      'x-amz-meta-bytes': Buffer.from('été').toString('latin1'),
    }
    store.objects.set('foreign', { ...store.objects.get('described')!, headers })
    t.same((await bucket.head('foreign'))!.customMetadata, { words: 'café ☃', bytes: 'été' })
  },
)

t.test('objects are listed in pages, by folder, and deleted together', async (t) => {
  const keys = ['l/a b', 'l/c/1', 'l/c/2', 'l/é&', 'l/é+']
  for (const key of keys) await bucket.put(key, key, { customMetadata: { Key: key } })
  const page = await bucket.list({ prefix: 'l/', limit: 2 })
  t.same(namesOf(page), keys.slice(0, 2))
  t.match(page, { truncated: true, objects: [{ size: 5, customMetadata: {} }] })
  const rest = await bucket.list({ prefix: 'l/', cursor: page.cursor! })
  t.same(namesOf(rest), keys.slice(2))
  t.equal(rest.truncated, false)
  t.same(namesOf(await bucket.list({ prefix: 'l/', startAfter: 'l/c/2' })), keys.slice(3))
  const folders = await bucket.list({ prefix: 'l/', delimiter: '/', include: ['customMetadata'] })
  t.same(folders.delimitedPrefixes, ['l/c/'])
  t.same(
    folders.objects.map(({ customMetadata }) => customMetadata['Key']),
    ['l/a b', 'l/é&', 'l/é+'],
  )
  await t.rejects(bucket.list({ limit: 2_000 }), /positive integer <= 1000/)
  await bucket.delete('l/a b')
  await bucket.delete([...Array.from({ length: 1_000 }, (_, i) => `none ${i}`), ...keys])
  t.same(namesOf(await bucket.list({ prefix: 'l/' })), [])
})

t.test('an object is uploaded in parts', async (t) => {
  const options = { httpMetadata: { contentType: 'a/b' }, customMetadata: { Key: 'v' } }
  const upload = await bucket.createMultipartUpload('parts', options)
  const again = bucket.resumeMultipartUpload('parts', upload.uploadId)
  const last = await again.uploadPart(2, new Blob(['end']).stream())
  const first = await upload.uploadPart(1, new Uint8Array(5 * MB))
  t.match(await upload.complete([last, first]), { key: 'parts', size: 5 * MB + 3, ...options })
  const end = await read('parts', { range: { suffix: 4 } })
  t.equal(await end.text(), '\0end')
  t.equal(end.checksums.md5, undefined)

  const aborted = await bucket.createMultipartUpload('aborted')
  await aborted.uploadPart(1, 'x')
  await t.rejects(aborted.complete([{ partNumber: 1, etag: '</ETag>' }]), /InvalidPart/)
  await aborted.abort()
  await aborted.abort()
  await t.rejects(aborted.uploadPart(2, 'x'), /NoSuchUpload/)
  t.equal(await bucket.head('aborted'), null)
})

t.test('an object handles other events while it waits for its bucket', async (t) => {
  class Room extends DurableObject {
    declare protected readonly env: { readonly FILES: R2Bucket }
    async fetch(request: Request): Promise<Response> {
      const key = new URL(request.url).pathname.slice(1)
      if (key === 'quick') return new Response('at once')
      return new Response(String((await this.env.FILES.put(key, 'x'))?.size))
    }
  }
  const { workers } = projectHere(
    { Room },
    { objects: { ROOM: 'Room' }, buckets: { FILES: store.settings } },
  )
  const room = workers.get('Room', 'a')
  const asked = Promise.withResolvers<void>()
  const over = Promise.withResolvers<void>()
  store.onRequest = () => {
    asked.resolve()
    return over.promise
  }
  const slow = room.fetch('/slow')
  await asked.promise
  t.equal(await (await room.fetch('/quick')).text(), 'at once')
  store.onRequest = () => undefined
  over.resolve()
  t.equal(await (await slow).text(), '1')
})

t.test('keys that would lead elsewhere are refused', async (t) => {
  const other = await S3Server.start(t)
  other.onRequest = ({ url }) => t.fail(`${url} was asked for`)
  const unsafe = new R2Bucket(other.settings)
  for (const key of ['', '..', '../other/key', 'a/./b', 'k'.repeat(1_025)]) {
    await t.rejects(unsafe.put(key, 'x'), /object name is not valid/)
    await t.rejects(unsafe.delete(key), /object name is not valid/)
  }
  await t.rejects(unsafe.get(Symbol() as never), TypeError)
})

t.test('errors have the message of the store, or why it was not reached', async (t) => {
  const wrong = new R2Bucket({ ...store.settings, secret: 'other' })
  await t.rejects(wrong.get('a'), /^get: .* \(SignatureDoesNotMatch\)$/)
  const absent = new R2Bucket({ ...store.settings, bucket: 'absent' })
  await t.rejects(absent.get('a'), /NoSuchBucket/)
  await t.rejects(absent.put('a', new Blob(['x'])), /NoSuchBucket/)
  const closed = new R2Bucket({ ...store.settings, url: 'http://127.0.0.1:1' })
  await t.rejects(closed.get('a'), /ECONNREFUSED/)
})
