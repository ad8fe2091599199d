/** nginx, HAProxy and Aries as processes, with routes that mean the same in each. */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { existsSync, mkdirSync, utimesSync, writeFileSync } from 'node:fs'
import { hashSync } from 'bcryptjs'
import { leash } from '../../helpers/leash.ts'
import { freePorts } from '../../helpers/ports.ts'

export const PROXIES = ['nginx', 'haproxy', 'aries', 'aries on node sockets'] as const
export type ProxyName = (typeof PROXIES)[number]
export const SUBJECTS = [
  '/CN=ann',
  '/',
  '/C=DE/O=Müller, Inc./CN=a\\+b',
  '/DC=org/UID=7+CN= x/emailAddress=a@b',
]
export const FILES = {
  empty: 0,
  'one.txt': 1,
  'page.html': 100,
  'big.zip': 300_000,
  'folder/index.html': 70,
}
/** Content in which a piece at a wrong place shows. */
export const TEXT = Array.from({ length: 400_000 }, (_, i) => i.toString(36)).join(' ')

/** A peer that has no line here lacks the feature, and the other one alone is the measure. */
interface Route {
  readonly nginx?: string
  /** Follows the address of the server. */
  readonly haproxy?: string
  /** Keys of the route or listener. */
  readonly aries?: object
  readonly upstream?: object
  readonly scheme?: string
  readonly tcp?: true
}

const PASS = 'proxy_pass http://$server;'
export const ROUTES = {
  plain: { nginx: PASS, haproxy: '' },
  /** Its server closes each connection after the response, and does not say so. */
  closing: { nginx: PASS, haproxy: '' },
  secure: {
    nginx: 'proxy_pass https://$server; proxy_ignore_client_abort on;',
    haproxy: 'ssl verify none',
    upstream: { tls: { verify: false } },
    scheme: 'https',
  },
  pair: {
    nginx: `${PASS} proxy_next_upstream error http_503;`,
    haproxy:
      '\n retries 1\n option redispatch 1\n retry-on conn-failure empty-response 503\n http-request disable-l7-retry if { method POST PATCH }',
  },
  /** One of its two servers refuses connections. */
  spare: { nginx: PASS, haproxy: '\n retries 1\n option redispatch 1' },
  buffered: { nginx: `${PASS} proxy_request_buffering on;`, aries: { requestBuffers: 100_000 } },
  compress: {
    nginx: `${PASS} gzip on; gzip_types text/plain; gzip_min_length 1024; gzip_proxied any;`,
    haproxy: '\n compression algo gzip\n compression type text/plain',
    aries: { compress: {} },
  },
  login: {
    nginx: `${PASS} auth_basic Login; auth_basic_user_file users;`,
    haproxy: '\n http-request auth realm Login unless { http_auth(users) }',
    aries: { auth: { basic: { file: 'htpasswd', userHeader: 'X-User' } } },
  },
  /** A further hop through HAProxy makes its server one of HTTP/2. */
  http2: { haproxy: 'proto h2', scheme: 'h2c' },
  library: { nginx: PASS, haproxy: '', aries: { forwarder: 'http-proxy' } },
  queue: { haproxy: 'maxconn 1', upstream: { connectionsMax: 1 } },
  checked: {
    haproxy: 'send-proxy check inter 2s fall 1000\n option httpchk GET /health',
    aries: {
      health: { path: '/health', intervalMs: 2_000, timeoutMs: 60_000 },
      sendProxyProtocol: 'v1',
    },
  },
  files: {
    nginx:
      'alias files/; charset utf-8; types { text/html html; text/plain txt; application/zip zip; } default_type application/octet-stream;',
    aries: { files: 'files' },
  },
  redirect: {
    nginx: 'return 308 https://$host/new;',
    haproxy:
      '\n http-request redirect code 308 location https://%[req.hdr(host),host_only,lower]/new',
    aries: { anyHost: true, redirect: 'https://{host}/new' },
  },
  /** The folder has none of its paths. */
  tried: {
    nginx: PASS,
    haproxy: '',
    aries: { tryFiles: 'files', cookieFlags: { unsent: { secure: true } } },
  },
  standby: {
    nginx: PASS,
    haproxy: '',
    aries: { activeStandby: true, closeWhenDown: true },
    upstream: { backup: true, capacity: 100, health: { tls: false } },
  },
  raw: { tcp: true, nginx: '', haproxy: '' },
  announced: {
    tcp: true,
    nginx: 'proxy_protocol on;',
    haproxy: 'send-proxy',
    aries: {
      sendProxyProtocol: 'v1',
      sticky: { by: 'address' },
      closeWhenDown: true,
      deny: ['198.18.0.0/15'],
    },
  },
  byName: {
    tcp: true,
    haproxy:
      '\n tcp-request inspect-delay 1s\n tcp-request content accept if { req.ssl_hello_type 1 }',
    aries: { activeStandby: true, sni: [{ names: ['a.example'], upstreams: ['tcp://$server'] }] },
  },
} satisfies Record<string, Route>
export type RouteName = keyof typeof ROUTES

/** The servers of one route for one proxy. Each lane has its own, so that cases do not disturb each other. */
export interface Site {
  readonly proxy: ProxyName
  readonly lane: number
  readonly name: RouteName
  readonly ports: readonly number[]
}

const HTTP_DOORS = ['plain', 'tls', 'h2c']
const DOORS = [...HTTP_DOORS, 'raw', 'announced', 'byName'].flatMap((door) => [
  door,
  `${door} balanced`,
])
const [GOSSIP, ADMIN, DEAD, HOP, ...PORTS] = await freePorts(DOORS.length + 4)
/** Hundreds of listeners need no free port each if they have loopback addresses of their own. */
const NETWORK = `127.${randomInt(1, 255)}`
export const ENV = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin`, ARIES_LOG: 'error' }
const STREAM_MODULE = '/usr/lib/nginx/modules/ngx_stream_module.so'

/** What to do first, if the search cannot run here. */
export function lacking(): string | undefined {
  const isThere = existsSync(STREAM_MODULE) && !spawnSync('haproxy', ['-v'], { env: ENV }).error
  return isThere ? undefined : 'apt-get install nginx-light libnginx-mod-stream haproxy'
}

export function addressOf(
  proxy: ProxyName,
  door: string,
  lane = 0,
): { host: string; port: number } {
  const port = PORTS[DOORS.indexOf(door)]!
  return { host: `${NETWORK}.${PROXIES.indexOf(proxy)}.${lane + 1}`, port }
}

export async function isReady(proxy: ProxyName): Promise<boolean> {
  const { host, port } = addressOf(proxy, 'plain')
  return (await fetch(`http://${host}:${port}/`)).status > 0
}

/** Writes what all proxies read. */
export function writeFiles(folder: string): void {
  mkdirSync(`${folder}/files/folder`, { recursive: true })
  for (const [name, bytes] of Object.entries(FILES)) {
    writeFileSync(`${folder}/files/${name}`, TEXT.slice(0, bytes))
    utimesSync(`${folder}/files/${name}`, 0, new Date('2020-12-01T10:00Z'))
  }
  writeFileSync(`${folder}/users`, 'ann:{PLAIN}secret\n')
  writeFileSync(`${folder}/htpasswd`, `ann:${hashSync('secret', 4)}\n`)
  const openssl = (line: string, ...more: string[]): Buffer =>
    execFileSync('openssl', [...line.split(' '), ...more], { cwd: folder, stdio: 'pipe' })
  const key = openssl('ecparam -name prime256v1 -genkey -noout')
  writeFileSync(`${folder}/key.pem`, key)
  const request = 'req -x509 -key key.pem -utf8 -addext subjectAltName=DNS:a.example'
  writeFileSync(`${folder}/own.pem`, `${openssl(request, '-subj', '/CN=a.example')}${key}`)
  for (const [i, subject] of SUBJECTS.entries()) {
    writeFileSync(`${folder}/${i}.pem`, `${openssl(`${request} -CA own.pem -subj`, subject)}${key}`)
  }
}

export function start(
  proxy: ProxyName,
  sites: readonly Site[],
  folder: string,
  checkout: string,
): ChildProcess {
  const doors = (names: readonly string[], lane = 0): Door[] =>
    names.flatMap((name) =>
      [false, true].map((isBalanced) => {
        const { host, port } = addressOf(proxy, isBalanced ? `${name} balanced` : name, lane)
        return { name, isBalanced, address: `${host}:${port}` }
      }),
    )
  const places = sites
    .filter((site) => site.proxy === proxy)
    .map(({ name, lane, ports }): Place => {
      const own = (name === 'spare' ? [DEAD, ...ports] : ports).map((port) => `127.0.0.1:${port}`)
      const servers = name === 'http2' ? [hopOf(proxy, lane)] : own
      return {
        ...(ROUTES[name] as Route),
        name,
        id: `${name}-${lane}`,
        servers,
        doors: doors([name], lane),
      }
    })
  const [http, tcp] = [places.filter((place) => !place.tcp), places.filter((place) => place.tcp)]
  const file = `${folder}/${PROXIES.indexOf(proxy)}.conf`
  const write = proxy === 'nginx' ? nginx : proxy === 'haproxy' ? haproxy : aries
  const hops = sites.filter(({ name }) => name === 'http2' && proxy === 'haproxy')
  writeFileSync(file, write(doors(HTTP_DOORS), http, tcp, file, proxy) + lines(hops, hop))
  const [command, ...args] = {
    nginx: ['nginx', '-p', folder, '-c', file],
    haproxy: ['haproxy', '-db', '-f', file],
  }[proxy as string] ?? [process.execPath, `${checkout}/src/cli/bin.js`, 'front', '--config', file]
  const child = spawn(command!, args, {
    cwd: folder,
    env: ENV,
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  leash(child)
  return child
}

type Door = { name: string; isBalanced: boolean; address: string }
type Place = Route & { name: string; id: string; servers: string[]; doors: Door[] }
const lines = <T>(items: T[], line: (item: T) => string): string => items.map(line).join('\n')

const hopOf = (proxy: ProxyName, lane: number) => `${addressOf(proxy, 'plain', lane).host}:${HOP}`
const hop = ({ proxy, lane, ports }: Site): string =>
  `listen hop-${ports[0]}\n bind ${hopOf(proxy, lane)} proto h2\n server s 127.0.0.1:${ports[0]}\n`

function nginx(doors: Door[], http: Place[], tcp: Place[]): string {
  const listen = ({ name, isBalanced, address }: Door): string =>
    `listen ${address} ${{ tls: 'ssl http2', h2c: 'http2' }[name] ?? ''} ${isBalanced ? 'proxy_protocol' : ''};`
  return `load_module ${STREAM_MODULE}; daemon off; master_process off; pid pid; error_log stderr emerg;
events { worker_connections 1000; }
http {
  ${lines(['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'], (kind) => `${kind}_temp_path ${kind};`)}
  access_log off; client_max_body_size 0; ignore_invalid_headers off; absolute_redirect off;
  proxy_http_version 1.1; proxy_buffering off; proxy_request_buffering off; proxy_buffer_size 16k; proxy_buffers 4 16k; proxy_redirect off;
  map $http_upgrade $connection_line { default upgrade; '' close; }
  proxy_set_header Connection $connection_line; proxy_set_header Upgrade $http_upgrade; proxy_set_header Host $http_host;
  proxy_set_header X-Subject $ssl_client_s_dn; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  set_real_ip_from 127.0.0.1; real_ip_header proxy_protocol; ssl_protocols TLSv1.2 TLSv1.3;
  ssl_certificate own.pem; ssl_certificate_key own.pem; ssl_client_certificate own.pem; ssl_verify_client optional;
  ${lines(http, ({ id, servers }) => `upstream ${id} { ${lines(servers, (at) => `server ${at} max_fails=0;`)} }`)}
  server {
    ${lines(doors, listen)}
    ${lines(http, ({ id, nginx }) => `location /${id}/ { ${nginx!.replace('$server', id)} }`)}
  }
}
stream {
  proxy_half_close on; set_real_ip_from 127.0.0.1;
  ${lines(tcp, ({ doors, servers, nginx }) => `server { ${lines(doors, listen)} proxy_pass ${servers[0]}; ${nginx} }`)}
}`
}

function haproxy(doors: Door[], http: Place[], tcp: Place[]): string {
  const options = {
    tls: 'ssl crt own.pem alpn h2,http/1.1 ca-file own.pem verify optional',
    h2c: 'proto h2',
  }
  const bind = ({ name, isBalanced, address }: Door): string =>
    `bind ${address} ${options[name as 'tls'] ?? ''} ${isBalanced ? 'accept-proxy' : ''}`
  const servers = ({ servers, haproxy }: Place): string =>
    lines(servers, (at) => `server s${at} ${at} ${haproxy}`)
  return `global\n nbthread 1\n maxconn 1000\n tune.bufsize 32768\n h1-accept-payload-with-any-method
userlist users\n user ann insecure-password secret
defaults\n mode http\n retries 0\n http-reuse never\n option accept-invalid-http-request
 ${lines(['connect', 'client', 'server'], (what) => `timeout ${what} 60s`)}
frontend clients\n ${lines(doors, bind)}\n option forwardfor
 http-request set-header X-Subject %[ssl_c_s_dn(,0,rfc2253)] if { ssl_c_used }
 use_backend %[path,field(2,/)]
${lines(http, (place) => `backend ${place.id}\n ${servers(place)}`)}
${lines(tcp, (place) => `listen ${place.id}\n mode tcp\n ${lines(place.doors, bind)}\n ${servers(place)}`)}\n`
}

function aries(doors: Door[], http: Place[], tcp: Place[], file: string, proxy: ProxyName): string {
  const front = { id: 'f1', host: addressOf(proxy, 'plain').host, gossip: GOSSIP, admin: ADMIN }
  writeFileSync(`${file}.map`, JSON.stringify({ cluster: 'beside', epoch: 1, fronts: [front] }))
  const balanced = (door: Door) =>
    door.isBalanced && { proxyProtocol: { from: ['127.0.0.1'], timeoutMs: 60_000 } }
  const clientAuth = { ca: 'own.pem', verify: 'optional', subjectHeader: 'X-Subject' }
  const options = {
    tls: { tls: { certificates: [{ cert: 'own.pem', key: 'own.pem' }], clientAuth } },
    h2c: { http2: true },
  }
  const listeners = tcp.flatMap(({ doors, servers, aries = {} }) => {
    const own = JSON.parse(JSON.stringify(aries).replace('$server', servers[0]!)) as object
    return doors.map((door) => ({
      tcp: door.address,
      upstreams: [`tcp://${servers[0]}`],
      ...own,
      ...balanced(door),
    }))
  })
  const routes = http.map(({ id, name, servers, aries, upstream, scheme = 'http' }) => {
    const isOwn = name === 'files' || name === 'redirect'
    const url = servers.map((at) => `${scheme}://${at}`)
    return { path: `/${id}/*`, ...(!isOwn && { upstreams: [{ url, ...upstream }] }), ...aries }
  })
  // The time limits are those of the peers, and a slow machine sheds nothing.
  return JSON.stringify({
    map: `${file}.map`,
    store: `sqlite:${file}.db`,
    front: {
      shards: 1,
      sockets: proxy === 'aries' ? 'auto' : 'node',
      headTimeoutMs: 60_000,
      shedLagMs: 60_000,
      trustedProxies: ['127.0.0.1'],
    },
    balance: { queueTimeoutMs: 60_000 },
    health: { intervalMs: 86_400_000, timeoutMs: 60_000 },
    outliers: { consecutive5xx: 0 },
    listeners: [
      ...doors.map((door) => ({
        http: door.address,
        ...options[door.name as 'tls'],
        ...balanced(door),
      })),
      ...listeners,
    ],
    routes,
  })
}
