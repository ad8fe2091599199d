/** The example with which each section of the configuration reference begins. `test/docs/examples.test.ts` loads them all. */

const APP = 'upstreams: [http://10.0.0.1:8080]'
const CERTIFICATE = 'certificates: [{ cert: ./site.pem, key: ./site.key }]'

/** A route to one server, with these further lines. */
const route = (...lines: string[]): string =>
  ['routes:', '  - path: /*', ...[APP, ...lines].map((line) => `    ${line}`)].join('\n')
const backend = (...lines: string[]): string =>
  ['backends:', '  app:', ...lines.map((line) => `    ${line}`)].join('\n')
const https = (...lines: string[]): string =>
  ['listeners:', '  - http: 0.0.0.0:443', '    tls:', ...lines.map((line) => `      ${line}`)].join(
    '\n',
  )

/** By the name of the section. */
export const EXAMPLES: Readonly<Record<string, string>> = {
  'config/aries.yaml': `listeners:\n  - http: 0.0.0.0:8080\n${route()}`,
  health: 'health: { path: /ready, expect: [200], intervalMs: 2s }',
  outliers: 'outliers: { consecutive5xx: 10, ejectionMs: 30s }',
  'backends.<name>': backend(
    'upstreams: [http://10.0.0.1:8080, http://10.0.0.2:8080]',
    'health: { path: /ready }',
  ),
  'backends.<name> with command': backend('command: npm start', 'copies: 2', 'readyPath: /ready'),
  'backends.<name>.upstreams[]': backend(
    'upstreams:',
    '  - { url: http://10.0.0.1:8080, capacity: 16 }',
    '  - { url: http://10.0.1.1:8080, backup: true }',
  ),
  'backends.<name>.upstreams[].tls': backend(
    'upstreams:',
    '  - { url: https://10.0.0.1:8443, tls: { ca: ./ca.pem, serverName: app.internal } }',
  ),
  'backends.<name>.upstreams[].health': backend(
    'upstreams:',
    '  - { url: http://10.0.0.1:8080, health: { port: 9000, path: /ready } }',
  ),
  'backends.<name>.queue': backend(APP, 'queue: { max: 100, timeoutMs: 2s }'),
  'backends.<name>.sticky with cookie': backend(APP, 'sticky: { cookie: srv, maxAgeS: 1h }'),
  'backends.<name>.sticky with header': backend(APP, 'sticky: { header: mcp-session-id }'),
  'backends.<name>.sticky with by': backend(APP, 'sticky: { by: path, loadFactor: 1.5 }'),
  'routes[]': route('host: shop.example', 'methods: [GET, POST]', 'allow: [10.0.0.0/8]'),
  'routes[].auth.basic': route('auth: { basic: { file: ./users, userHeader: X-User } }'),
  'routes[].auth.jwt': route(
    'auth:',
    '  jwt: { jwks: https://id.example/jwks.json, issuer: https://id.example, audience: shop }',
  ),
  'routes[].auth.forward': route(
    'auth:',
    '  forward: { url: http://10.0.0.9:9091/verify, headers: [Remote-User] }',
  ),
  'routes[].cors': route('cors: { origins: [https://app.example], credentials: true }'),
  'routes[].rateLimits[]': route('rateLimits: [{ by: address, requests: 100, windowMs: 1m }]'),
  'routes[].responseHeaders': route(
    'responseHeaders: { set: { X-Frame-Options: DENY }, remove: [Server] }',
  ),
  'routes[].responseHeaders.remove[]': route('responseHeaders: { remove: [{ regex: ^x-debug- }] }'),
  'routes[] with task':
    'routes:\n  - { path: /hello, task: ../tasks/hello.ts, latencyTargetMs: 1s }',
  'routes[].limits': route('limits: { bodyBytesMax: 1GiB, responseTimeoutMs: 5m }'),
  'routes[].cookieFlags.<name>': route('cookieFlags: { session: { secure: true, sameSite: lax } }'),
  'routes[].idempotency':
    'routes:\n  - path: /counter/:key\n    worker: ../workers/counter.ts\n    idempotency: { sender: [cookie:sid] }',
  'routes[].compress': route('compress: { bytesMin: 4KiB }'),
  'routes[] with worker': 'routes:\n  - { path: /counter/:key, worker: ../workers/counter.ts }',
  'routes[] with upstreams': `routes:\n  - { path: /api/*, ${APP}, rewrite: /* }`,
  'routes[].retry': route('retry: { statuses: [429, 503], attemptsMax: 3 }'),
  'routes[].hedge': route('hedge: { afterMs: 200ms }'),
  'routes[].mirror': route('mirror: { upstreams: [http://10.0.0.9:8080], part: 0.1 }'),
  'routes[] with files': 'routes:\n  - { path: /*, files: ../public, fallback: index.html }',
  'routes[] with redirect': 'routes:\n  - { path: /old/*, redirect: /new/*, status: 301 }',
  'routes[].respond': 'routes:\n  - { path: /ping, respond: { status: 200, body: pong } }',
  'routes[] with backend': `${backend(APP)}\nroutes:\n  - { path: /*, backend: app }`,
  'routes[] with command': 'routes:\n  - { path: /*, command: npm start }',
  'routes[] with file': 'routes:\n  - { path: /robots.txt, file: ../public/robots.txt }',
  'listeners[]': "listeners:\n  - { name: local, http: 'unix:/run/aries/http.sock', mode: '660' }",
  'listeners[].proxyProtocol':
    'listeners:\n  - { http: 0.0.0.0:8080, proxyProtocol: { from: [10.0.0.0/8] } }',
  'listeners[] with http': "listeners:\n  - { http: '[::]:8080', http2: true }",
  'listeners[].tls': https(CERTIFICATE, 'minVersion: TLSv1.3'),
  'listeners[].tls.certificates[]': https(CERTIFICATE),
  'listeners[].tls.acme': https('acme: { domains: [shop.example], email: admin@shop.example }'),
  'listeners[].tls.acme.externalAccount': https(
    'acme:',
    '  domains: [shop.example]',
    '  directory: https://acme.example/directory',
    `  externalAccount: { id: kid-1, key: '\${ACME_KEY}' }`,
  ),
  'listeners[].tls.clientAuth': https(
    CERTIFICATE,
    'clientAuth: { ca: ./ca.pem, subjectHeader: X-Client-Subject }',
  ),
  'listeners[] with tcp, upstreams':
    'listeners:\n  - { tcp: 0.0.0.0:5432, upstreams: [tcp://10.0.0.5:5432], allow: [10.0.0.0/8] }',
  'listeners[].sticky':
    'listeners:\n  - { tcp: 0.0.0.0:5672, upstreams: [tcp://10.0.0.5:5672], sticky: { by: address } }',
  'listeners[] with tcp, sni':
    'listeners:\n  - tcp: 0.0.0.0:443\n    sni: [{ names: [shop.example], upstreams: [tcp://10.0.0.5:443] }]',
  'listeners[].sni[]':
    'listeners:\n  - tcp: 0.0.0.0:443\n    sni: [{ names: [api.example], alpn: [h2], upstreams: [tcp://10.0.0.6:443] }]',
  'listeners[] with tcp, worker, key':
    'listeners:\n  - { tcp: 0.0.0.0:9000, worker: ../workers/counter.ts, key: lobby }',
  'listeners[] with tcp, backend': `${backend('upstreams: [tcp://10.0.0.5:5432]')}\nlisteners:\n  - { tcp: 0.0.0.0:5432, backend: app }`,
  certificate: 'certificate: { cert: ./member.pem, key: ./member.key, ca: ./ca.pem }',
  gossip: 'gossip: { preset: wan }',
  front: 'front: { shards: 4, bodyBytesMax: 1GiB, trustedProxies: [10.0.0.0/8] }',
  'front.http2': 'front:\n  http2: { streamsMax: 200, sessionMemoryMb: 32 }',
  'front.trace': 'front:\n  trace: { sample: 0.05 }',
  'front.trace.export': 'front:\n  trace:\n    export: { url: http://127.0.0.1:4318/v1/traces }',
  'front.explain': 'front:\n  explain: { sample: 0.01 }',
  balance: 'balance: { slowStartMs: 30s, panicBelow: 0 }',
  accessLog: 'accessLog: { file: stdout, format: combined }',
  pool: 'pool: { taskTimeoutMs: 30s, taskMemoryMb: 512 }',
  host: 'host: { processes: auto, memoryMb: 4096, sleepAfterMs: 5m }',
  'classes.<name>': 'classes:\n  counter: { worker: ../workers/counter.ts, standby: 1 }',
  'classes.<name>.near':
    'classes:\n  counter: { worker: ../workers/counter.ts, near: { node: n1 } }',
  'schedules.<name>':
    'schedules:\n  nightly: { worker: ../workers/counter.ts, key: all, cron: 0 3 * * * }',
  'schedules.<name> with command':
    'schedules:\n  nightly: { command: node nightly.js, cron: 0 3 * * *, timeoutMs: 2h }',
  'commands.<name>':
    'commands:\n  clock: node clock.js\n  mailer: { command: node mailer.js, count: 4 }',
  calls: 'calls: { timeoutMs: 5s }',
  move: 'move: { turnBudgetMs: 5s }',
  deploy: 'deploy: { trialMs: 1m }',
  push: 'push: { before: prisma migrate deploy, check: npm run smoke, linkedFolders: [uploads] }',
  'push.linkedFolders[]': 'push: { linkedFolders: [{ path: uploads, kind: shared }] }',
  releases: 'releases: { folder: /var/lib/aries }',
  placement: 'placement: { hysteresis: 0.1 }',
  jobs: 'jobs: { folders: [../workers], environment: [DATABASE_URL] }',
  dev: `dev: { upstreams: [http://127.0.0.1:3000] }`,
  'admin.monitoring': 'admin: { monitoring: { from: [10.0.0.9] } }',
  admin: `admin: { password: '\${ADMIN_PASSWORD}', loopback: false }`,
  log: 'log: { level: debug }',
  'config/cluster.yaml':
    'cluster: shop\nepoch: 1\nfronts:\n  - { id: f1, host: 10.0.0.1, gossip: 7100, admin: 7300 }',
  'nodes[]':
    'nodes:\n  - { id: n1, host: 10.0.0.1, gossip: 7101, data: 7201, admin: 7301, ports: 7400-7431 }',
  join: 'join: { max: 32, seeds: [aries-nodes:7200] }',
  'fronts[]': 'fronts:\n  - { id: f1, host: 10.0.0.1, gossip: 7100, admin: 7300 }',
  'virtualAddresses[]': 'virtualAddresses:\n  - { address: 10.0.0.100, interface: eth0 }',
}
