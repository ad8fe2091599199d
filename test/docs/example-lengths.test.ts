/** Compares each file of `config/examples/` with a short one that does the same in HAProxy or nginx. */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { pair } from '../helpers/tls.ts'
import { ENV, lacking } from '../search/beside/proxies.ts'

const EXAMPLES = join(import.meta.dirname, '../../config/examples')

/** HAProxy warns without these. */
const timeouts = (idle = '1h') =>
  `timeout connect 5s\n timeout client ${idle}\n timeout server ${idle}`
const servers = (count: number, rest: string) =>
  Array.from({ length: count }, (_, i) => `server s${i + 1} 10.0.0.${i + 1}:${rest}`).join('\n')

const PEERS: Record<string, [program: 'haproxy' | 'nginx', text: string]> = {
  'broker.yaml': [
    'haproxy',
    `listen broker
      bind :::5672
      ${timeouts('3h')}
      tcp-request connection reject unless { src 10.0.0.0/8 fd00::/8 }
      balance source
      ${servers(2, '5672 check maxconn 2000')}
      server s3 10.0.1.1:5672 check backup`,
  ],
  'inner-outer.yaml': [
    'haproxy',
    `defaults
      mode http
      option forwardfor
      ${timeouts()}
    frontend outer
      bind :::80
      http-request deny status 404 if { path_beg /admin/ } || { path /metrics }
      default_backend app
    listen app
      bind 10.0.0.10:8080
      use_backend dashboard if { hdr(host),host_only dashboard.internal }
      option httpchk GET /ready
      ${servers(2, '3000 check')}
    backend dashboard
      server s3 10.0.0.3:3000 check`,
  ],
  'kubernetes-api.yaml': [
    'haproxy',
    `listen api
      bind :::6443
      ${timeouts()}
      log stdout local0
      option tcplog
      option httpchk GET /readyz
      http-check expect status 200
      default-server check check-ssl verify none
      ${servers(3, '6443')}`,
  ],
  'postgresql.yaml': [
    'haproxy',
    `defaults
      ${timeouts()}
      default-server check port 8008 on-marked-down shutdown-sessions
    listen primary
      bind :::5000
      option httpchk GET /primary
      http-check expect status 200
      ${servers(3, '5432')}
    listen replicas
      bind :::5001
      option httpchk GET /replica
      http-check expect status 200
      ${servers(3, '5432')}`,
  ],
  'web.yaml': [
    'nginx',
    `upstream app { server 10.0.0.1:3000; server 10.0.0.2:3000; }
    server { listen [::]:80 ipv6only=off; return 308 https://$host$request_uri; }
    server {
      listen [::]:443 ssl http2 ipv6only=off;
      ssl_certificate shop.pem; ssl_certificate_key shop.key;
      gzip on; gzip_types text/css application/javascript;
      proxy_set_header Host $http_host;
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_set_header X-Forwarded-Proto $scheme;
      location / { root public; try_files $uri @app; }
      location @app { proxy_pass http://app; proxy_cookie_flags ~ secure; }
    }`,
  ],
}

/** Neither comments nor blanks count. */
function lengthOf(text: string) {
  const lines = text
    .split('\n')
    .map((line) => line.replace(/#.*|\s/g, ''))
    .filter(Boolean)
  return { lines: lines.length, characters: lines.join('').length }
}

/** The main file around a site. `nginx -t` opens its listeners, so they become Unix sockets. */
const aroundSite = (site: string) => `pid pid; error_log stderr; events {} http { access_log off;
  ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`).join(' ')}
  ${site.replaceAll('[::]', 'unix').replaceAll(' ipv6only=off', '')} }`

for (const name of readdirSync(EXAMPLES)) {
  const [program, text] = PEERS[name]!
  t.test(
    `${name} is not longer than the same for ${program}`,
    { skip: lacking() ?? false },
    async (t) => {
      const { cert, key } = pair('shop')
      const conf = program === 'nginx' ? aroundSite(text) : `${text}\n`
      const cwd = t.testdir({ conf, 'shop.pem': cert, 'shop.key': key })
      const args = program === 'nginx' ? ['-t', '-p', cwd, '-c', 'conf'] : ['-c', '-f', 'conf']
      const { status, stderr } = spawnSync(program, args, { cwd, env: ENV, encoding: 'utf8' })
      t.equal(status, 0, `${program} accepts it`, { stderr })
      const [ours, theirs] = [lengthOf(readFileSync(join(EXAMPLES, name), 'utf8')), lengthOf(text)]
      for (const unit of ['lines', 'characters'] as const)
        t.ok(ours[unit] <= theirs[unit], `${ours[unit]} ${unit} against ${theirs[unit]}`)
    },
  )
}
