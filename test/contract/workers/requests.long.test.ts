/** Requests and responses, which are the same for workers and tasks. */
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { json } from 'node:stream/consumers'
import t from 'tap'
import { failure, note, Scripted, wait } from '../../helpers/scripted.ts'
import { type Remote, ScriptedCluster } from '../../helpers/scripted-cluster.ts'

const BYTES_MAX = 4_000_000
const BODY = Buffer.alloc(3_000_000, 'the text of an upload, ')

type Self = { waitUntil(work: Promise<unknown>): void }
type Read = (self: Self, arg: undefined, request: Request) => unknown

/** Each answers with the body. */
const READS: Read[] = [
  async (_, __, request) => new Response(await request.arrayBuffer()),
  async (_, __, request) => new Response(await request.text()),
  async (_, __, request) => new Response(await request.blob()),
  async (_, __, request) => new Response(await new Response(request.body).bytes()),
  async (_, __, request) => new Response(request.body && (await request.text())),
  async (_, __, request) => {
    const [copy, text] = await Promise.all([request.clone().text(), request.text()])
    return new Response(copy === text ? text : 'they differ')
  },
]
const chunked = (body: Buffer) => ({ body: ReadableStream.from([body]), duplex: 'half' }) as const

const app = await ScriptedCluster.start(t, {
  workers: { worker: Scripted },
  tasks: ['task'],
  key: 'the key of the cluster of this test',
  config: { host: { bodyBytesMax: BYTES_MAX }, pool: { bodyBytesMax: BYTES_MAX } },
})

for (const [who, remote] of Object.entries<Remote<Self>>({
  worker: app.worker('worker'),
  task: app.task('task'),
})) {
  t.test(`a ${who} sees the request as the client sent it`, async (t) => {
    const url = remote.url(async (_, __, request) => {
      const { method, url, headers } = request
      return { method, url, names: [...headers.keys()].join(), body: await request.text() }
    })
    const headers = { host: 'a.example:81', 'x-own': 'yes', 'aries-epoch': '4', te: 'trailers' }
    const sent = request(`${url}&x=%C3%A9`, { method: 'PUT', headers }).end('päckchen')
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    t.match(response.headers, { 'aries-node': 'n1', 'content-length': /^\d+$/ })
    t.match(await json(response), {
      method: 'PUT',
      url: `${url.replace(app.cluster.url, 'http://a.example:81')}&x=%C3%A9`,
      names: /^(?!.*(aries-|\bte\b)).*x-own/,
      body: 'päckchen',
    })
    const [trace] = await once(request(url, { method: 'TRACE' }).end(), 'response')
    t.match(await json(trace), { error: { code: 'ARIES_E_BAD_REQUEST' } }, 'no Request has it')
  })

  t.test(`a ${who} sets several cookies, but no header of the connection`, async (t) => {
    const { status, headers } = await remote.ask(() => {
      const headers = new Headers({ 'set-cookie': 'a=1', connection: 'close' })
      headers.append('set-cookie', 'b=2')
      return new Response(null, { status: 204, headers })
    })
    t.same([status, headers.getSetCookie()], [204, ['a=1', 'b=2']])
    t.equal(headers.get('content-length'), null)
    t.not(headers.get('connection'), 'close')
  })

  t.test(`a ${who} answers HEAD with the length of its body, or its own, or none`, async (t) => {
    const lengths = [
      [() => new Response('hello'), '5'],
      [() => new Response(null, { headers: { 'content-length': '77' } }), '77'],
      [() => new Response(null), null],
      [() => new Response(new ReadableStream()), null],
    ] as const
    for (const [script, length] of lengths) {
      const { status, headers } = await remote.ask(script, { method: 'HEAD' })
      t.same([status, headers.get('content-length')], [200, length], String(script))
    }
    await app.measures('aries_node_requests', 'process="pool"', 0)
  })

  t.test(`a ${who} that passes on a decoded body does not claim an encoding`, async (t) => {
    const answer = await remote.ask(() => {
      const headers = { 'content-encoding': 'gzip', 'content-length': '37' }
      return new Response(new Blob(['plain']).stream(), { headers })
    })
    t.same([answer.body, answer.headers.get('content-encoding')], ['plain', null])
  })

  t.test(`a ${who} whose response was read before fails`, async (t) => {
    const { status } = await remote.ask(async () => {
      const used = new Response('once')
      await used.text()
      return used
    })
    t.equal(status, 500)
  })

  t.test(`a ${who} streams its response, whose head does not wait for the body`, async (t) => {
    const url = remote.url((_, who) => {
      async function* pieces() {
        for (const piece of ['first', 'second']) {
          await wait(`${who} ${piece}`)
          yield Buffer.from(piece)
        }
      }
      return new Response(ReadableStream.from(pieces()))
    }, who)
    const reader = (await fetch(url)).body!.getReader()
    for (const piece of ['first', 'second']) {
      app.open(`${who} ${piece}`)
      t.equal(Buffer.from((await reader.read()).value).toString(), piece)
    }
    t.ok((await reader.read()).done)
  })

  t.test(`the signal of a ${who}'s request aborts when its client leaves`, async () => {
    const url = remote.url(async (_, who, { signal }) => {
      note(`${who} listens`)
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      note(`${who} has ${signal.reason.name}`)
    }, who)
    const sent = request(url).on('error', () => undefined)
    sent.end()
    await app.noted(`${who} listens`)
    sent.socket!.resetAndDestroy()
    await app.noted(`${who} has AbortError`)
  })

  t.test(`a ${who} reads a large body in every way`, async (t) => {
    for (const read of READS) {
      for (const init of [{ body: BODY }, chunked(BODY)]) {
        t.ok((await remote.ask(read, init)).body === BODY.toString(), String(read))
      }
    }
    const bodies = Array.from({ length: 10 }, (_, i) => String(i).repeat(i % 2 ? 30_000 : 10_000))
    const answers = await Promise.all(bodies.map((body) => remote.ask(READS[1]!, { body })))
    t.ok(
      answers.every(({ body }, i) => body === bodies[i]),
      'each of many gets its own',
    )
  })

  t.test(`a ${who} gets no body above the limit, nor a part of one`, async (t) => {
    const url = remote.url(async (_, who, request) => {
      note(`${who} reads`)
      const { result, code } = await failure(async () => (await request.bytes()).length)
      note(`${who} got ${result ?? code}`)
      if (code) throw Object.assign(new Error('no body'), { code })
    }, who)
    const cut = request(url, { method: 'POST', headers: { 'content-length': BODY.length } })
    await new Promise((resolve) => cut.on('error', resolve).write(BODY.subarray(1), resolve))
    if (who === 'task') await app.noted('task reads')
    cut.destroy()
    if (who === 'task') await app.noted('task got ARIES_E_')
    const large = Buffer.alloc(BYTES_MAX + 1)
    for (const init of [{ body: large }, chunked(large)]) {
      t.match(await remote.ask(READS[0]!, init), { status: 413, code: 'ARIES_E_BODY_TOO_LARGE' })
    }
    t.equal((await fetch(url, { method: 'POST', body: large.subarray(1) })).status, 200)
    t.same(
      app.notes(`${who} got`).filter((line) => /\d/.test(line)),
      [`${who} got ${BYTES_MAX}`],
    )
    const answer = await remote.ask(() => new Response('x'.repeat(5_000_000)))
    t.equal(answer.body.length, 5_000_000, 'responses have no limit')
  })
}

t.test('the processes of a node serve nobody but members', async (t) => {
  for (const role of ['host', 'pool'] as const) {
    const url = `http://127.0.0.1:${(await app.process(role)).port}/`
    for (const headers of [{}, { 'aries-auth': 'wrong' }])
      t.equal((await fetch(url, { headers })).status, 401)
  }
})
