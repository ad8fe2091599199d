/** Sends the same requests through Aries and through HAProxy or nginx, and compares which server got what. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { hashSync } from 'bcryptjs'
import t, { type Test } from 'tap'
import { ask, type Question } from '../../helpers/ask.ts'
import { type Settings, sharedFront } from '../../helpers/front.ts'
import { leash } from '../../helpers/leash.ts'
import { namedServer, servedBy, whoAt } from '../../helpers/named-servers.ts'
import { freePorts } from '../../helpers/ports.ts'
import { administer, adminOf, startPostgres } from '../../helpers/postgres.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { pair, pairFiles, tlsFile } from '../../helpers/tls.ts'
import { until } from '../../helpers/until.ts'
import { ENV, lacking } from './proxies.ts'

const skip = lacking() ?? false
const ANY = '127.0.0.1:0'
const HAPROXY = `global\n nbthread 1\n maxconn 500\ndefaults\n${['connect', 'client', 'server', 'check'].map((what) => ` timeout ${what} 60s\n`).join('')}`

/** Starts both. Each `$at` of `text` is the next listener. Returns the ports of each listener: ours, and the peer's. */
async function beside(t: Test, settings: Settings, peer: 'haproxy' | 'nginx', text: string) {
  const front = await sharedFront({
    front: { shards: 2, connectTimeoutMs: 60_000, uriBytesMax: 16_000 },
    balance: { queueTimeoutMs: 60_000 },
    health: { intervalMs: 200 },
    ...settings,
  })
  const ports = await freePorts(front.listeners.length)
  const file = join(front.dir, `${peer}.conf`)
  let next = 0
  writeFileSync(file, `${text.replaceAll('$at', () => `127.0.0.1:${ports[next++]}`)}\n`)
  const args = peer === 'nginx' ? ['-p', front.dir, '-c', file] : ['-db', '-f', file]
  const child = spawn(peer, args, { env: ENV, stdio: ['ignore', 'ignore', 'pipe'] })
  leash(child)
  let log = ''
  child.stderr.on('data', (data) => (log += data))
  const closed = once(child, 'close')
  t.teardown(async () => {
    child.kill('SIGKILL')
    await closed
  })
  await until(`${peer} listens`, async () => {
    const probe = await dial(t, ports.at(-1)!)
    probe.socket.destroy()
    return !probe.closed || child.stderr.closed
  })
  if (child.stderr.closed) throw new Error(log)
  return front.listeners.map(({ port }, i) => [{ port }, { port: ports[i]! }])
}

t.test('backends choose the same servers as those of HAProxy', { skip }, async (t) => {
  const servers = await Promise.all([namedServer(t, 'a'), namedServer(t, 'b'), namedServer(t, 'c')])
  const [a, b] = servers
  const small = await namedServer(t, 'small')
  const ours = (key: 'url' | 'tcpUrl', backupsFrom: number) => ({
    upstreams: servers.map((server, i) => ({
      url: server[key],
      backup: i >= backupsFrom,
      health: { port: server.tlsCheckPort },
    })),
    health: { path: '/', tls: { verify: false } },
  })
  const theirs = (backupsFrom: number, check: string): string =>
    servers
      .map(
        ({ name, port, tlsCheckPort }, i) =>
          `server ${name} 127.0.0.1:${port} ${i >= backupsFrom ? 'backup' : ''} ${check.replace('$name', name).replace('$port', String(tlsCheckPort))}`,
      )
      .join('\n')
  const [web, standby, hashed, limited, raw] = await beside(
    t,
    {
      listeners: [
        { http: ANY },
        { tcp: ANY, ...ours('tcpUrl', 3), activeStandby: true },
        {
          tcp: ANY,
          ...ours('tcpUrl', 3),
          sticky: { by: 'address' },
          allow: ['127.0.0.0/27'],
          deny: ['127.0.0.2'],
        },
        { tcp: ANY, upstreams: [{ url: small.tcpUrl, capacity: 1 }], queue: { timeoutMs: 100 } },
        { tcp: ANY, ...ours('tcpUrl', 2) },
      ],
      backends: { web: { ...ours('url', 2), panicBelow: 0 } },
      routes: [{ path: '/*', backend: 'web', requestHeaders: { remove: [{ regex: '^x-b3-' }] } }],
    },
    'haproxy',
    `${HAPROXY}
    listen web\n bind $at\n mode http\n option httpchk\n http-request del-header ^x-b3- -m reg
      ${theirs(2, 'check check-ssl verify none port $port inter 500')}
    listen standby\n bind $at\n ${theirs(1, 'track web/$name')}
    listen hashed\n bind $at\n balance source\n ${theirs(3, '')}
      tcp-request connection reject if !{ src 127.0.0.0/27 } || { src 127.0.0.2 }
    listen limited\n bind $at\n timeout queue 100\n server small 127.0.0.1:${small.port} maxconn 1
    listen raw\n bind $at\n ${theirs(2, 'track web/$name')}`,
  )
  for (const at of hashed!) {
    const from = (host: number) => whoAt(at, { localAddress: `127.0.0.${host}` })
    const round = () => Promise.all(Array.from({ length: 20 }, (_, i) => from(3 + i)))
    const first = await round()
    t.strictSame(
      [await round(), new Set(first).size > 1, await from(2), await from(40)],
      [first, true, 'closed', 'closed'],
    )
  }
  for (const at of limited!) {
    const holder = await dial(t, at.port)
    t.strictSame([(await holder.get('/')).body, await whoAt(at)], ['small', 'closed'])
  }
  for (const { port } of web!) {
    const { headers } = await ask(`http://127.0.0.1:${port}`, '/', {
      headers: { 'X-B3-Id': '1', 'X-B4-Id': '1' },
    })
    t.strictSame(String(headers['x-seen']).match(/x-b\d/g), ['x-b4'])
  }
  for (const [up, wanted] of [
    ['ab', ['a', 'b']],
    ['b', ['b']],
    ['', ['c']],
    ['a', ['a']],
  ] as const) {
    for (const server of [a, b]) server.isUp = up.includes(server.name)
    for (const at of [...web!, ...raw!]) await servedBy(at, ...wanted)
    for (const at of standby!) await servedBy(at, wanted[0])
    t.pass(`while c${up} are up`)
  }
})

t.test(
  'text checks, standbys of routes and drained TCP servers work as in HAProxy',
  { skip },
  async (t) => {
    const servers = await Promise.all([
      namedServer(t, 'a'),
      namedServer(t, 'b'),
      namedServer(t, 'c'),
    ])
    const [a, b, c] = servers
    const checked = {
      upstreams: servers.map(({ url, checkPort }) => ({ url, health: { port: checkPort } })),
      health: { send: 'GET / HTTP/1.0\r\n\r\n', expectText: '200 OK' },
    }
    const [few, standby, drained] = await beside(
      t,
      {
        listeners: [
          { name: 'few', http: ANY },
          { http: ANY },
          {
            tcp: ANY,
            upstreams: [{ url: a.tcpUrl, drain: true }, b.tcpUrl, { url: c.tcpUrl, priority: 1 }],
          },
        ],
        routes: [
          {
            listener: 'few',
            path: '/*',
            ...checked,
            panicBelow: 0,
            responseHeaders: { remove: [{ regex: '^x-se' }] },
          },
          { path: '/*', ...checked, activeStandby: true },
        ],
      },
      'haproxy',
      `${HAPROXY}
    listen few\n bind $at\n mode http\n http-response del-header ^x-se -m reg
      option tcp-check\n tcp-check send ${JSON.stringify(checked.health.send)}\n tcp-check expect string "200 OK"
      ${servers.map(({ name, port, checkPort }) => `server ${name} 127.0.0.1:${port} check port ${checkPort} inter 500`).join('\n')}
    listen standby\n bind $at\n mode http
      ${servers.map(({ name, port }) => `server ${name} 127.0.0.1:${port} backup track few/${name}`).join('\n')}
    listen drained\n bind $at\n server a 127.0.0.1:${a.port} weight 0\n server b 127.0.0.1:${b.port}
      server c 127.0.0.1:${c.port} backup`,
    )
    for (const at of drained!) await servedBy(at, 'b')
    for (const at of standby!) await servedBy(at, 'a')
    a.isUp = b.isUp = false
    for (const at of [...few!, ...standby!]) await servedBy(at, 'c')
    for (const { port } of few!)
      t.equal((await ask(`http://127.0.0.1:${port}`, '/')).headers['x-seen'], undefined)
  },
)

t.test('routes give the same results as those of nginx', { skip }, async (t) => {
  const [a, b] = await Promise.all([namedServer(t, 'a'), namedServer(t, 'b')])
  const dir = t.testdir({
    'sw.js': 'file',
    'error.html': 'page',
    folder: {},
    users: `ann:${hashSync('secret', 4)}\n`,
  })
  const { cert, key } = pairFiles('shop')
  const ca = tlsFile('client.pem')
  const pages = {
    errorPages: { 422: `${dir}/error.html`, 502: `${dir}/error.html` },
    interceptErrors: false,
  }
  const [outer, inner, secure] = await beside(
    t,
    {
      listeners: [
        { name: 'outer', http: ANY },
        { name: 'inner', http: ANY },
        {
          http: ANY,
          tls: {
            certificates: [{ cert, key }],
            ciphers: 'ECDHE+AES256',
            clientAuth: {
              ca,
              verify: 'optional',
              certificateHeader: 'X-Cert',
              certificateFormat: 'pem',
            },
          },
        },
      ],
      backends: { a: { upstreams: [a.url] }, b: { upstreams: [b.url] } },
      routes: [
        {
          listener: 'inner',
          host: ['one.test', 'two.test'],
          path: '/*',
          backend: 'b',
          public: true,
        },
        { listener: 'inner', path: '/*', redirect: 'https://{host}/*', anyHost: true },
        { path: ['/ws', '/ws/*', { regex: '^/api/[1-9]\\d*/' }], backend: 'b' },
        { path: { regex: '^/v(\\d)/(.*)' }, rewrite: '/$2/$1', backend: 'b' },
        { path: { regex: '(?i)^/old/(?<page>\\w+)\\.php$' }, redirect: '/new/:page' },
        { path: '/feed', headers: { accept: { regex: '\\+json' } }, backend: 'b' },
        { path: '/feed', cookies: { id: { regex: '\\.b$' } }, backend: 'b' },
        { path: '/feed', query: { v: { regex: '^\\d$' } }, backend: 'b' },
        { path: '/one', file: `${dir}/sw.js` },
        { path: '/down', upstreams: [CLOSED_URL], ...pages },
        {
          path: '/login',
          auth: { basic: { file: `${dir}/users` } },
          cookieFlags: { session: { secure: true, sameSite: 'lax' } },
          backend: 'b',
        },
        { path: '/*', tryFiles: dir, backend: 'a', ...pages },
      ],
    },
    'nginx',
    String.raw`daemon off; master_process off; pid pid; error_log stderr emerg; events {}
    http {
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`).join(' ')}
      access_log off; absolute_redirect off; large_client_header_buffers 4 16k; root ${dir};
      server {
        listen $at; error_page 422 502 /error.html;
        location = /ws { proxy_pass ${b.url}; }
        location /ws/ { proxy_pass ${b.url}; }
        location ~ ^/api/[1-9]\d*/ { proxy_pass ${b.url}; }
        location ~ ^/v\d/ { rewrite ^/v(\d)/(.*) /$2/$1 break; proxy_pass ${b.url}; }
        location ~* ^/old/(?<page>\w+)\.php$ { return 308 /new/$page; }
        location = /feed {
          if ($http_accept ~ \+json) { proxy_pass ${b.url}; }
          if ($arg_v ~ ^\d$) { proxy_pass ${b.url}; }
          if ($cookie_id ~ \.b$) { proxy_pass ${b.url}; }
          proxy_pass ${a.url};
        }
        location = /one { alias ${dir}/sw.js; }
        location = /down { proxy_pass ${CLOSED_URL}; }
        location = /login { auth_basic Login; auth_basic_user_file ${dir}/users; proxy_cookie_flags session secure samesite=lax; proxy_pass ${b.url}; }
        location / { try_files $uri @app; }
        location @app { proxy_pass ${a.url}; }
      }
      server { listen $at; if ($host !~ ^(one|two)\.test$) { return 308 https://$host$request_uri; } location / { proxy_pass ${b.url}; } }
      server {
        listen $at ssl; ssl_certificate ${cert}; ssl_certificate_key ${key}; ssl_ciphers ECDHE+AES256;
        ssl_client_certificate ${ca}; ssl_verify_client optional;
        location / { proxy_set_header X-Cert $ssl_client_escaped_cert; proxy_pass ${a.url}; }
      }
    }`,
  )
  const compare = async (
    both: { port: number }[],
    path: string,
    question?: Question,
  ): Promise<void> => {
    const [ours, theirs] = await Promise.all(
      both.map(async ({ port }) => {
        const { status, text, headers } = await ask(`http://127.0.0.1:${port}`, path, question)
        const cookies = [headers['set-cookie'] ?? []].flat().map((line) => line.split('; ').sort())
        const { url } = JSON.parse(String(headers['x-seen'] ?? '{}'))
        return {
          status,
          from: /^\w+$/.exec(text)?.[0],
          url,
          cookies,
          location: headers['location'],
        }
      }),
    )
    t.strictSame(ours, theirs, `${path.slice(0, 30)}: ${theirs!.status} ${theirs!.from}`)
  }
  const paths =
    '/ /ws /ws/1 /wsx /api/12/store /api/%31/x //api/1/ /api/0/x /api/embed/x /v2/a%20b?c=d /OLD/cart.PHP /old/a/b.php /one /sw.js /no.js /folder /folder/ /feed /feed?v=1 /feed?v=12 /down /login'
  for (const path of [...paths.split(' '), '/?'.padEnd(9_000, 'x'), '/?'.padEnd(17_000, 'x')])
    await compare(outer!, path, { headers: { accept: 'text/html' } })
  for (const headers of [
    { accept: 'a/b, application/ld+json' },
    { cookie: 'x=1; id=7.b' },
    { cookie: 'id=7.a' },
    { accept: 'text/html', 'x-status': '422' },
  ])
    await compare(outer!, '/feed', { headers })
  for (const auth of ['ann:secret', 'ann:wrong']) await compare(outer!, '/login', { auth })
  for (const host of ['one.test', 'two.test:80', 'three.test'])
    for (const at of [outer, inner]) await compare(at!, '/a?b', { headers: { host } })
  for (const options of [pair('client'), {}, { ciphers: 'ECDHE+AES128' }] as RequestOptions[]) {
    const [ours, theirs] = await Promise.all(
      secure!.map(({ port }) =>
        once(
          get({
            host: '127.0.0.1',
            port,
            agent: false,
            rejectUnauthorized: false,
            maxVersion: 'TLSv1.2',
            ...options,
          }),
          'response',
        ).then(
          ([response]: IncomingMessage[]) =>
            JSON.parse(String(response!.resume().headers['x-seen']))['x-cert'],
          () => 'no handshake',
        ),
      ),
    )
    t.equal(ours, theirs, String(theirs).slice(0, 30))
  }
})

t.test(
  'after a switch of PostgreSQL, no connection stays at the old primary',
  { skip },
  async (t) => {
    const old = await startPostgres()
    t.teardown(() => old.stop())
    const next = await startPostgres({ standbyOf: old })
    t.teardown(() => next.stop())
    let leader = old
    // Like Patroni, each agent calls its server the primary if it is the leader and accepts writes.
    const servers = await Promise.all(
      [old, next].map(async (server) => {
        const admin = await adminOf(t, server)
        const agent = await serve(t, (_, response) => {
          admin.query('SELECT pg_is_in_recovery() AS standby').then(
            ({ rows }) =>
              response.writeHead(server === leader && !rows[0].standby ? 200 : 503).end(),
            () => response.destroy(),
          )
        })
        return { port: Number(new URL(server.url).port), checkPort: agent.port }
      }),
    )
    const upstreams = servers.map(({ port, checkPort }) => ({
      url: `tcp://127.0.0.1:${port}`,
      health: { port: checkPort },
    }))
    const [both] = await beside(
      t,
      { listeners: [{ tcp: ANY, upstreams, health: { path: '/primary' }, closeWhenDown: true }] },
      'haproxy',
      `${HAPROXY}listen primary\n bind $at\n option httpchk GET /primary
    ${servers.map(({ port, checkPort }) => `server s${port} 127.0.0.1:${port} check port ${checkPort} inter 500 on-marked-down shutdown-sessions`).join('\n')}`,
    )
    /** Leaves six clients of each proxy connected, which have written at that server. */
    const writeAt = async ({ port: wanted }: { port: number }): Promise<void> => {
      for (const { port } of both!.flatMap((at) => Array.from({ length: 6 }, () => at))) {
        const url = `${old.url.replace(/:\d+\//, `:${port}/`)}?application_name=client`
        await until('a client writes', async () => {
          const client = await adminOf(t, { ...old, url })
          const { rows } = await client.query(
            'INSERT INTO writes VALUES (inet_server_port()) RETURNING port',
          )
          return rows[0].port === wanted
        })
      }
    }
    const clientsAtOld = async () =>
      (await administer(old, "SELECT FROM pg_stat_activity WHERE application_name = 'client'"))
        .length
    await administer(old, 'CREATE TABLE writes (port int)')
    await writeAt(servers[0]!)
    t.equal(await clientsAtOld(), 12)
    await until(
      'the standby has the writes',
      async () => (await administer(next, 'SELECT FROM writes')).length === 12,
    )
    leader = next
    await administer(next, 'SELECT pg_promote()')
    await until(
      'the old primary, which still runs, has no client',
      async () => (await clientsAtOld()) === 0,
    )
    await writeAt(servers[1]!)
    t.strictSame(
      [await clientsAtOld(), (await administer(next, 'SELECT FROM writes')).length],
      [0, 24],
    )
  },
)
