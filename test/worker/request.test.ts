/** The `Request` that handlers get behaves like Node's. */
import { inspect } from 'node:util'
import t from 'tap'
import {
  fieldsOf,
  giveBody,
  type HeaderFields,
  ReceivedRequest,
  type RequestParts,
  useLeanRequest,
} from '../../src/worker/request.ts'

const Native = globalThis.Request
useLeanRequest()

const HEADERS = ['Host', 'a.test', 'Content-Type', 'application/json', 'X-A', '1', 'x-a', '2']

const PARTS: Record<string, Partial<RequestParts>> = {
  plain: {},
  'a path to be normalized': { target: '/a/../b%7e/ä?q=ü&x=a b' },
  'by HTTPS, with a port': { proto: 'https', host: 'A.test:443' },
  'another port': { host: '127.0.0.1:8080' },
  post: { method: 'POST', body: Buffer.from('{"a":"ü"}') },
  'with a byte order mark': { method: 'POST', body: Buffer.from('\ufeff{"a":1}') },
  'bytes that are no text': { method: 'PUT', body: Uint8Array.of(0xff, 0x41) },
  'an empty post': { method: 'POST', body: new Uint8Array() },
  'a post without a body': { method: 'POST' },
  'a body with GET': { body: Buffer.from('x') },
  'a small method': { method: 'post', body: Buffer.from('1') },
  'a method of its own': { method: 'PURGE' },
}

function fields(lines: readonly string[]): HeaderFields {
  const pairs = lines.flatMap((name, i) => (i % 2 === 0 ? [[name, lines[i + 1]!] as const] : []))
  return fieldsOf(pairs)
}

function partsOf(some: Partial<RequestParts>): RequestParts {
  return {
    method: 'GET',
    proto: 'http',
    host: 'a.test',
    target: '/x?y=1',
    headers: fields(HEADERS),
    body: undefined,
    ...some,
  }
}

function nativeOf({ method, proto, host, target, body }: RequestParts): Request {
  const has = body !== undefined && method !== 'GET'
  const request = new Native(`${proto}://${host}${target}`, {
    method,
    ...(has && { body: body as Uint8Array<ArrayBuffer> }),
  })
  for (let i = 0; i < HEADERS.length; i += 2) request.headers.append(HEADERS[i]!, HEADERS[i + 1]!)
  return request
}

async function outcome(of: () => Promise<unknown>): Promise<unknown> {
  try {
    const value = await of()
    return value instanceof ArrayBuffer ? [...new Uint8Array(value)] : value
  } catch (thrown) {
    return String(thrown)
  }
}

function outside(request: Request): unknown {
  const { method, url, mode, redirect, referrer, bodyUsed, duplex } = request as Request & {
    duplex: string
  }
  const headers = [...request.headers]
  return { method, url, mode, redirect, referrer, bodyUsed, duplex, headers }
}

const READS = ['text', 'json', 'arrayBuffer'] as const

t.test('answers like a Request of Node', async (t) => {
  for (const [name, some] of Object.entries(PARTS)) {
    const parts = partsOf(some)
    // The first of a host is built another way than those that follow.
    for (const nth of ['first', 'second']) {
      t.same(outside(new ReceivedRequest(parts)), outside(nativeOf(parts)), `${name}, ${nth}`)
      for (const read of READS) {
        const ours = new ReceivedRequest(parts)
        const node = nativeOf(parts)
        t.same(
          await outcome(() => ours[read]()),
          await outcome(() => node[read]()),
          `${name}: ${read}`,
        )
        t.equal(ours.bodyUsed, node.bodyUsed, `${name}: used by ${read}`)
        t.equal(ours.body === null, node.body === null)
        const again = [await outcome(() => ours.text()), await outcome(() => node.text())]
        t.equal(again[0], again[1], `${name}: read again after ${read}`)
      }
      t.equal(
        await new ReceivedRequest(parts).clone().text(),
        await nativeOf(parts).text(),
        `${name}: a clone`,
      )
      const blob = await new ReceivedRequest(parts).blob()
      t.equal(blob.type, (await nativeOf(parts).blob()).type, `${name}: a blob`)
    }
  }
})

t.test('is a Request for instanceof and inspect', async (t) => {
  const parts = partsOf({ method: 'POST', body: Buffer.from('hello') })
  const request = new ReceivedRequest(parts)
  t.ok(request instanceof Request)
  t.ok(request instanceof Native)
  t.equal(request.constructor, Request)
  t.equal(inspect(request), inspect(nativeOf(parts)))
  t.equal(Object.prototype.toString.call(request), '[object Request]')
  t.throws(() => structuredClone(request), { name: 'DataCloneError' })
  request.headers.set('x-a', '3')
  const copy = new Request(request, { headers: request.headers })
  t.equal(copy.headers.get('x-a'), '3')
  t.equal(await copy.text(), 'hello')
  t.equal(request.bodyUsed, true)
  const moved = new Request('http://b.test/', new ReceivedRequest(parts))
  t.equal(moved.method, 'POST')
  t.equal(await moved.text(), 'hello')
  class Own extends Request {}
  t.ok(new Own(new ReceivedRequest(parts)) instanceof Own)
  t.rejects(fetch(new ReceivedRequest(partsOf({ host: '127.0.0.1:1' }))), {
    message: 'fetch failed',
  })
})

t.test('its headers answer like those of Node', async (t) => {
  const sent = [
    'Cookie',
    'a=1',
    'X-A',
    '1',
    'x-a',
    '2',
    'COOKIE',
    'b=2',
    'Accept',
    '*/*',
    'TE',
    'x',
  ]
  const ours = (): Headers => new ReceivedRequest(partsOf({ headers: fields(sent) })).headers
  const node = new Headers()
  for (let i = 0; i < sent.length - 2; i += 2) node.append(sent[i]!, sent[i + 1]!)
  const seen = (headers: Headers): Promise<unknown>[] =>
    ['cookie', 'x-a', 'X-A', 'accept', 'te', 'none', 'no name', '', 5 as never].flatMap((name) => [
      outcome(async () => headers.get(name)),
      outcome(async () => headers.has(name)),
    ])
  const built = ours()
  built.delete('nothing')
  const expected = await Promise.all(seen(node))
  t.same(await Promise.all(seen(ours())), expected)
  t.same(await Promise.all(seen(built)), expected)
  t.same([...new Headers(ours())], [...node])
  t.same([...new Request('http://a/', { headers: ours() }).headers], [...node])
  t.ok(ours() instanceof Headers)
  t.equal(inspect(ours()), inspect(node))
})

t.test('refuses requests that Request refuses', async (t) => {
  for (const some of [{ method: 'CONNECT' }, { method: 'trace' }, { host: '1.2.3.4.5' }]) {
    t.throws(() => new ReceivedRequest(partsOf(some)), { code: 'ARIES_E_BAD_REQUEST' })
    t.throws(
      () => new ReceivedRequest(partsOf(some)),
      { code: 'ARIES_E_BAD_REQUEST' },
      'the second time too',
    )
  }
})

t.test('the body of an answered request stays until its author has read it', async (t) => {
  const BODY = Buffer.alloc(3_000_000, 'some text')
  const body = Buffer.from(BODY)
  const parts = { method: 'POST', proto: 'http', host: 'a.test', target: '/' }
  const headers = { list: () => undefined, flat: () => [] }
  const late = new ReceivedRequest({ ...parts, headers, body })
  giveBody(late)
  t.equal(body.length, BODY.length)
  t.ok(BODY.equals(Buffer.from(await new Response(late.body).arrayBuffer())))
  t.equal(body.length, 0, 'then its memory is free')
  const kept = Buffer.from(BODY)
  const early = new ReceivedRequest({ ...parts, headers, body: kept })
  t.equal((await early.text()).length, BODY.length)
  t.equal(kept.length, BODY.length, 'the host may have to send it elsewhere')
  giveBody(early)
  t.equal(kept.length, 0)
})
