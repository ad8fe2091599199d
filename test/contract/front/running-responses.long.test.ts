/** What becomes of running responses when their front stops, is replaced or is reloaded. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type IncomingMessage, request, type ServerResponse } from 'node:http'
import { constants } from 'node:http2'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { open } from '../../helpers/ask.ts'
import { type FrontOptions, type Settings, startFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { isListening } from '../../helpers/ports.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const SHORT_LIMITS = { drainTimeoutMs: 200, handoverTimeoutMs: 200, handoverSpreadMs: 1 }
const CUTS = 'aries_front_responses_cut_total'
/** More than the buffers of the sockets hold. */
const FILE_BYTES = 40_000_000

const HEADS: Readonly<Record<string, Record<string, string>>> = {
  '/events': { 'content-type': 'text/event-stream' },
  '/download': { 'content-length': '10' },
  '/chunks': {},
}

/** A front before a server that begins the responses of `HEADS`, and ends each only when the test says so. */
async function started(t: Test, settings: Settings, options?: FrontOptions) {
  const held: ServerResponse[] = []
  const { url } = await serve(t, async (req, res) => {
    const body = await text(req).catch(() => '')
    if (req.url === '/upload') return void res.end(body)
    if (req.url! in HEADS) res.writeHead(200, HEADS[req.url!]).write('begin')
    held.push(res)
  })
  const routes = [
    { path: '/hello', respond: { body: 'hello' } },
    { path: '/files/*', files: '.' },
    { path: '/*', upstreams: [url] },
  ]
  const front = await startFront(t, { routes, front: SHORT_LIMITS, ...settings }, options)
  const replace = async (): Promise<void> => {
    const { pid } = (await front.post('/api/fronts/f1/restart')).body as { pid: number }
    await until('the new process serves', async () => {
      const status = await front.status()
      return status.pid === pid && !status.notes.includes('not serving')
    })
  }
  const endAll = (): void => {
    for (const res of held.splice(0)) res.end(', end')
  }
  return { front, held, url, replace, endAll }
}

/** Reads the response from now on. Resolves with its body, or with `cut`. */
function outcomeOf(response: IncomingMessage): Promise<string> {
  return text(response).catch(() => 'cut')
}

for (const [event, flags] of [
  ['stop', []],
  ['restart', []],
  ['restart and stop', []],
  ['restart and stop', ['--supervise']],
] as const) {
  t.test(`running responses outlast a ${event} ${flags.join()}`, async (t) => {
    const limits = event === 'restart and stop' ? { handoverTimeoutMs: 600_000 } : {}
    const settings = { front: { ...SHORT_LIMITS, ...limits } }
    const { front, held, replace, endAll } = await started(t, settings, { flags })
    writeFileSync(join(front.dir, 'large.bin'), Buffer.alloc(FILE_BYTES))
    const file = await open(front.url, '/files/large.bin')
    const upload = request(`${front.url}/upload`, { method: 'POST', agent: false })
    const uploaded = once(upload, 'response').then(([response]) => outcomeOf(response))
    upload.write('begin')
    const http2 = session(t, front.port)
    const outcomes = Promise.all([
      uploaded,
      open(front.url, '/download').then(outcomeOf),
      open(front.url, '/chunks').then(outcomeOf),
      open(front.url, '/events', { body: 'a prompt' }).then(outcomeOf),
      askHttp2(http2, { ':path': '/events', ':method': 'POST' }, 'a prompt').then(
        ({ body }) => body,
      ),
    ])
    const endless = open(front.url, '/events').then(outcomeOf)
    const endlessHttp2 = askHttp2(http2, { ':path': '/events' })
    const idle = await dial(t, front.port)
    await idle.get('/hello')
    await until('all responses run', () => held.length === 6)
    const late = open(front.url, '/late').then(outcomeOf)
    await until('a request waits for its response', () => held.length === 7)

    if (event !== 'stop') await replace()
    if (event !== 'restart') void front.stop()
    t.equal(await endless, 'cut', 'an event stream of a GET does not wait')
    t.equal((await endlessHttp2).code, constants.NGHTTP2_INTERNAL_ERROR)
    await idle.gone()
    held.pop()!.writeHead(200, HEADS['/events']).write('begin')
    t.equal(await late, 'cut', 'nor does an event stream that begins later')

    upload.end(', end')
    endAll()
    t.same(await outcomes, Array(5).fill('begin, end'))
    t.equal((await buffer(file)).length, FILE_BYTES)
    await until('the old process has no clients', () =>
      /last connection|front stops/.test(front.log),
    )
    t.equal(await front.stop(), 0)
  })
}

for (const [name, settings, limit] of [
  ['finishTimeoutMs', { finishTimeoutMs: 1_500 }, 'finishTimeoutMs'],
  ['a longer front.handoverTimeoutMs', { finishTimeoutMs: 1 }, 'front.handoverTimeoutMs'],
] as const) {
  t.test(`a response that outlasts ${name} ends with an error, and is counted`, async (t) => {
    const { front, held, replace } = await started(t, { ...settings, key: 'k'.repeat(43) })
    const outcomes = Promise.all([
      open(front.url, '/download').then(outcomeOf),
      open(front.url, '/events', { body: 'a prompt' }).then(outcomeOf),
    ])
    const overHttp2 = askHttp2(session(t, front.port), { ':path': '/download' })
    const old = await dial(t, front.port)
    old.write('GET /chunks HTTP/1.0\r\n\r\n')
    await old.has('begin')
    await until('all responses run', () => held.length === 4)
    await replace()
    t.same(await outcomes, ['cut', 'cut'])
    t.equal((await overHttp2).code, constants.NGHTTP2_INTERNAL_ERROR)
    await old.gone()
    t.ok(old.reset, 'a body that ends with its connection is reset')
    await front.counts({ [CUTS]: 4 })
    await until('the log counts them', () => /"others":3/.test(front.log))
    t.match(front.log, `limit reached: ${limit}`)
    t.match(await front.post('/api/fronts/f1/cut-responses', { count: -1 }), { status: 400 })
  })
}

t.test('only eight replaced processes keep their responses', async (t) => {
  // The first downloads are silent during all nine restarts.
  const limits = { ...SHORT_LIMITS, bodyIdleTimeoutMs: 600_000 }
  const { front, replace, endAll } = await started(t, { front: limits })
  const outcomes: Promise<string>[] = []
  for (let i = 0; i < 9; i++) {
    outcomes.push(outcomeOf(await open(front.url, '/download')))
    await replace()
  }
  t.equal(await outcomes.shift(), 'cut')
  await front.counts({ [CUTS]: 1 })
  t.match(front.log, 'limit reached: fixed.replacedFronts')
  endAll()
  t.same(await Promise.all(outcomes), Array(8).fill('begin, end'))
})

t.test('a response does not delay the new start of a front that has crashed', async (t) => {
  const { front, replace } = await started(t, {}, { flags: [] })
  const outcome = outcomeOf(await open(front.url, '/download'))
  await replace()
  process.kill((await front.status()).pid, 'SIGKILL')
  await until('the original process has given up', () => front.log.includes('cuts off'))
  t.same([await outcome, await front.ended()], ['cut', 1])
})

t.test('a response outlasts its route, its upstream and its listener', async (t) => {
  const { front, url, endAll } = await started(t, {})
  await front.reload({
    routes: [
      { path: '/download', upstreams: [url], forwarder: 'http-proxy' },
      { path: '/*', upstreams: [url] },
    ],
  })
  const running = await Promise.all([open(front.url, '/download'), open(front.url, '/chunks')])
  await front.renew({ routes: [{ path: '/', respond: {} }] })
  endAll()
  t.same(await Promise.all(running.map(outcomeOf)), ['begin, end', 'begin, end'])
})

t.test('a stopping front serves a request that was on its way', async (t) => {
  const { front } = await started(t, { front: { drainTimeoutMs: 600_000 } })
  const [busy, idle] = [await dial(t, front.port), await dial(t, front.port)]
  await Promise.all([busy.get('/hello'), idle.get('/hello')])
  const stopped = front.stop()
  await until('the port is closed', async () => !(await isListening(front.port)))
  // The shards hear of the stop a moment after the port has closed.
  let last = await busy.get('/hello')
  while (!/connection: close/i.test(busy.text)) last = await busy.get('/hello')
  t.equal(last.status, 200)
  await idle.gone()
  t.equal(await stopped, 0)
})
