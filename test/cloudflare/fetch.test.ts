/** `fetch` of the stubs of objects and entrypoints. */
import t, { type Test } from 'tap'
import {
  crypto,
  DurableObject,
  Headers,
  Request,
  Response,
  WorkerEntrypoint,
} from '../../src/cloudflare/index.ts'
import { type Any, CALLERS, Runner, requestFor, runJob } from './callers.ts'
import { projectHere } from './here.ts'

const encoder = new TextEncoder()
let counted = 0

const handlers: Record<
  string,
  (request: Request & { cf?: object }) => Response | Promise<Response>
> = {
  async '/echo'(request) {
    const { method, url, cf, redirect } = request
    return Response.json({ method, url, cf, redirect, body: await request.text() })
  },
  '/count': ({ headers }) => new Response(`${++counted} ${headers.get('idempotency-key')}`),
  '/found': () => new Response(null, { status: 302, headers: { location: '/echo?found' } }),
  '/again': () => new Response(null, { status: 307, headers: { location: '/echo?again' } }),
  '/loop': () => new Response(null, { status: 302, headers: { location: '/loop' } }),
  '/fail': () => {
    throw Object.assign(new RangeError('too far'), { limit: 3 })
  },
  // Each piece of the request comes back before the next one is sent.
  '/talk': ({ body }) => new Response(body!.pipeThrough(new TransformStream())),
  '/events'() {
    let count = 0
    return new Response(
      new ReadableStream({ pull: (events) => events.enqueue(encoder.encode(`event ${count++}`)) }),
    )
  },
}

class Room extends DurableObject {
  fetch(request: Request): Response | Promise<Response> {
    return handlers[new URL(request.url).pathname]!(request)
  }
}

class Entry extends WorkerEntrypoint {
  fetch(request: Request): Response | Promise<Response> {
    return handlers[new URL(request.url).pathname]!(request)
  }
}

const main = {
  fetch: (request: Request, env: Any, ctx: object): Promise<Response> =>
    request.url === 'http://a/found'
      ? env.ROOM.getByName('x').fetch(request)
      : runJob(request, env, ctx),
}
const { fetch } = projectHere(
  { default: main, Room, Runner, Entry },
  { objects: { ROOM: 'Room', RUNNER: 'Runner' }, services: { ENTRY: 'Entry' } },
)

/** From a task and from an object, to an object and to an entrypoint. */
function everywhere(name: string, job: (t: Test, service: Any) => Promise<void>): void {
  for (const caller of CALLERS) {
    for (const callee of ['object', 'entrypoint']) {
      t.test(`${name}: from ${caller} to ${callee}`, async (t) => {
        const serviceIn = ({ ROOM, ENTRY }: Any) =>
          callee === 'object' ? ROOM.getByName('x') : ENTRY
        await fetch(requestFor(caller, (env) => job(t, serviceIn(env))))
      })
    }
  }
}

everywhere('requests of all kinds arrive', async (t, service) => {
  const echo = async (...request: unknown[]): Promise<unknown> =>
    (await service.fetch(...request)).json()
  const url = 'https://a.test/echo?b=c'
  const plain = { method: 'GET', url, redirect: 'manual', body: '' }
  t.match(await echo(url), plain)
  t.match(await echo(new URL(url), { method: 'POST', body: 'text' }), {
    method: 'POST',
    body: 'text',
  })
  const cf = { colo: 'here' }
  t.match(await echo(new Request(url, { method: 'PUT', body: 'text', cf } as object)), {
    cf,
    body: 'text',
  })
  const body = new Blob(['a stream']).stream()
  t.match(await echo(url, { method: 'POST', body }), { body: 'a stream' })
})

everywhere('redirects are followed, unless the request passes them on', async (t, service) => {
  const body = async (url: string, init?: object): Promise<unknown> =>
    (await service.fetch(url, init)).json()
  t.match(await body('http://a/found', { method: 'POST', body: 'x' }), {
    method: 'GET',
    url: 'http://a/echo?found',
    body: '',
  })
  t.match(await body('http://a/again', { method: 'POST', body: 'x' }), {
    method: 'POST',
    body: 'x',
  })
  t.equal((await service.fetch('http://a/found', { redirect: 'manual' })).status, 302)
  await t.rejects(service.fetch('http://a/loop'), /Too many redirects/)
  const stream = new Blob(['x']).stream()
  await t.rejects(service.fetch('http://a/again', { method: 'POST', body: stream }), /was a stream/)
})

everywhere('each request with an Idempotency-Key runs, whatever the key is', async (t, service) => {
  for (const key of ['same', 'same', 'x'.repeat(300)]) {
    const expected = `${counted + 1} ${key}`
    const init = { method: 'POST', headers: { 'idempotency-key': key } }
    t.equal(await (await service.fetch('http://a/count', init)).text(), expected)
  }
})

everywhere('an exception reaches the caller', async (t, service) => {
  const thrown = await service.fetch('http://a/fail').catch((error: unknown) => error)
  t.type(thrown, RangeError)
  t.match(thrown, { message: 'too far', limit: 3 })
  const signal = AbortSignal.abort(new Error('changed my mind'))
  await t.rejects(service.fetch('http://a/echo', { signal }), /changed my mind/)
})

everywhere('bodies stream both ways', async (t, service) => {
  const events = (await service.fetch('http://a/events')).body.getReader()
  t.equal(String(Buffer.from((await events.read()).value)), 'event 0')
  await events.cancel()
  const { readable, writable } = new TransformStream()
  const writer = writable.getWriter()
  void writer.write(encoder.encode('first'))
  const { body } = await service.fetch('http://a/talk', { method: 'POST', body: readable })
  const answers = body.getReader()
  t.equal(String(Buffer.from((await answers.read()).value)), 'first')
  void writer.write(encoder.encode('second'))
  t.equal(String(Buffer.from((await answers.read()).value)), 'second')
  void writer.close()
  t.equal((await answers.read()).done, true)
})

t.test('the redirect of an object reaches the client', async (t) => {
  const response = await fetch(new Request('http://a/found'))
  t.equal(response.status, 302)
  t.equal(response.headers.get('location'), '/echo?found')
})

t.test('a response has the text of its status, unless it has its own', async (t) => {
  t.equal(new Response(null, { status: 404 }).statusText, 'Not Found')
  t.equal(Response.json({}, { status: 404, statusText: 'Gone Fishing' }).statusText, 'Gone Fishing')
  t.equal(new Response('x').statusText, 'OK')
})

t.test('headers may have any signs, which are sent as UTF-8', async (t) => {
  const name = 'attachment; filename="日本.pdf"'
  const init = { headers: { 'content-disposition': name } }
  const changed = new Headers()
  changed.set('content-disposition', name)
  const all = [
    new Response('x', init).headers,
    Response.json({}, init).headers,
    new Request('http://a/', init).headers,
    new Headers(Object.entries(init.headers)),
    changed,
  ]
  for (const headers of all) {
    t.equal(String(Buffer.from(headers.get('content-disposition')!, 'latin1')), name)
  }
  t.throws(() => new Response('x', { status: 999, ...init }), RangeError)
})

t.test('crypto.subtle supports MD5', async (t) => {
  const bytes = new TextEncoder().encode('hello')
  const digest = await crypto.subtle.digest('MD5', bytes)
  t.equal(Buffer.from(digest).toString('hex'), '5d41402abc4b2a76b9719d911017c592')
  t.equal((await crypto.subtle.digest({ name: 'SHA-256' }, bytes)).byteLength, 32)
})
