import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { Agent, createServer, get, type RequestOptions } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { until } from '../helpers/until.ts'
import { KeptConnection, startFront } from './start.ts'
import { StubMembership, serve, testConfig } from './stubs.ts'

const folder = t.testdir()
const at = (name: string): string => join(folder, name)
const openssl = (words: string, ...more: string[]): string =>
  String(execFileSync('openssl', [...words.split(' '), ...more], { cwd: folder, stdio: 'pipe' }))
const AUTHORITY = 'basicConstraints=critical,CA:true'

interface Issue {
  /** Absent: it signs itself. */
  readonly by?: string
  readonly subject?: string
  readonly extensions?: string
  readonly fromMs?: number
  readonly untilMs?: number
}

/** Writes NAME.pem and NAME.key. The result has the issuer's certificate, too. */
function issue(name: string, terms: Issue = {}) {
  const {
    by,
    subject = `/CN=${name}`,
    extensions = by ? 'keyUsage=digitalSignature' : AUTHORITY,
  } = terms
  const { fromMs = Date.now() - 60_000, untilMs = Date.now() + 3_600_000 } = terms
  const time = (ms: number) => `${new Date(ms).toISOString().replace(/\D/g, '').slice(0, 14)}Z`
  const signer = 'database=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any'
  writeFileSync(at('index'), '')
  writeFileSync(
    at('conf'),
    `oid_section=ids\n[ids]\nbadge=1.2.3.4\n[any]\n[own]\n${signer}\n[more]\n${extensions}\n[req]\ndistinguished_name=any\n`,
  )
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`
  openssl(`req -config conf -new -utf8 ${key} -out csr -subj`, subject)
  const issuer = by ? `-cert ${by}.pem -keyfile ${by}.key` : `-selfsign -keyfile ${name}.key`
  const dates = `-startdate ${time(fromMs)} -enddate ${time(untilMs)}`
  openssl(
    `ca -config conf -name own -extensions more -batch -notext -preserveDN ${issuer} ${dates} -in csr -out ${name}.pem`,
  )
  const read = (file: string): string => readFileSync(at(file), 'utf8')
  return { cert: read(`${name}.pem`) + (by ? read(`${by}.pem`) : ''), key: read(`${name}.key`) }
}

/** The clock of OpenSSL is coarser, and may be a little behind. */
const passed = (ms: number) => until('the time has passed', () => Date.now() > ms + 100)

issue('server')
issue('staff')
issue('guests')
const ann = issue('ann', { by: 'staff' })
const certificates = [{ cert: at('server.pem'), key: at('server.key') }]
const byAuthority = (file: string) => ({
  tls: { certificates, clientAuth: { ca: at(file), subjectHeader: 'X-Subject' } },
})

async function started(t: Test, listener: object) {
  const held: (() => void)[] = []
  const origin = await serve(t, (req, res) => {
    if (req.url === '/slow') held.push(() => res.end('slow'))
    else res.end(req.headers[req.url === '/login' ? 'authorization' : 'x-subject'])
  })
  const config = (terms: object) =>
    testConfig({
      listeners: [{ http: '127.0.0.1:0', ...terms }],
      routes: [{ path: '/*', upstreams: [`http://127.0.0.1:${origin.port}`] }],
    })
  const { front, port } = await startFront(t, new StubMembership(), config(listener))
  const ask = async (options: RequestOptions) => {
    const own = { host: '127.0.0.1', port, rejectUnauthorized: false, agent: false }
    const [response] = await once(get({ ...own, ...options }), 'response')
    const isResumed = (response.socket as TLSSocket).isSessionReused()
    return { status: response.statusCode, isResumed, text: await readText(response) }
  }
  /** Opens a connection of each version that stays open after its request. */
  const keep = async (client: object) => {
    const agent = new Agent({ keepAlive: true })
    const http2 = connectHttp2(`https://127.0.0.1:${port}`, {
      ...client,
      rejectUnauthorized: false,
    })
    t.teardown(() => agent.destroy())
    t.teardown(() => http2.destroy())
    t.match(await ask({ ...client, agent }), { status: 200 })
    await readText(http2.request({ ':path': '/' }))
    const closed = () =>
      until('both are closed', () => http2.closed && Object.keys(agent.freeSockets).length === 0)
    return { agent, http2, closed }
  }
  return { port, held, ask, keep, reload: (terms: object) => front.setConfig(config(terms)) }
}

t.test('writes subjects as OpenSSL does for nginx, also an empty one', async (t) => {
  const { ask } = await started(t, byAuthority('staff.pem'))
  const extensions = 'subjectAltName=critical,URI:spiffe://shop.example/cart'
  for (const subject of [
    '/',
    '/O=Shop/CN=Jörg 山田 😀',
    '/O=Shop/CN=ann+UID=7+OU=a',
    '/O=Shop, Inc./OU=a \\+ b;<c>"d"\\\\/CN=#ann',
    '/CN=ann\r\nX-Role: root\x7f',
    `/DC=example/badge=${'7'.repeat(200)}/emailAddress=ann@shop.example`,
  ]) {
    const client = issue('odd', { by: 'staff', subject, extensions })
    const written = openssl('x509 -in odd.pem -noout -subject -nameopt RFC2253')
    const { status, text } = await ask(client)
    t.same([status, text], [200, written.slice('subject='.length).trim()], written)
  }
})

t.test('shows a cache behind the front that the client has logged in', async (t) => {
  const { ask } = await started(t, byAuthority('staff.pem'))
  t.match(await ask({ ...ann, path: '/login' }), { text: /^Aries-Login \S+$/ })
})

t.test('sessions and connections end with each certificate of their chain', async (t) => {
  const start = () => started(t, byAuthority('staff.pem'))
  const fronts = await Promise.all([start(), start(), start(), start()])
  const untilMs = Date.now() + 8_000
  issue('brief', { untilMs })
  issue('team', { by: 'staff', extensions: AUTHORITY, untilMs })
  writeFileSync(
    at('both.pem'),
    ['staff', 'brief'].map((name) => readFileSync(at(`${name}.pem`))).join(''),
  )
  const ends = async (ca: string, client: object) => {
    const { ask, keep, reload } = fronts.pop()!
    await reload(byAuthority(ca))
    const resuming = (['TLSv1.2', 'TLSv1.3'] as const).map((maxVersion) => {
      return { ...client, maxVersion, agent: new Agent() }
    })
    for (const options of resuming) {
      t.match(await ask(options), { status: 200, isResumed: false })
      t.match(await ask(options), { status: 200, isResumed: true })
    }
    const kept = await keep(client)
    await passed(untilMs)
    await kept.closed()
    for (const options of resuming) {
      t.match(await ask(options), { status: 403, isResumed: false, text: /CERT_HAS_EXPIRED/ })
    }
    t.match(await ask(ann), { status: 200 })
  }
  const begins = async (client: object) => {
    const { ask } = fronts.pop()!
    const options = { ...client, agent: new Agent({ keepAlive: true }) }
    t.teardown(() => options.agent.destroy())
    t.match(await ask(options), { status: 403, text: /CERT_NOT_YET_VALID/ })
    await passed(untilMs)
    await until('it is closed', () => Object.keys(options.agent.freeSockets).length === 0, 20_000)
    t.match(await ask(options), { status: 200 }, 'a refusal ends, too')
  }
  await Promise.all([
    ends('staff.pem', issue('leaf', { by: 'staff', untilMs })),
    ends('staff.pem', issue('member', { by: 'team' })),
    ends('both.pem', issue('visitor', { by: 'brief' })),
    begins(issue('early', { by: 'staff', fromMs: untilMs })),
  ])
})

t.test('the session of an upstream ends with the issuer of its certificate', async (t) => {
  const { front, url } = await startFront(
    t,
    new StubMembership(),
    testConfig({ routes: [{ path: '/*', respond: {} }] }),
  )
  const untilMs = Date.now() + 5_000
  issue('servers', { by: 'staff', extensions: AUTHORITY, untilMs })
  const origin = createServer(issue('shop', { by: 'servers' }), ({ socket }, res) => {
    res.setHeader('connection', 'close').end(`resumed: ${(socket as TLSSocket).isSessionReused()}`)
  })
  t.teardown(() => origin.close())
  await once(origin.listen(0, '127.0.0.1'), 'listening')
  const { port } = origin.address() as AddressInfo
  const tls = { ca: at('staff.pem'), serverName: 'shop' }
  const routes = [{ path: '/*', upstreams: [{ url: `https://127.0.0.1:${port}`, tls }] }]
  await front.setConfig(testConfig({ routes, health: { intervalMs: 60_000 } }))
  const ask = async () => (await fetch(url)).text()
  await ask()
  t.equal(await ask(), 'resumed: true')
  await passed(untilMs)
  t.match(await ask(), /CERT_HAS_EXPIRED/)
})

t.test('open connections end when their authority is withdrawn', async (t) => {
  const { ask, keep, held, reload } = await started(t, byAuthority('staff.pem'))
  const [idle, busy] = [await keep(ann), await keep(ann)]
  await reload(byAuthority('staff.pem'))
  const slow = Promise.all([
    ask({ ...ann, agent: busy.agent, path: '/slow' }),
    readText(busy.http2.request({ ':path': '/slow' })),
  ])
  await until('both run', () => held.length === 2)
  t.notOk(idle.http2.closed, 'a reload without a change closes nothing')
  await reload(byAuthority('guests.pem'))
  await idle.closed()
  for (const answer of held) answer()
  t.match(await slow, [{ text: 'slow' }, 'slow'], 'running requests finish')
  await busy.closed()
  t.match(await ask({ ...ann, agent: busy.agent }), { status: 403, isResumed: false })
})

t.test('open connections end when their listener gets stricter', async (t) => {
  const { port, ask, keep, reload } = await started(t, { proxyProtocol: { from: ['127.0.0.1'] } })
  const proxied = new KeptConnection(t, port)
  proxied.write('PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n')
  t.match(await proxied.get('/'), { status: 200 })
  await reload({})
  await t.rejects(proxied.get('/'), /closed/, 'the proxy has lost its trust')

  const plain = new KeptConnection(t, port)
  t.match(await plain.get('/'), { status: 200 })
  plain.write('GET / HTTP/1.1\r\n')
  await reload({ tls: { certificates } })
  plain.write('Host: x\r\n\r\n')
  await t.rejects(plain.answer(), /closed/, 'a head that began earlier is no way around TLS')

  const anyone = await keep({})
  await reload(byAuthority('staff.pem'))
  await anyone.closed()
  t.match(await ask({ agent: anyone.agent }), { status: 403 })
})
