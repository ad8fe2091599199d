import type { ServerResponse } from 'node:http'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { get } from './forwarding.ts'

t.test('the series of a histogram follow its name', async (t) => {
  const { admin } = await sharedFront({ routes: [{ path: '/', respond: {} }] })
  const { text } = await ask(`http://${admin}`, '/metrics')
  const name = 'aries_front_request_duration_seconds'
  const series = [
    `(${name}_bucket.*le="[\\d.]+".* 0\n)+.*le="\\+Inf".* 0`,
    `${name}_sum.* 0`,
    `${name}_count.* 0`,
  ]
  t.match(text, new RegExp(`# HELP ${name} .*\n# TYPE ${name} histogram\n${series.join('\n')}\n\n`))
  t.notMatch(text, /_(bucket|sum|count) counter/)
})

t.test('routes and targets have figures of their own', async (t) => {
  const held: ServerResponse[] = []
  const good = await serve(t, (req, res) => {
    if (req.url === '/slow') held.push(res)
    else if (req.url === '/missing') res.writeHead(404).end()
    else req.resume().on('end', () => res.end('good'))
  })
  good.server.keepAliveTimeout = 60_000
  const bad = await serve(t, (req) => req.socket.destroy())
  const front = await sharedFront({
    routes: [
      { path: '/slow', upstreams: [{ url: good.url, inFlightMax: 1, weight: 3 }] },
      { path: '/gone', respond: { status: 410 } },
      { path: '/*', upstreams: [bad.url, { url: good.url, priority: 1 }] },
    ],
    outliers: { consecutive5xx: 0 },
    balance: { queueTimeoutMs: 600_000 },
  })
  const [ANY, SLOW] = ['route="/*"', 'route="/slow"']
  const [GOOD, BAD] = [`target="${good.url}"`, `target="${bad.url}"`]

  // The first upstream breaks off, the second answers.
  t.equal((await front.ask('/a', { method: 'PUT', body: '12345' })).text, 'good')
  t.equal((await front.ask('/missing')).status, 404)
  t.equal((await front.ask('/gone')).status, 410)
  await front.counts({
    'aries_front_route_requests_total{route="/gone",code="4xx"}': 1,
    [`aries_front_route_requests_total{${ANY},code="2xx"}`]: 1,
    [`aries_front_route_requests_total{${ANY},code="4xx"}`]: 1,
    [`aries_front_route_bytes_total{${ANY},direction="in"}`]: 5,
    [`aries_front_route_bytes_total{${ANY},direction="out"}`]: 4,
    [`aries_front_route_retries_total{${ANY}}`]: 2,
    [`aries_front_route_redispatches_total{${ANY}}`]: 2,
    [`aries_front_route_duration_seconds_count{${ANY}}`]: 2,
    [`aries_front_route_duration_seconds_bucket{${ANY},le="+Inf"}`]: 2,
    [`aries_front_target_attempts_total{${BAD}}`]: 2,
    [`aries_front_target_response_errors_total{${BAD}}`]: 2,
    [`aries_front_target_responses_total{${BAD}}`]: 0,
    [`aries_front_target_responses_total{${GOOD},code="2xx"}`]: 1,
    [`aries_front_target_responses_total{${GOOD},code="4xx"}`]: 1,
    [`aries_front_target_response_seconds_count{${GOOD}}`]: 2,
    [`aries_front_target_response_seconds_sum{${GOOD}}`]: (sum) => sum > 0,
    [`aries_front_target_bytes_total{${GOOD},direction="out"}`]: 5,
    [`aries_front_target_bytes_total{${GOOD},direction="in"}`]: 4,
    [`aries_front_target_connect_seconds_count{${GOOD}}`]: 1,
    [`aries_front_target_connections{${GOOD}}`]: 1,
    [`aries_front_target_requests_in_flight{${GOOD}}`]: 0,
    [`aries_front_upstream_weight{${SLOW},upstream="${good.url}",priority="0"}`]: 3,
    [`aries_front_upstream_outs_total{upstream="${good.url}"}`]: 0,
  })

  // One is there, one waits, and one leaves while it waits.
  const answers = [front.ask('/slow'), front.ask('/slow')]
  await until('one is there', () => held.length === 1)
  const leaver = await dial(t, front.port)
  leaver.write(get('/slow'))
  await front.counts({
    [`aries_front_route_requests_queued{${SLOW}}`]: 2,
    [`aries_front_route_requests_in_flight{${SLOW}}`]: 3,
    [`aries_front_target_requests_in_flight{${GOOD}}`]: 1,
  })
  leaver.socket.resetAndDestroy()
  await front.counts({ [`aries_front_route_aborts_total{${SLOW},by="client"}`]: 1 })
  held[0]!.end('slow')
  await until('the other is there', () => held.length === 2)
  held[1]!.end('slow')
  for (const answer of answers) t.equal((await answer).text, 'slow')
  await front.counts({
    [`aries_front_route_requests_in_flight{${SLOW}}`]: 0,
    [`aries_front_route_requests_queued{${SLOW}}`]: 0,
    [`aries_front_route_queue_seconds_count{${SLOW}}`]: 2,
    [`aries_front_route_requests_total{${SLOW},code="2xx"}`]: 2,
  })

  await good.kill()
  t.equal((await front.ask('/slow')).status, 502)
  await front.counts({
    [`aries_front_target_connect_errors_total{${GOOD}}`]: 1,
    [`aries_front_upstream_outs_total{upstream="${good.url}"}`]: 1,
  })
  // What is gone has no figures, and what stays keeps its own.
  await front.reload({ routes: [{ path: '/*', upstreams: [bad.url] }] })
  await front.counts({
    [`aries_front_route_retries_total{${SLOW}}`]: undefined,
    [`aries_front_target_attempts_total{${GOOD}}`]: undefined,
    [`aries_front_route_redispatches_total{${ANY}}`]: 2,
  })
})
