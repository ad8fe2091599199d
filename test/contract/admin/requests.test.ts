/** What the admin port answers to requests that it cannot serve, and over HTTPS. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { connect } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { ask } from '../../helpers/ask.ts'
import { startFront } from '../../helpers/front.ts'

const TLS = join(import.meta.dirname, '../../front/fixtures/tls')
const routes = [{ path: '/*', respond: {} }]
const tls = { cert: join(TLS, 'shop.pem'), key: join(TLS, 'shop.key') }
const front = await startFront(t, { routes, admin: { tls } })

t.test('each mistake has its code', async (t) => {
  const json = { 'content-type': 'application/json' }
  for (const [path, question, status, code] of [
    ['/api/none', {}, 404, 'ARIES_E_NO_ENDPOINT'],
    ['/api/keys', { method: 'DELETE' }, 405, 'ARIES_E_METHOD_NOT_ALLOWED'],
    ['/api/nodes/n1/drain', { body: '{}' }, 400, 'ARIES_E_BAD_REQUEST'],
    ['/api/nodes/n1/drain', { headers: json, body: '[]' }, 400, 'ARIES_E_BAD_REQUEST'],
    ['/api/nodes/n1/drain', { headers: json, body: 'null' }, 400, 'ARIES_E_BAD_REQUEST'],
    ['/api/workers/1x/a', {}, 400, 'ARIES_E_BAD_REQUEST'],
    ['/api/nodes/n1/drain', { headers: json, body: '{}' }, 404, 'ARIES_E_NODE_UNKNOWN'],
    ['/api/keys', { headers: { 'aries-member': 'f2' } }, 503, 'ARIES_E_NODE_UNREACHABLE'],
  ] as const) {
    const answer = await ask(`http://${front.admin}`, path, question)
    t.match([answer.status, JSON.parse(answer.text)], [status, { error: { code } }], code)
    if (status === 405) t.equal(answer.headers['allow'], 'GET, HEAD, POST')
  }
})

t.test('a client that leaves in the middle of its body causes no error in the log', async (t) => {
  const { hostname, port } = new URL(`http://${front.admin}`)
  const socket = connect(Number(port), hostname).resume()
  const headers = `Host: ${front.admin}\r\nContent-Type: application/json\r\nContent-Length: 9`
  await once(socket.end(`POST /api/nodes/n1/drain HTTP/1.1\r\n${headers}\r\n\r\n{`), 'close')
  await front.reload({ routes, admin: { tls } })
  t.notMatch(front.log, /"level":"error"/)
})

t.test('browsers and dashboards may use https', async (t) => {
  const options = { ca: readFileSync(join(TLS, 'ca.pem')), checkServerIdentity: () => undefined }
  const asked = get(`https://${front.admin}/healthz`, { ...options, agent: false })
  const [response] = (await once(asked, 'response')) as [IncomingMessage]
  t.equal(response.resume().statusCode, 200)
})

t.test('a front does not start without the certificate of its admin port', async (t) => {
  const admin = { tls: { ...tls, cert: join(TLS, 'none.pem') } }
  await t.rejects(startFront(t, { routes, admin }), /none\.pem.*ARIES_E_CONFIG/s)
})
