import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { Agent, createServer, get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { pairFiles } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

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

function clientsOf(t: Test, port: number) {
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
    const { status } = await ask({ ...client, agent })
    await readText(http2.request({ ':path': '/' }))
    const closed = () =>
      until('both are closed', () => http2.closed && Object.keys(agent.freeSockets).length === 0)
    return { status, agent, http2, closed }
  }
  return { ask, keep }
}

async function started(t: Test, listener: object) {
  const held: (() => void)[] = []
  const origin = await serve(t, (req, res) => {
    if (req.url === '/slow') held.push(() => res.end('slow'))
    else res.end(req.headers[req.url === '/login' ? 'authorization' : 'x-subject'])
  })
  const config = (terms: object) => ({
    listeners: [{ http: '127.0.0.1:0', ...terms }],
    routes: [{ path: '/*', upstreams: [origin.url] }],
  })
  const front = await sharedFront(config(listener))
  const { port } = front

  return {
    port,
    held,
    ...clientsOf(t, port),
    reload: (terms: object) => front.reload(config(terms)),
  }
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
  /** Makes certificates that end or begin at `untilMs`, and uses them. */
  const prepare = async (untilMs: number) => {
    issue('brief', { untilMs })
    issue('team', { by: 'staff', extensions: AUTHORITY, untilMs })
    writeFileSync(
      at('both.pem'),
      `${readFileSync(at('staff.pem'), 'utf8')}${readFileSync(at('brief.pem'), 'utf8')}`,
    )
    const server = createServer(issue('shop', { by: 'team' }), ({ socket }, res) => {
      res
        .setHeader('connection', 'close')
        .end(`resumed: ${(socket as TLSSocket).isSessionReused()}`)
    })
    const { url } = await listen(t, server, { scheme: 'https' })
    const front = await sharedFront({
      listeners: [{ http: '127.0.0.1:0' }, { http: '127.0.0.1:0', ...byAuthority('both.pem') }],
      routes: [
        { path: '/shop', upstreams: [{ url, tls: { ca: at('staff.pem'), serverName: 'shop' } }] },
        { path: '/', respond: {} },
      ].map((route) => ({ ...route, public: true })),
      health: { kind: 'none' },
    })
    const { ask, keep } = clientsOf(t, front.listeners[1]!.port)
    const clients = [
      issue('leaf', { by: 'staff', untilMs }),
      issue('member', { by: 'team' }),
      issue('visitor', { by: 'brief' }),
    ]
    const resuming = clients.flatMap((client) =>
      (['TLSv1.2', 'TLSv1.3'] as const).map((maxVersion) => ({
        ...client,
        maxVersion,
        agent: new Agent(),
      })),
    )
    const early = {
      ...issue('early', { by: 'staff', fromMs: untilMs }),
      agent: new Agent({ keepAlive: true }),
    }
    t.teardown(() => early.agent.destroy())
    const visit = () => Promise.all(resuming.map(ask))
    await front.ask('/shop')
    const before = {
      first: await visit(),
      second: await visit(),
      shop: await front.ask('/shop'),
      early: await ask(early),
    }
    return { untilMs, front, ask, visit, early, before, kept: await Promise.all(clients.map(keep)) }
  }
  // A slow machine gets more time. Certificates have whole seconds.
  const prepareWithin = async (ms: number): ReturnType<typeof prepare> => {
    const untilMs = Date.now() + ms
    const made = prepare(untilMs)
    // It rejects if a certificate ends between a handshake and its request.
    await made.catch(() => {})
    return Date.now() > untilMs - 1_000 ? prepareWithin(3 * ms) : made
  }
  const made = await prepareWithin(4_000)
  const { front, ask, visit, early, before, kept } = made
  t.match(before, {
    first: Array(6).fill({ status: 200, isResumed: false }),
    second: Array(6).fill({ status: 200, isResumed: true }),
    shop: { text: 'resumed: true' },
    early: { status: 403, text: /CERT_NOT_YET_VALID/ },
  })
  await passed(made.untilMs)
  for (const { closed } of kept) await closed()
  t.match(await visit(), Array(6).fill({ status: 403, isResumed: false, text: /CERT_HAS_EXPIRED/ }))
  t.match(await ask(ann), { status: 200 })
  t.match(await front.ask('/shop'), { text: /CERT_HAS_EXPIRED/ }, 'the session with an upstream')
  await until('it is closed', () => Object.keys(early.agent.freeSockets).length === 0)
  t.match(await ask(early), { status: 200 }, 'a refusal ends, too')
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
  t.match([idle, busy], [{ status: 200 }, { status: 200 }])
  t.notOk(idle.http2.closed, 'a reload without a change closes nothing')
  await reload(byAuthority('guests.pem'))
  await idle.closed()
  for (const answer of held) answer()
  t.match(await slow, [{ text: 'slow' }, 'slow'], 'running requests finish')
  await busy.closed()
  t.match(await ask({ ...ann, agent: busy.agent }), { status: 403, isResumed: false })
})

t.test(
  'a chain or a list of authorities that is copied in place is not used in part',
  async (t) => {
    const pem = (name: string): string => readFileSync(at(`${name}.pem`), 'utf8')
    issue('site', { by: 'staff' })
    const parts = { 'chain.pem': ['site', 'staff'], 'both.pem': ['guests', 'staff'] }
    const write = (count: number): void => {
      for (const [file, names] of Object.entries(parts))
        writeFileSync(at(file), names.slice(0, count).map(pem).join(''))
    }
    write(2)
    const listener = {
      tls: {
        certificates: [{ cert: at('chain.pem'), key: at('site.key') }],
        clientAuth: { ca: at('both.pem') },
      },
    }
    const { ask, port, reload } = await started(t, listener)
    const hasChain = async (): Promise<boolean> => {
      const socket = connectTls({ host: '127.0.0.1', port, rejectUnauthorized: false })
      await once(socket, 'secureConnect')
      const { issuerCertificate } = socket.getPeerCertificate(true)
      socket.destroy()
      return issuerCertificate !== undefined
    }
    const stall = setInterval(() => write(1), 200)
    t.teardown(() => clearInterval(stall))
    write(1)
    await reload(listener)
    t.strictSame([(await ask(ann)).status, await hasChain()], [200, true])
    clearInterval(stall)
    await until(
      'files that stay so are used',
      async () => (await ask(ann)).status === 403 && !(await hasChain()),
    )
  },
)

t.test('open connections end when their listener gets stricter', async (t) => {
  const { port, ask, keep, reload } = await started(t, {
    proxyProtocol: { from: ['127.0.0.1'], timeoutMs: 600_000 },
  })
  const proxied = await dial(t, port)
  proxied.write('PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n')
  t.match(await proxied.get('/'), { status: 200 })
  await reload({})
  await t.rejects(proxied.get('/'), /closed/, 'the proxy has lost its trust')

  const plain = await dial(t, port)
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

t.test(
  'a listener requires or accepts certificates, and clients cannot name a subject',
  async (t) => {
    const { url } = await serve(t, ({ headers }, res) =>
      res.end(`${headers['x-subject']} ${headers['x-other']}`),
    )
    const ca = at('staff.pem')
    const certificates = ['shop', 'any', 'own'].map(pairFiles)
    const listeners = [
      { ca, subjectHeader: 'X-Subject' },
      { ca, verify: 'optional', subjectHeader: 'X-Other' },
      undefined,
    ].map((clientAuth) => ({ http: '127.0.0.1:0', tls: { certificates, clientAuth } }))
    const front = await sharedFront({
      listeners,
      routes: [{ path: '/*', upstreams: [url], public: true }],
    })
    const [required, optional, plain] = front.listeners.map(({ port }) => clientsOf(t, port))
    const headers = { 'x-subject': 'CN=root', 'x-other': 'CN=root' }
    const stranger = issue('stranger', { by: 'guests' })
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      for (const servername of ['shop.example', 'b.any.example', 'own.any.example']) {
        const own = { servername, maxVersion, headers }
        t.match(await required!.ask({ ...own, ...ann }), { status: 200, text: 'CN=ann undefined' })
        t.match(await required!.ask(own), {
          status: 403,
          text: /ARIES_E_CERTIFICATE_REQUIRED.*is missing/,
        })
      }
      const socket = connectTls({ ...front.listeners[2]!, maxVersion, rejectUnauthorized: false })
      const [session] = await once(socket.resume(), 'session')
      socket.destroy()
      const answer = await required!.ask({ maxVersion, session } as RequestOptions)
      t.match(answer, { status: 403, isResumed: false }, 'the session of another listener')
      const resuming = { ...ann, maxVersion, agent: new Agent() }
      await required!.ask(resuming)
      t.match(await required!.ask(resuming), { isResumed: true, text: 'CN=ann undefined' })
    }
    t.match(await required!.ask(stranger), { status: 403, text: /is not valid: / })
    const { http2 } = await required!.keep(ann)
    t.equal(await readText(http2.request({ ':path': '/', ...headers })), 'CN=ann undefined')
    t.match(await optional!.ask({ ...ann, headers }), { text: 'undefined CN=ann' })
    t.match(await optional!.ask({ ...stranger, headers }), { text: 'undefined undefined' })
    t.match(await plain!.ask({ ...ann, headers }), { text: 'undefined undefined' })
  },
)
