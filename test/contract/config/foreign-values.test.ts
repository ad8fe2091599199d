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

async function warningsOf(t: Test, options: readonly object[], front = {}): Promise<string[]> {
  const routes = options.map((each, i) => ({ path: `/${i}/*`, upstreams, ...each }))
  const text = JSON.stringify({ listeners: [{ http: '127.0.0.1:18080', tls }], routes, front })
  const { config } = configFolder(t.testdir(), { config: text })
  const { code, stdout, stderr } = await aries(['check', '--json', '--config', config])
  t.equal(code, 0, stderr)
  return (JSON.parse(stdout) as { warnings: string[] }).warnings
}

t.test('check warns of each value that means something else there', async (t) => {
  const cases: [options: object, warning: RegExp][] = [
    [{ path: '/(a|b)/*' }, /regular expression/],
    [{ path: '/v[0-9]+/x' }, /regular expression/],
    [{ path: '/end$' }, /regular expression/],
    [{ path: '/api/' }, /write `\/api\/\*`/],
    [{ host: '_' }, /every host/],
    [{ headers: { 'user-agent': '*bot*' } }, /pattern/],
    [{ headers: { 'x-key': '~secret' } }, /pattern/],
    [{ query: { id: '^\\d+' } }, /pattern/],
    [{ responseHeaders: { remove: ['X-Debug-*'] } }, /pattern/],
    [{ requestHeaders: { set: { 'X-Ip': '$remote_addr' } } }, /write `\{client\}`/],
    [{ requestHeaders: { add: { 'X-Port': '%[dst_port]' } } }, /variable/],
    [{ upstreams: undefined, redirect: 'https://a.example/$request_uri' }, /variable/],
    [{ requestHeaders: { set: { Proxy: '' } } }, /empty header/],
    [{ requestHeaders: { remove: ['client-cert'] } }, /`clientAuth` has set/],
    [{ rewrite: '/' }, /whole path/],
    [{ allow: ['10.0.0.0/8'], deny: ['0.0.0.0/0'] }, /deny all/],
    [{ limits: { bodyBytesMax: 0 } }, /refuses every body/],
    [{ limits: { responseTimeoutMs: 3600 } }, /`3600s`/],
    [{ queue: { max: 0 } }, /no request wait/],
  ]
  const warnings = await warningsOf(
    t,
    cases.map(([options]) => options),
    { idleTimeoutMs: 65 },
  )
  for (const [i, [, warning]] of cases.entries()) {
    t.match(
      warnings.filter((each) => each.startsWith(`routes[${i}].`)),
      [warning],
    )
  }
  t.match(warnings.join('\n'), /front\.idleTimeoutMs: 65 means milliseconds/)
  t.notMatch(warnings.join('\n'), 'secret')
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
