/** The balancers of the benchmark `balance`. Each has its defaults and a plain list of servers, unless it is tuned. */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { stringify } from 'yaml'
import { leash } from '../../../test/helpers/leash.ts'
import { BESIDE } from '../../beside.ts'
import { nginxOpening, write } from '../../front/configs.ts'
import { commandEnv, isCommand, stopProcess, untilListening } from '../../front/pinned.ts'
import { progress } from '../../report.ts'

export const ARIES = 'aries'

export interface Contender {
  /** Stable, because it identifies the figures of `--json`. */
  readonly name: string
  /** The folder with the code of an Aries. Absent for a rival. */
  readonly checkout?: string
  /** Writes the configuration of one instance and returns its command line. */
  command(setup: Setup): string[]
}

interface Setup {
  readonly folder: string
  /** Free ports. Clients connect to the first. */
  readonly ports: readonly number[]
  readonly servers: readonly number[]
  readonly shards: number
}

/** Settings beyond the defaults: for all servers together, and for the one with that index. */
interface Tuning<Settings> {
  readonly common: Settings
  server(index: number): Settings
}

const UNTUNED: Tuning<string> = { common: '', server: () => '' }

/** What a run uses, and the functions that end it. */
export interface Stage {
  readonly folder: string
  readonly shards: number
  /** Free ports that nothing else in the run gets. */
  ports(count: number): Promise<number[]>
  defer(stop: () => unknown): void
}

export function aries(
  name = ARIES,
  checkout = fileURLToPath(new URL('../../../', import.meta.url)),
  tuning?: Tuning<object>,
): Contender {
  return {
    name,
    checkout,
    command({ folder, ports: [http, gossip, admin], servers, shards }) {
      const fronts = [{ id: 'f1', host: '127.0.0.1', gossip, admin }]
      write(
        join(folder, 'cluster.yaml'),
        stringify({ cluster: 'bench', epoch: 1, nodes: [], fronts }),
      )
      const urls = servers.map((port) => `http://127.0.0.1:${port}`)
      const upstreams = tuning ? urls.map((url, i) => ({ url, ...tuning.server(i) })) : urls
      const config = stringify({
        listeners: [{ http: `127.0.0.1:${http}` }],
        routes: [{ path: '/*', upstreams, ...tuning?.common }],
        front: { shards },
        log: { level: 'error' },
      })
      const file = write(join(folder, 'aries.yaml'), config)
      return [process.execPath, join(checkout, 'src/cli/bin.js'), 'front', '--config', file]
    },
  }
}

export function haproxy(balance: string, tuning = UNTUNED): Contender {
  return {
    name: balance,
    command({ folder, ports, servers, shards }) {
      const config = `global
  nbthread ${shards}
  maxconn 4096
defaults
  mode http
  option redispatch
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen http
  bind 127.0.0.1:${ports[0]}
  balance ${balance}
  ${tuning.common}
${servers.map((port, i) => `  server s${i} 127.0.0.1:${port} check ${tuning.server(i)}`).join('\n')}
`
      // Quiet: it would report each server that goes down.
      return ['haproxy', '-db', '-q', '-f', write(join(folder, 'haproxy.cfg'), config)]
    },
  }
}

export function nginx(tuning = UNTUNED): Contender {
  return {
    name: 'nginx',
    command({ folder, ports, servers, shards }) {
      const config = `${nginxOpening(folder, `${shards}`)}
  upstream servers {
    zone servers 1m; least_conn; keepalive 256;
    ${servers.map((port, i) => `server 127.0.0.1:${port} ${tuning.server(i)};`).join(' ')}
  }
  server {
    listen 127.0.0.1:${ports[0]} reuseport;
    location / {
      proxy_pass http://servers; proxy_http_version 1.1; proxy_set_header Connection '';
      proxy_buffering off; ${tuning.common}
    }
  }
}
`
      return ['nginx', '-p', folder, '-c', write(join(folder, 'nginx.conf'), config)]
    },
  }
}

const RIVALS = {
  haproxy: ['leastconn', 'random', 'roundrobin'].map((balance) => haproxy(balance)),
  nginx: [nginx()],
}

/** Aries first, and the rivals that are installed. Prints how to install the others. */
export function findContenders(beside?: string): Contender[] {
  const rivals = Object.entries(RIVALS).flatMap(([program, contenders]) => {
    if (isCommand(program)) return contenders
    progress(`continuing without ${program}, which is not installed: apt-get install ${program}`)
    return []
  })
  return [aries(), ...(beside === undefined ? [] : [aries(BESIDE, beside)]), ...rivals]
}

/** Starts one instance before `servers` and returns its port. */
export async function startBalancer(
  contender: Contender,
  servers: readonly number[],
  stage: Stage,
): Promise<number> {
  const ports = await stage.ports(3)
  const folder = mkdtempSync(join(stage.folder, `${contender.name}-`))
  const command = contender.command({ folder, ports, servers, shards: stage.shards })
  await untilListening(
    startProgram(command, stage),
    ports[0]!,
    contender.checkout ? ports[2] : undefined,
  )
  return ports[0]!
}

/** The program ends with the run. */
export function startProgram(
  [file, ...args]: readonly string[],
  stage: Stage,
  env: NodeJS.ProcessEnv = {},
): ChildProcess {
  const child = spawn(file!, args, {
    stdio: ['ignore', 'ignore', 'inherit'],
    env: { ...commandEnv(), ...env },
  })
  leash(child)
  stage.defer(() => stopProcess(child))
  return child
}
