import t from 'tap'
import { Agent, request } from 'undici'
import { startProject } from '../../helpers/project-cluster.ts'

const INDEX = `export default {
  fetch: ({ headers }) => new Response(headers.get('cf-connecting-ip') + ' ' + headers.get('aries-client')),
}`

t.test('a client cannot choose its `CF-Connecting-IP`, also behind a proxy', async (t) => {
  const config = { front: { trustedProxies: ['127.0.0.1'] } }
  const { url } = await startProject(t, { files: { 'index.ts': INDEX } }, { nodes: 1, config })
  const headers = {
    'x-forwarded-for': '10.0.0.1, 192.0.2.7',
    'cf-connecting-ip': '10.0.0.2',
    'aries-client': '10.0.0.3',
  }
  for (const [localAddress, client] of [
    ['127.0.0.1', '192.0.2.7'],
    ['127.0.0.2', '127.0.0.2'],
  ] as const) {
    const dispatcher = new Agent({ localAddress })
    t.teardown(() => dispatcher.close())
    t.equal(await (await request(url, { headers, dispatcher })).body.text(), `${client} null`)
  }
})
