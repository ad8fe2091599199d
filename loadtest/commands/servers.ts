/** The copies of the benchmark `commands`, and the other proxies in front of them. */
import { execFileSync, spawn } from 'node:child_process'
import { join } from 'node:path'
import { buildSync } from 'esbuild'
import { stringify } from 'yaml'
import type { Copy } from '../../test/contract/commands/shop.ts'
import type { Site } from '../../test/contract/commands/site.ts'
import { cleanEnv, MAIN } from '../../test/helpers/aries.ts'
import { leash } from '../../test/helpers/leash.ts'
import { writeFiles } from '../../test/helpers/write-files.ts'
import { nginxOpening } from '../front/configs.ts'
import { commandEnv, stopProcess } from '../front/pinned.ts'
import { COMMANDS, LAYOUT, PORTS, type ProxyName } from './cases.ts'

const FRONT = { shards: 1 }
/** Where nginx decrypts for the copy of `all` on its machine. */
const TLS_PORT = 8443
const KEPT = 'keepalive 256; keepalive_requests 1000000000;'
/** Without an ETag for the large answer, whose hash would cost more than any proxy. */
const SERVER = `const large = Buffer.alloc(1e6, 'x')
const small = (request, response) => response.json({ hello: request.params.place })
require('express')()
  .get('/:place/small', small)
  .get('/:place/closing', (request, response) => small(request, response.set('connection', 'close')))
  .get('/:place/large', (request, response) => response.end(large))
  .listen(process.env.PORT)`

export async function pushExpress(site: Site): Promise<Copy[]> {
  const { fleet } = site
  buildSync({
    stdin: { contents: SERVER, resolveDir: import.meta.dirname },
    outfile: join(fleet.project, 'server.cjs'),
    bundle: true,
    platform: 'node',
  })
  const commands = Object.entries(COMMANDS)
  const settings = {
    front: FRONT,
    listeners: [{ http: `0.0.0.0:${PORTS['Aries, command']}` }],
    backends: Object.fromEntries(
      commands.map(([name, where]) => [name, { command: ['node', 'server.cjs'], ...where }]),
    ),
    routes: commands.map(([name]) => ({ path: `/${name}/*`, backend: name })),
  }
  site.configure(settings, 'all')
  await fleet.push()
  const { near, far, all } = COMMANDS
  return site.settled(near.copies + far.copies + all.copies * LAYOUT.length)
}

/** Starts a front with upstreams on the first machine, and nginx on each. Returns their processes. */
export function startOthers(
  site: Site,
  copies: readonly Copy[],
  teardown: (end: () => unknown) => void,
): Record<Exclude<ProxyName, 'Aries, command'>, number[]> {
  const start = (i: number, env: NodeJS.ProcessEnv, ...command: string[]): number => {
    const [program, ...args] = [...site.machines.on(i), ...command]
    const child = spawn(program!, args, { cwd: folderOf(site, i), env, stdio: 'ignore' })
    leash(child)
    teardown(() => stopProcess(child))
    return child.pid!
  }
  const nginx = LAYOUT.map((_, i) =>
    start(i, commandEnv(), 'nginx', '-c', writeNginx(site, copies, i)),
  )
  writeFiles(folderOf(site, 0), {
    'cluster.yaml': stringify({
      cluster: 'upstreams',
      epoch: 1,
      fronts: [{ id: 'f1', host: '127.0.0.1', gossip: 7110, admin: 7310 }],
    }),
    'aries.yaml': stringify({
      front: FRONT,
      listeners: [{ http: `${site.host}:${PORTS['Aries, upstreams']}` }],
      routes: Object.keys(COMMANDS).map((name) => ({
        path: `/${name}/*`,
        upstreams: addressesOf(site, copies, name, 0).map((each) => `http://${each}`),
      })),
    }),
  })
  const front = start(0, cleanEnv({ ARIES_WARM_UP: 'off' }), process.execPath, MAIN, 'front')
  return { 'Aries, upstreams': [front], nginx, 'nginx with TLS': nginx }
}

function folderOf({ fleet }: Site, machine: number): string {
  return join(fleet.root, `others${machine}`)
}

/** The copies of a command, as the machine `from` reaches them. */
function addressesOf(site: Site, copies: readonly Copy[], name: string, from: number): string[] {
  return copies
    .filter(({ command }) => command === name)
    .map(({ node, port }) => {
      const i = LAYOUT.findIndex((ids) => ids.includes(node))
      return `${i === from ? '127.0.0.1' : site.machines.address(i)}:${port}`
    })
}

/**
 * Returns the path of the file. With TLS, each nginx sends a third of the requests directly to the copy on its machine,
 * and the others to the nginx of another machine, because the servers of one upstream cannot differ in their scheme.
 */
function writeNginx(site: Site, copies: readonly Copy[], i: number): string {
  const folder = folderOf(site, i)
  const names = Object.keys(COMMANDS)
  const upstream = (name: string, addresses: readonly string[]): string =>
    `upstream ${name} { least_conn; ${addresses.map((each) => `server ${each};`).join(' ')} ${KEPT} }`
  const own = addressesOf(site, copies, 'all', i).filter((each) => each.startsWith('127.'))
  const peers = LAYOUT.flatMap((_, at) =>
    at === i ? [] : `${site.machines.address(at)}:${TLS_PORT}`,
  )
  writeFiles(folder, {
    'nginx.conf': `${nginxOpening(folder, '1')}
  ${names.map((name) => upstream(name, addressesOf(site, copies, name, i))).join('\n  ')}
  ${upstream('own', own)}
  ${upstream('peers', peers)}
  split_clients $request_id $way { 33.33% http://own; * https://peers; }
  proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $http_host;
  proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_set_header X-Forwarded-Proto $scheme;
  proxy_max_temp_file_size 0; proxy_buffers 8 64k; proxy_buffer_size 64k;
  server {
    listen ${PORTS.nginx} backlog=1024;
    ${names.map((name) => `location /${name}/ { proxy_pass http://${name}; }`).join(' ')}
  }
  server { listen ${PORTS['nginx with TLS']} backlog=1024; location / { proxy_pass $way; } }
  server {
    listen ${TLS_PORT} ssl backlog=1024; ssl_certificate ${folder}/cert.pem; ssl_certificate_key ${folder}/key.pem;
    location / { proxy_pass http://own; }
  }
}`,
  })
  const certificate = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench'
  execFileSync('openssl', [...certificate.split(' '), '-keyout', 'key.pem', '-out', 'cert.pem'], {
    cwd: folder,
    stdio: 'ignore',
  })
  return join(folder, 'nginx.conf')
}
