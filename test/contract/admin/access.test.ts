/** Who may use the admin API. */
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { tokenOf } from '../../helpers/admin.ts'
import { ask } from '../../helpers/ask.ts'
import { startFront, type TestFront } from '../../helpers/front.ts'

const KEYS = ['a key that is long enough', 'another key of the cluster']
const PASSWORD = 'look: but only look'
const routes = [{ path: '/*', respond: {} }]
const admin = { password: PASSWORD, open: ['/healthz'] }
const locked = await startFront(t, { routes, key: KEYS, admin })
const open = await startFront(t, { routes })

type Headers = Record<string, string>
/** A proxy on this machine makes a request one of another machine. */
const AFAR = { 'x-forwarded-for': '10.0.0.9' }
const READS = ['/', '/api/cluster', '/api/workers', '/api/keys', '/metrics', '/readyz']
const SECRETS = ['/api/workers/a/b/checkpoint', '/api/workers/a/b/state', '/api/logs', '/api/jobs']
const CHANGES = ['/api/nodes/n1/drain', '/api/keys?']

/** The schemes of the challenge if the request is refused. */
async function refusal(front: TestFront, path: string, headers: Headers = {}): Promise<string> {
  const body = CHANGES.includes(path) ? '{}' : undefined
  const answer = await ask(`http://${front.admin}`, path, { headers, body })
  if (answer.status !== 401) return 'none'
  t.match(JSON.parse(answer.text), { error: { code: 'ARIES_E_UNAUTHORIZED' } })
  return [answer.headers['www-authenticate']]
    .flat()
    .map((line) => line?.split(' ')[0])
    .join()
}

const basic = (password: string): Headers => ({
  authorization: `Basic ${btoa(`anna:${password}`)}`,
})

t.test('the token of any key opens everything, and the password is for looking', async (t) => {
  for (const path of [...READS, ...SECRETS, ...CHANGES]) {
    const isRead = READS.includes(path)
    const challenge = isRead ? 'Basic,Bearer' : 'Bearer'
    for (const [headers, wanted] of [
      [{}, challenge],
      [{ 'aries-auth': KEYS[0]! }, challenge],
      [tokenOf('a key of another cluster'), challenge],
      [basic('another one'), challenge],
      [basic(PASSWORD), isRead ? 'none' : 'Bearer'],
      [tokenOf(KEYS[0]), 'none'],
      [{ authorization: `bearer ${tokenOf(KEYS[1])['aries-auth']}` }, 'none'],
    ] as const) {
      t.equal(await refusal(locked, path, { ...AFAR, ...headers }), wanted, path)
    }
  }
  t.equal(await refusal(locked, '/healthz', AFAR), 'none', '`admin.open` has it')
})

t.test('this machine needs the key for state, output and changes', async (t) => {
  for (const path of READS) t.equal(await refusal(locked, path), 'none', path)
  for (const path of [...SECRETS, ...CHANGES]) {
    t.equal(await refusal(locked, path), 'Bearer', path)
    t.equal(await refusal(open, path), 'none', 'without a key, the user of the member may')
  }
  await locked.reload({ routes, key: KEYS, admin: { ...admin, loopback: true } })
  for (const path of [...SECRETS, ...CHANGES])
    t.equal(await refusal(locked, path), path === '/api/jobs' ? 'Bearer' : 'none', path)
})

t.test('a request through a proxy needs a login, even without a key', async (t) => {
  const [drain] = CHANGES as [string]
  for (const headers of [
    { forwarded: 'for=10.0.0.9' },
    { 'x-real-ip': '10.0.0.9' },
    { 'cf-connecting-ip': '10.0.0.9' },
    { via: '1.1 aries' },
    { host: '10.0.0.1' },
  ]) {
    t.equal(await refusal(locked, drain, headers), 'Bearer', JSON.stringify(headers))
    for (const path of [drain, '/']) t.equal(await refusal(open, path, headers), 'Bearer', path)
    t.equal(await refusal(open, '/readyz', headers), 'none')
  }
  // As nginx asks, and health checks without a `Host`.
  const statusOf = async (path: string): Promise<string> => {
    const socket = connect(Number(locked.admin.split(':')[1]), '127.0.0.1')
    socket.write(`GET ${path} HTTP/1.0\r\n\r\n`)
    return (await text(socket)).split(' ')[1]!
  }
  t.strictSame([await statusOf('/api/cluster'), await statusOf('/healthz')], ['401', '200'])
})

t.test('a TCP listener may lead to the admin port only if that asks for a login', async (t) => {
  const listeners = [{ tcp: '127.0.0.1:0', upstreams: [`tcp://${open.admin}`] }]
  await t.rejects(open.reload({ listeners }), /listeners\[0\].*forwards to the admin port/)
  const tunnel = { tcp: '127.0.0.1:0', upstreams: [`tcp://${locked.admin}`] }
  await locked.reload({ listeners: [tunnel], key: KEYS, admin: { loopback: false } })
  t.equal((await locked.ask('/api/cluster')).status, 401)
  await locked.reload({ routes, key: KEYS, admin })
})

t.test('refuses requests of foreign web pages', async (t) => {
  for (const front of [open, locked]) {
    for (const [headers, wanted] of [
      [{ origin: 'https://other.example' }, 'Bearer'],
      [{ origin: 'null' }, 'Bearer'],
      [{ host: 'other.example:7300' }, 'Bearer'],
      [{ host: 'localhost:7300' }, 'none'],
      [{ host: '[::1]:7300' }, 'none'],
    ] as const) {
      t.equal(await refusal(front, '/api/cluster', headers), wanted, JSON.stringify(headers))
    }
  }
  const named = { ...tokenOf(KEYS[0]), host: 'admin.example' }
  t.equal(await refusal(locked, '/', named), 'none', 'with the key, by any name')
})

t.test('a password locks the API without a key, but not health and metrics', async (t) => {
  await open.reload({ routes, admin: { password: PASSWORD } })
  t.equal(await refusal(open, '/', AFAR), 'Basic,Bearer')
  t.equal(await refusal(open, '/', { ...AFAR, ...basic(PASSWORD) }), 'none')
  for (const path of ['/healthz', '/readyz', '/metrics'])
    t.equal(await refusal(open, path, AFAR), 'none')
})
