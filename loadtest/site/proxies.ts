/** Five reverse proxies as people run them: HTTPS, HTTP/2, an access log, one thread. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { CERTIFICATE, nginxOpening } from '../front/configs.ts'

export const ARIES = [
  process.execPath,
  fileURLToPath(new URL('../../src/cli/bin.js', import.meta.url)),
]

export interface Site {
  readonly folder: string
  readonly port: number
  /** Of Aries. */
  readonly gossip: number
  readonly admin: number
  /** `host:port` */
  readonly origins: readonly string[]
}

export interface ReverseProxy {
  readonly name: string
  /** The command that prints its version. Absent: it is Aries. */
  readonly version?: readonly [program: string, argument: string]
  command(site: Site): string[]
}

const { cert, key } = CERTIFICATE

function write({ folder }: Site, name: string, content: string | object): string {
  const file = join(folder, name)
  writeFileSync(file, typeof content === 'string' ? content : JSON.stringify(content))
  return file
}

/** `program`: the command `aries`. */
export function aries(site: Site, program = ARIES): string[] {
  const { port, gossip, admin, origins } = site
  const fronts = [{ id: 'f1', host: '127.0.0.1', gossip, admin }]
  const config = write(site, 'aries.yaml', {
    map: write(site, 'cluster.yaml', { cluster: 'site', epoch: 1, fronts }),
    log: { level: 'error' },
    front: { shards: 1 },
    accessLog: { file: './access.log', format: 'combined' },
    listeners: [{ http: `127.0.0.1:${port}`, tls: { certificates: [CERTIFICATE] } }],
    routes: [{ path: '/*', upstreams: origins.map((origin) => `http://${origin}`) }],
  })
  return [...program, 'front', '--config', config]
}

function haproxy(site: Site): string[] {
  const pem = write(site, 'site.pem', `${readFileSync(cert, 'utf8')}${readFileSync(key, 'utf8')}`)
  const config = `global
  nbthread 1
  maxconn 2000
  log stdout format raw local0
listen site
  mode http
  bind 127.0.0.1:${site.port} ssl crt ${pem} alpn h2,http/1.1
  log global
  option httplog
  option forwardfor
  http-reuse always
  balance leastconn
  timeout connect 5s
  timeout client 1m
  timeout server 1m
${site.origins.map((origin, i) => `  server origin${i} ${origin}\n`).join('')}`
  const files = [write(site, 'haproxy.cfg', config), join(site.folder, 'access.log')]
  return ['sh', '-c', 'exec haproxy -db -f "$0" > "$1"', ...files]
}

function nginx(site: Site): string[] {
  const config = `${nginxOpening(site.folder, '1')}
  upstream origins {
    least_conn; keepalive 512; keepalive_requests 1000000000;
    ${site.origins.map((origin) => `server ${origin};`).join(' ')}
  }
  server {
    listen 127.0.0.1:${site.port} ssl http2;
    ssl_protocols TLSv1.3; ssl_certificate ${cert}; ssl_certificate_key ${key};
    access_log access.log combined buffer=64k;
    proxy_http_version 1.1; proxy_buffers 8 32k;
    proxy_set_header Connection ""; proxy_set_header X-Forwarded-For $remote_addr;
    location / { proxy_pass http://origins; }
  }
}`
  return ['nginx', '-p', site.folder, '-c', write(site, 'nginx.conf', config)]
}

function caddy(site: Site): string[] {
  const { folder, port, origins } = site
  const proxy = {
    handler: 'reverse_proxy',
    upstreams: origins.map((dial) => ({ dial })),
    load_balancing: { selection_policy: { policy: 'least_conn' } },
    transport: { protocol: 'http', keep_alive: { max_idle_conns_per_host: 512 } },
  }
  const server = {
    listen: [`127.0.0.1:${port}`],
    protocols: ['h1', 'h2'],
    automatic_https: { disable: true },
    tls_connection_policies: [{ certificate_selection: { any_tag: ['site'] } }],
    logs: {},
    routes: [{ handle: [proxy] }],
  }
  const config = write(site, 'caddy.json', {
    admin: { disabled: true, config: { persist: false } },
    storage: { module: 'file_system', root: folder },
    logging: {
      logs: {
        default: { writer: { output: 'file', filename: join(folder, 'access.log'), roll: false } },
      },
    },
    apps: {
      tls: {
        disable_ocsp_stapling: true,
        certificates: { load_files: [{ certificate: cert, key, tags: ['site'] }] },
      },
      http: { servers: { server } },
    },
  })
  return ['env', `XDG_DATA_HOME=${folder}`, 'caddy', 'run', '--config', config]
}

function traefik(site: Site): string[] {
  const servers = site.origins.map((origin) => ({ url: `http://${origin}` }))
  const filename = write(site, 'routes.yaml', {
    tls: { stores: { default: { defaultCertificate: { certFile: cert, keyFile: key } } } },
    http: {
      routers: { site: { rule: 'PathPrefix(`/`)', service: 'origins', tls: {} } },
      services: { origins: { loadBalancer: { servers } } },
    },
  })
  const config = write(site, 'traefik.yaml', {
    global: { checkNewVersion: false, sendAnonymousUsage: false },
    entryPoints: { site: { address: `127.0.0.1:${site.port}` } },
    serversTransport: { maxIdleConnsPerHost: 512 },
    accessLog: { filePath: join(site.folder, 'access.log'), bufferingSize: 100 },
    providers: { file: { filename } },
  })
  return ['traefik', `--configFile=${config}`]
}

export const PROXIES: readonly ReverseProxy[] = [
  { name: 'Aries', command: aries },
  { name: 'HAProxy', version: ['haproxy', '-v'], command: haproxy },
  { name: 'nginx', version: ['nginx', '-v'], command: nginx },
  { name: 'Caddy', version: ['caddy', 'version'], command: caddy },
  { name: 'Traefik', version: ['traefik', 'version'], command: traefik },
]
