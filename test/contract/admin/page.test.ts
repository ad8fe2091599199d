/** The page of a load balancer that has no workers. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:net'
import { connect as connectTls } from 'node:tls'
import t from 'tap'
import { startFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { pair, pairFiles } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

interface FrontInfo {
  readonly status: { readonly version: string }
  readonly listeners: readonly { readonly connections: number }[]
}

t.test('shows listeners, the version and certificates, and nothing of workers', async (t) => {
  const { port } = await serve(t, (_, response) => response.end())
  const front = await startFront(t, {
    front: { shards: 2 },
    listeners: [
      { http: '127.0.0.1:0', name: 'public', tls: { certificates: [pairFiles('shop')] } },
      { tcp: '127.0.0.1:0', upstreams: [`tcp://127.0.0.1:${port}`] },
      { http: '127.0.0.1:0' },
    ],
    routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${port}`] }],
  })
  const [https, tcp] = front.listeners
  const info = () => front.get<FrontInfo>('/api/front')
  const counts = async () => (await info()).listeners.map((each) => each.connections).join()
  const secure = [1, 2, 3].map(() => connectTls({ ...https, rejectUnauthorized: false }))
  const clients = [...secure, connect(tcp!)]
  t.teardown(() => clients.map((client) => client.destroy()))
  await Promise.all(secure.map((client) => once(client, 'secureConnect')))
  await until('all shards have counted', async () => (await counts()) === '3,1,0')

  const page = await (await fetch(`http://${front.admin}/`)).text()
  const text = page.slice(page.indexOf('<header>'))
  const cells = text.replace(/(<[^>]*>|\s)+/g, ' ')
  t.match(cells, `127.0.0.1:${https!.port} public HTTP with TLS 3 127.0.0.1:${tcp!.port} TCP 1`)
  t.match(cells, new RegExp(`alive, ready .* Aries ${(await info()).status.version}`))
  const { validToDate } = new X509Certificate(pair('shop').cert)
  t.match(cells, new RegExp(`shop.* ${validToDate.toISOString().slice(0, 10)} .* in \\d+d`))
  t.notMatch(text, /worker/i)

  for (const client of clients) client.destroy()
  await until('the connections have ended', async () => (await counts()) === '0,0,0')
})
