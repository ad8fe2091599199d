/** Clients that do not follow the grammar of HTTP exactly, where that does no harm. */

import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { sharedFront } from '../../../helpers/front.ts'
import { askHttp2, session } from '../../../helpers/http2.ts'
import { dial } from '../../../helpers/raw-socket.ts'
import { serve } from '../../../helpers/servers.ts'

/** The server behind the front has Node's strict parser, and answers with the target and the body. */
async function start(t: Test, front = {}): Promise<number> {
  const origin = await serve(t, async (req, res) => {
    res.end(`${req.url} ${await text(req).catch(() => '')}`)
  })
  const { port } = await sharedFront({
    front,
    routes: [
      { path: '/privé/*', respond: { status: 403 } },
      { path: '/*', upstreams: [origin.url] },
    ],
  })
  return port
}

const POST = 'POST /data HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\na\nb\n'

t.test('serves heads with bare LF, and skips line ends between requests', async (t) => {
  const device = await dial(t, await start(t, { headTimeoutMs: 100 }))
  for (const request of [POST, POST.replaceAll('\r', '')]) {
    for (const after of ['', '\n', '\r\n\r\n', '\n\r\n\n']) {
      device.write(request + after)
      t.same(await device.answer(), { status: 200, body: '/data a\nb\n' })
    }
  }
  // Much longer than a head may take.
  await sleep(600)
  t.match(await device.get('/later'), { status: 200 }, 'empty lines do not begin a head')
})

t.test('serves mixed line ends and chunks with bare LF only with `mixedLineEnds`', async (t) => {
  for (const request of [
    'POST /data HTTP/1.1\r\nHost: a\nContent-Length: 2\r\n\r\nab',
    'POST /data HTTP/1.1\nHost: a\nTransfer-Encoding: chunked\n\n2\nab\n0\n\n',
  ]) {
    const refused = await dial(t, await start(t))
    refused.write(request)
    t.match(await refused.answer(), { status: 400, body: /front\.mixedLineEnds/ })
    const served = await dial(t, await start(t, { mixedLineEnds: true }))
    served.write(request)
    t.same(await served.answer(), { status: 200, body: '/data ab' })
    t.match(await served.get('/next'), { status: 200 })
  }
})

t.test('percent-encodes bytes above ASCII in a target before it is routed', async (t) => {
  const port = await start(t)
  const client = await dial(t, port)
  const http2 = session(t, port)
  for (const [target, status, body] of [
    ['/caf\xc3\xa9?q=m\xc3\xbcller', 200, '/caf%C3%A9?q=m%C3%BCller '],
    ['/?q=m\xfcller', 200, '/?q=m%FCller '],
    ['/priv\xc3\xa9/a', 403, ''],
    ['/priv\xe9/a', 403, ''],
  ] as const) {
    client.text = ''
    client.write(`GET ${target} HTTP/1.1\r\nHost: a\r\n\r\n`)
    await client.has(`\r\n\r\n${body}`)
    t.match(client.text, `HTTP/1.1 ${status} `)
    t.match(await askHttp2(http2, { ':path': target }), { status, body })
  }
})

t.test('`Host` and `:authority` may differ by the default port', async (t) => {
  const http2 = session(t, await start(t))
  for (const [scheme, authority, host, status] of [
    ['https', 'shop.example', 'SHOP.example:443', 200],
    ['https', '[::1]:443', '[::1]', 200],
    ['http', 'shop.example:80', 'shop.example:', 200],
    ['http', 'shop.example', 'shop.example:443', 400],
    ['https', 'shop.example:8443', 'shop.example', 400],
    ['https', 'shop.example:1', 'shop.example:1:443', 400],
  ] as const) {
    const headers = { ':scheme': scheme, ':authority': authority, ':path': '/', host }
    t.match(await askHttp2(http2, headers), { status }, `${scheme}://${authority} and ${host}`)
  }
})
