import { buffer } from 'node:stream/consumers'
import type { Test } from 'tap'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** A server that keeps what it is asked. */
async function listening(t: Test, answers = true) {
  const asked: string[] = []
  const { url } = await serve(t, async (req, res) => {
    asked.push(`${req.method} ${req.url} ${req.headers['x-by']} ${String(await buffer(req))}`)
    if (answers) res.end('own')
  })
  return { asked, url }
}

const copies = (outcome: string): string => `aries_front_mirrored_total{outcome="${outcome}"}`

t.test('each request goes to the mirror as well, as it was sent', async (t) => {
  const [own, copy] = [await listening(t), await listening(t)]
  const edits = { rewrite: '/*', requestHeaders: { set: { 'X-By': '{method}' } } }
  const routes = [
    { path: '/api/*', upstreams: [own.url], mirror: { upstreams: [copy.url] }, ...edits },
  ]
  const front = await sharedFront({ routes, front: { replayBytesMax: 1_000 } })
  t.equal((await front.ask('/api/a?b')).text, 'own')
  t.equal((await front.ask('/api/p', { body: 'xxx' })).status, 200)
  t.same(own.asked, ['GET /a?b GET ', 'POST /p POST xxx'])
  t.equal((await front.ask('/api/p', { body: 'x'.repeat(500_000) })).status, 200)
  await front.counts({ [copies('answered')]: 2, [copies('dropped')]: 1 })
  t.same(copy.asked.toSorted(), ['GET /a?b GET ', 'POST /p POST xxx'])
})

t.test('a mirror that hangs or is down delays nobody, and copies are limited', async (t) => {
  const upstreams = [(await listening(t)).url]
  const hangs = await listening(t, false)
  const front = await sharedFront({
    routes: [
      { path: '/hangs', upstreams, mirror: { upstreams: [hangs.url], inFlightMax: 2 } },
      { path: '/gone', upstreams, mirror: { upstreams: [CLOSED_URL] } },
      { path: '/never', upstreams, mirror: { upstreams: [hangs.url], part: 0 } },
    ],
  })
  const dropped = (await front.metrics())(copies('dropped'))!
  for (const path of ['/never', ...Array(5).fill('/hangs'), '/gone']) {
    t.equal((await front.ask(path)).status, 200)
  }
  await front.counts({ [copies('dropped')]: dropped + 3, [copies('failed')]: 1 })
  await until('the copies are there', () => hangs.asked.length >= 2)
  t.match(hangs.asked, { 0: /hangs/, 1: /hangs/, length: 2 })
})
