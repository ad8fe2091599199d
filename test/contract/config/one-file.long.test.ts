/** A configuration without a cluster file, its mistakes, and the examples. */
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { freePorts } from '../../helpers/ports.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'

const { cert, key } = pair('shop')
// Within the repository, commands would find its configuration.
const cwd = mkdtempSync(join(tmpdir(), 'aries-test-'))
t.teardown(() => rmSync(cwd, { recursive: true }))
mkdirSync(join(cwd, 'public'))
writeFileSync(join(cwd, 'shop.pem'), cert)
writeFileSync(join(cwd, 'shop.key'), key)
const file = join(cwd, 'aries.yaml')

t.test('each example is valid, without warnings', async (t) => {
  const examples = join(import.meta.dirname, '../../../config/examples')
  cpSync(examples, cwd, { recursive: true })
  for (const name of readdirSync(examples)) {
    t.match(
      await aries(['check', '--config', name], { cwd }),
      { code: 0, stderr: /^$/, stdout: 'no cluster file' },
      name,
    )
  }
  const { stdout } = await aries(['check', '--config', 'postgresql.yaml'], { cwd })
  t.match(stdout, 'TCP at [::]:5001 goes to backend replicas\n')
})

t.test('`aries check` names the variables of psql that the store ignores', async (t) => {
  const config =
    'store: postgres://aries@db/aries\nlisteners: [{ http: 127.0.0.1:8080 }]\nroutes: [{ path: /*, respond: {} }]'
  writeFileSync(join(cwd, 'store.yaml'), config)
  writeFileSync(join(cwd, 'environment'), 'PGSSLMODE=require\nPGSSLSNI=0\n')
  const env = { ARIES_ENVIRONMENT_FILE: join(cwd, 'environment'), PGSERVICE: 'shop' }
  const result = await aries(['check', '--config', 'store.yaml'], { cwd, env })
  t.match(result, { code: 0, stderr: /PGSERVICE.*PGSSLSNI/s })
})

t.test(
  'a front runs, reloads and takes commands with one file, and keeps running through mistakes',
  async (t) => {
    const [http, admin, gossip] = await freePorts(3)
    const write = (routes: string, more = '', listener = ''): void => {
      const head = `admin: { port: ${admin} }\ngossip: { port: ${gossip} }\nfront: { shards: 1 }\n`
      writeFileSync(
        `${file}.new`,
        `${head}listeners: [{ name: outer, http: 127.0.0.1:${http} }, ${listener}]\nroutes: [${routes}]\n${more}`,
      )
      renameSync(`${file}.new`, file)
    }
    const serves = (body: string) =>
      until(body, async () => (await ask(`http://127.0.0.1:${http}`, '/')).text === body)
    write('{ path: /, respond: { body: first } }')
    const front = startAries(['front'], { cwd })
    t.teardown(async () => {
      front.kill('SIGTERM')
      await front.ended
    })
    await serves('first')
    const good = '{ path: /, respond: { body: second } }'
    write(good)
    await serves('second')

    const app = 'backends: { app: { upstreams: [http://127.0.0.1:1] } }'
    const db = (more: string) => `backends: { db: { upstreams: [tcp://127.0.0.1:1], ${more} } }`
    const tcp = '{ tcp: 127.0.0.1:2, backend: db }'
    const mistakes: [RegExp, ...Parameters<typeof write>][] = [
      [/none\.yaml: there is no such file/, good, 'map: none.yaml'],
      [
        /:4:\d+: listeners\[1\]\.health: cannot be used with `backend`/,
        good,
        db(''),
        tcp.replace(' }', ', health: {} }'),
      ],
      [
        /health\.prot: is not a known key; did you mean `port`/,
        '{ path: /, upstreams: [http://127.0.0.1:1], health: { prot: 1, rise: a } }',
      ],
      [
        /:5:\d+: routes\[0\]\.backend: there is no backend ap; did you mean `app`/,
        '{ path: /, backend: ap }',
        app,
      ],
      [
        /:5:\d+: routes\[0\]\.health: cannot be used with `backend`/,
        '{ path: /, backend: app, health: {} }',
        app,
      ],
      [/:5:\d+: .*db has servers of another protocol/, '{ path: /, backend: db }', db('')],
      [
        /:6:\d+: backends\.db\.sticky: is only for HTTP.*by: address/,
        good,
        db('sticky: { cookie: a }'),
        tcp,
      ],
      [
        /:6:\d+: .*cannot be used with `activeStandby`/,
        good,
        db('sticky: { by: address }, activeStandby: true'),
        tcp,
      ],
      [
        /:6:\d+: backends\.db\.health\.tls\.verify: expected true or false/,
        good,
        db('health: { tls: { verify: none } }'),
        tcp,
      ],
      [
        /:4:\d+: listeners\[1\]\.allow\[0\]: must be an address/,
        good,
        db(''),
        tcp.replace(' }', ', allow: [lan] }'),
      ],
      [
        /:4:\d+: .*ciphers: names no cipher/,
        good,
        '',
        '{ http: 127.0.0.1:2, tls: { ciphers: BEST, certificates: [{ cert: a, key: b }] } }',
      ],
      [
        /:5:\d+: .*no HTTP listener is called outr; did you mean `outer`/,
        '{ path: /, listener: outr, respond: {} }',
      ],
      [
        /:5:\d+: routes\[0\]\.path\[1\]\.regex: has a lookahead.*put a route/,
        "{ path: [/, { regex: '(?!a)' }], respond: {} }",
      ],
      [
        /:5:\d+: .*headers\.a\.regex: has a backreference/,
        "{ path: /, headers: { a: { regex: '(a)\\1' } }, respond: {} }",
      ],
      [
        /:5:\d+: .*is not a regular expression \(missing closing \)\)/,
        "{ path: { regex: '(' }, respond: {} }",
      ],
      [/:5:\d+: .*is too large/, "{ path: { regex: '(.*a){900}' }, respond: {} }"],
      [/:5:\d+: .*write a regular expression as/, "{ path: '^/a', respond: {} }"],
      [
        /:5:\d+: .*has `\$2`, which the path does not have/,
        "{ path: { regex: '(a)' }, redirect: /$2 }",
      ],
      [
        /:5:\d+: .*basic\.file: there is no file users/,
        '{ path: /, auth: { basic: { file: users } }, respond: {} }',
      ],
    ]
    for (const [says, ...parts] of mistakes) {
      const from = front.stderr().length
      write(...parts)
      front.kill('SIGHUP')
      await t.resolves(until(`a refusal says ${says}`, () => says.test(front.stderr().slice(from))))
    }
    await serves('second')
    write('{ path: *broken')
    t.match(await aries(['status'], { cwd }), { code: 0, stdout: 'f1' })
  },
)

t.test('accepts the same settings in a backend, a route and a TCP listener', async (t) => {
  const tls = {
    ca: tlsFile('ca.pem'),
    ...pairFiles('client'),
    serverName: 'shop.example',
    verify: true,
  }
  const times = {
    intervalMs: 1_000,
    idleIntervalMs: 5_000,
    jitter: 0,
    timeoutMs: 500,
    rise: 2,
    fall: 3,
    port: 9_000,
    tls,
  }
  const checks = [
    { ...times, kind: 'http', path: '/', host: 'a', expect: ['200'], expectBody: 'a' },
    { kind: 'tcp', send: 'a', expectText: 'b' },
    { kind: 'grpc', service: 'a' },
  ]
  const stickies = [
    {
      cookie: 'a',
      maxAgeS: 60,
      path: '/',
      sameSite: 'lax',
      secure: 'auto',
      httpOnly: true,
      secret: 'sixteen letters or more',
      failback: true,
    },
    { header: 'a' },
    { by: 'path', loadFactor: 2 },
  ]
  const outliers = {
    consecutive5xx: 1,
    consecutiveGateway: 1,
    intervalMs: 1_000,
    ejectionMs: 1_000,
    ejectionMsMax: 1_000,
    ejectedMax: 1,
    upstreamsMin: 2,
    requestsMin: 1,
    deviations: 1,
    failureRate: 1,
    endedByCheck: true,
  }
  for (const health of checks) {
    const entry = {
      health,
      weight: 1,
      priority: 1,
      backup: true,
      drain: false,
      capacity: 1,
      sendProxyProtocol: 'v2',
    }
    const shared = {
      health,
      queue: { max: 1, timeoutMs: 1_000 },
      closeWhenDown: true,
      activeStandby: false,
      panicBelow: 0,
      sendProxyProtocol: 'v1',
    }
    const web = {
      ...shared,
      outliers,
      sticky: stickies[checks.indexOf(health)],
      upstreams: [
        {
          ...entry,
          url: 'https://127.0.0.1:1',
          tls,
          inFlightMax: 1,
          tunnelsMax: 1,
          connectionsMax: 1,
        },
      ],
    }
    const upstreams = [{ ...entry, url: 'tcp://127.0.0.1:1' }]
    writeFileSync(
      file,
      JSON.stringify({
        admin: { port: 7_310 },
        gossip: { port: 7_110 },
        backends: { web, unused: web },
        listeners: [
          { http: '127.0.0.1:2' },
          { tcp: '127.0.0.1:4', upstreams: ['tcp://127.0.0.1:3306'], closeWhenDown: true },
          { tcp: '127.0.0.1:3', ...shared, upstreams, sni: [{ names: ['a'], upstreams }] },
        ],
        routes: [
          { path: ['/a', { regex: '^/(b|c)$' }], ...web },
          { path: '/*', backend: 'web' },
          { path: '/late', respond: {} },
        ],
      }),
    )
    const { stdout, stderr } = await aries(['check', '--json'], { cwd })
    t.strictSame(
      JSON.parse(stdout || '{}').warnings,
      [
        'routes[2] (/late) is never reached: routes[1] (/*) takes its requests',
        'listeners[1]: MySQL blocks an address that keeps connecting without a login, as this check does; give `health` the `port` of an agent, or raise `max_connect_errors`',
        'backends.unused: no route or listener uses it, so its servers are not checked',
      ],
      stderr,
    )
  }
})
