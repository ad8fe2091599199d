/** Configurations that were carried over from nginx or HAProxy. */
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { configFolder } from '../../helpers/config-folder.ts'
import { pairFiles, tlsFile } from '../../helpers/tls.ts'

const upstreams = ['http://127.0.0.1:19001']
const tls = {
  certificates: [pairFiles('shop')],
  clientAuth: { ca: tlsFile('ca.pem'), certificateHeader: 'Client-Cert' },
}

function check(t: Test, options: readonly object[], more = {}) {
  const routes = options.map((each, i) => ({ path: `/${i}/*`, upstreams, ...each }))
  const text = JSON.stringify({ listeners: [{ http: '127.0.0.1:18080', tls }], routes, ...more })
  const { config } = configFolder(t.testdir(), { config: text })
  return aries(['check', '--json', '--config', config])
}

async function warningsOf(t: Test, options: readonly object[]): Promise<string[]> {
  const { code, stdout, stderr } = await check(t, options)
  t.equal(code, 0, stderr)
  return (JSON.parse(stdout) as { warnings: string[] }).warnings
}

type Cases = [options: object, message: RegExp][]

t.test(
  'check refuses a value that means something else there, if both meanings have a spelling',
  async (t) => {
    const cases: Cases = [
      [{ path: '/(a|b)/*' }, /regular expression/],
      [{ path: '/v[0-9]+/x' }, /regular expression/],
      [{ path: '/end$' }, /regular expression/],
      [{ host: '_' }, /every host/],
      [{ headers: { 'user-agent': '*bot*' } }, /pattern/],
      [{ headers: { 'x-key': '~secret' } }, /pattern/],
      [{ query: { id: '^\\d+' } }, /pattern/],
      [{ responseHeaders: { remove: ['X-Debug-*'] } }, /pattern/],
      [{ requestHeaders: { set: { 'X-Ip': '$remote_addr' } } }, /write `\{client\}`/],
      [{ requestHeaders: { set: { 'X-Url': '$unknown $request_uri' } } }, /write `\{path\}\?/],
      [{ requestHeaders: { set: { 'X-Chain': '$proxy_add_x_forwarded_for' } } }, /remove the line/],
      [{ upstreams: undefined, redirect: 'https://a.example/$request_uri' }, /write `\*`/],
      [{ allow: ['10.0.0.0/8'], deny: ['0.0.0.0/0'] }, /deny all/],
      [{ limits: { bodyBytesMax: 0 } }, /refuses every body/],
      [{ limits: { responseTimeoutMs: 300 } }, /`300s` or `300ms`/],
    ]
    const more = { front: { idleTimeoutMs: 65 }, accessLog: { file: 'off' } }
    const { code, stdout, stderr } = await check(
      t,
      cases.map(([options]) => options),
      more,
    )
    t.not(code, 0)
    const said = (stdout + stderr).replaceAll('\\n', '\n')
    for (const [i, [, message]] of cases.entries())
      t.match(
        said.split('\n').find((line) => line.includes(`routes[${i}]`)),
        message,
      )
    t.match(said, /front\.idleTimeoutMs: 65 means milliseconds/)
    t.match(said, /accessLog\.file: is taken as the name of a file/)
    t.notMatch(said, 'secret')
  },
)

t.test('check warns of a value that means something else there, but may be meant', async (t) => {
  const cases: Cases = [
    [{ path: '/api/' }, /write `\/api\/\*`/],
    [{ requestHeaders: { add: { 'X-Port': '%[dst_port]' } } }, /variable/],
    [{ requestHeaders: { set: { Proxy: '' } } }, /empty header/],
    [{ requestHeaders: { remove: ['client-cert'] } }, /`clientAuth` has set/],
    [{ rewrite: '/' }, /whole path/],
    [{ queue: { max: 0 } }, /no request wait/],
  ]
  const warnings = await warningsOf(
    t,
    cases.map(([options]) => options),
  )
  for (const [i, [, warning]] of cases.entries()) {
    t.match(
      warnings.filter((each) => each.startsWith(`routes[${i}].`)),
      [warning],
    )
  }
})

t.test('check does not warn of values that only resemble those', async (t) => {
  const warnings = await warningsOf(t, [
    { path: '/odata/$metadata', host: '*.example.com' },
    { path: '/~ann/c++/*', rewrite: '/a%2Fb/*' },
    { headers: { accept: '*/*', cookie: '*', 'content-type': 'application/ld+json' } },
    { limits: { bodyBytesMax: '0B', responseTimeoutMs: '60ms', requestTimeoutMs: 30_000 } },
    { upstreams: undefined, respond: { body: 'only $5' } },
  ])
  t.same(
    warnings.filter((each) => each.startsWith('routes')),
    [],
  )
})
