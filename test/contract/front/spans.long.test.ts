import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { sharedFront, startFront, type TestFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'

const TRACE = '0af7651916cd43dd8448eb211c80319c'
const PARENT = 'b7ad6b7169203331'

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
  readonly kind: number
  readonly startTimeUnixNano: string
  readonly endTimeUnixNano: string
  readonly attributes: readonly {
    key: string
    value: { stringValue?: string; intValue?: string }
  }[]
  readonly status?: { code: number }
}

/** A collector of OpenTelemetry that answers with the status that it is told. */
async function collector(t: Teardown, port?: number) {
  const spans: Span[] = []
  const posts: { authorization: string | undefined; resource: unknown }[] = []
  const state = { status: 200, answer: '{}', timesMs: [] as number[] }
  const server = await serve(
    t,
    async (req, res) => {
      const text = String(await buffer(req))
      if (state.status === 200) {
        const [{ resource, scopeSpans }] = JSON.parse(text).resourceSpans
        posts.push({ authorization: req.headers.authorization, resource })
        spans.push(...scopeSpans[0].spans)
      }
      if (state.status === 429) res.setHeader('retry-after', '3')
      state.timesMs.push(performance.now())
      res.writeHead(state.status, { 'content-type': 'application/json' }).end(state.answer)
    },
    port,
  )
  return { url: `${server.url}/v1/traces`, spans, posts, state, server }
}

function counted(front: TestFront, exported: number, dropped: number) {
  const series = 'aries_front_traced_requests_total'
  return front.counts({
    [`${series}{outcome="exported"}`]: exported,
    [`${series}{outcome="dropped"}`]: dropped,
  })
}

function attributeOf({ attributes }: Span, name: string): string | undefined {
  const value = attributes.find(({ key }) => key === name)?.value
  return value?.stringValue ?? value?.intValue
}

t.test('a sampled request becomes a span, and each attempt one below it', async (t) => {
  const seen: (string | undefined)[] = []
  const good = await serve(t, (req, res) => {
    if (req.url?.startsWith('/a')) seen.push(req.headers.traceparent as string)
    if (req.url === '/ill') res.writeHead(500)
    res.end('good')
  })
  const bad = await serve(t, (req) => req.socket.destroy())
  const { url: to, spans, posts } = await collector(t)
  const front = await sharedFront({
    routes: [
      { path: '/a', upstreams: [bad.url, { url: good.url, priority: 1 }] },
      { path: '/ill', upstreams: [good.url] },
    ],
    outliers: { consecutive5xx: 0, consecutiveGateway: 0 },
    front: { trace: { sample: 0, export: { url: to, headers: { authorization: 'Bearer x' } } } },
  })
  const ask = (path: string, traceparent?: string) => front.ask(path, { headers: { traceparent } })
  await ask('/a?token=x', `00-${TRACE}-${PARENT}-03`)
  await until('the spans are there', () => spans.length === 3)
  const [server, first, second] = spans as [Span, Span, Span]
  t.match(server, { traceId: TRACE, parentSpanId: PARENT, name: 'GET /a', kind: 2 })
  t.equal(server.status, undefined)
  t.equal(attributeOf(server, 'http.route'), '/a')
  t.equal(attributeOf(server, 'http.response.status_code'), '200')
  t.equal(attributeOf(server, 'client.address'), '127.0.0.1')
  t.match(first, { traceId: TRACE, parentSpanId: server.spanId, kind: 3, status: { code: 2 } })
  t.equal(attributeOf(first, 'server.port'), String(bad.port))
  t.equal(attributeOf(first, 'url.full'), `${bad.url}/a`)
  t.equal(attributeOf(first, 'error.type'), 'no_answer')
  t.match(second, { traceId: TRACE, parentSpanId: server.spanId, kind: 3 })
  t.equal(attributeOf(second, 'http.request.resend_count'), '1')
  t.equal(attributeOf(second, 'aries.target'), good.url)
  t.same(seen, [`00-${TRACE}-${second.spanId}-03`], 'the target is below its attempt')
  for (const { startTimeUnixNano, endTimeUnixNano } of spans) {
    t.match(startTimeUnixNano, /^\d{19}$/)
    t.ok(BigInt(startTimeUnixNano) <= BigInt(endTimeUnixNano))
  }
  t.ok(BigInt(second.endTimeUnixNano) <= BigInt(server.endTimeUnixNano))
  t.equal(posts[0]!.authorization, 'Bearer x')
  t.match(posts[0]!.resource, {
    attributes: [
      { key: 'service.name', value: { stringValue: 'aries' } },
      { key: 'service.instance.id' },
    ],
  })

  await ask('/a', `00-${TRACE}-${PARENT}-00`)
  await ask('/a')
  await ask('/ill', `00-${TRACE}-${PARENT}-03`)
  await until('the spans of the last are there', () => spans.length > 3)
  t.equal(spans.length, 5, 'what is not sampled has none')
  t.equal(seen[1], `00-${TRACE}-${PARENT}-00`, 'and goes on as it came')
  t.match(spans[3], { name: 'GET /ill', status: { code: 2 } })
  t.equal(attributeOf(spans[3]!, 'error.type'), '500')
  await counted(front, 2, 0)
})

t.test('an unavailable collector loses spans, and delays no request', async (t) => {
  const first = await collector(t)
  const routes = [{ path: '/*', respond: { body: 'good' } }]
  const exported = { url: first.url, queueMax: 2, batchMax: 1, timeoutMs: 600_000 }
  const on = { routes, front: { trace: { sample: 1, export: exported } } }
  const front = await startFront(t, on)
  const ask = async () => t.equal((await front.ask('/')).text, 'good')
  first.state.status = 400
  await ask()
  await counted(front, 0, 1)
  await first.server.kill()
  for (let i = 0; i < 5; i++) await ask()
  await counted(front, 0, 4)
  const { state, spans } = await collector(t, first.server.port)
  await counted(front, 2, 4)
  await front.reload({ routes, front: { trace: { sample: 1 } } })
  await ask()
  await front.reload(on)

  Object.assign(state, { status: 429, timesMs: [] })
  await ask()
  await until('it was asked to wait', () => state.timesMs.length > 0)
  Object.assign(state, { status: 200, answer: '{"partialSuccess":{"rejectedSpans":"1"}}' })
  await counted(front, 2, 5)
  t.ok(state.timesMs[1]! - state.timesMs[0]! > 2_900, 'it obeys Retry-After')
  t.equal(spans.length, 3, 'what is rejected is not sent again')
})
