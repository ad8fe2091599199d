/** The proxies of the benchmark `front`, each in its own process on the same core. */
import type { ChildProcess } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { whyNoRing } from '../../src/net/ring/probe.ts'
import { freePorts } from '../../test/helpers/ports.ts'
import { BESIDE } from '../beside.ts'
import { installModules } from '../peer-modules.ts'
import { progress } from '../report.ts'
import type { Case } from './cases.ts'
import { type Ports, type Setup, writeAries, writeHaproxy, writeNginx } from './configs.ts'
import type { NodeProxy } from './node-proxy-child.ts'
import { forkPinned, isCommand, PROXY_CORE, spawnPinned, untilListening } from './pinned.ts'

export interface Contender {
  /** Stable, because it identifies the rows of `--json`. */
  readonly name: string
  start(setup: Setup): Promise<ChildProcess>
  /** Whether the proxy supports the case. */
  serves(what: Case): boolean
}

const NGINX_STREAM_MODULES = [
  '/usr/lib/nginx/modules/ngx_stream_module.so',
  '/usr/share/nginx/modules/ngx_stream_module.so',
]
const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const NODE_PROXY = fileURLToPath(new URL('./node-proxy-child.ts', import.meta.url))
const VERSIONS = { fastify: '5.12.8', '@fastify/http-proxy': '11.6.3' }

const haproxy: Contender = {
  name: 'haproxy',
  start: (setup) => listening(['haproxy', '-db', '-f', writeHaproxy(setup)], setup.ports),
  serves: ({ isFile }) => !isFile,
}

const stream = NGINX_STREAM_MODULES.find((file) => existsSync(file))

const nginx: Contender = {
  name: 'nginx',
  start(setup) {
    const command = ['nginx', '-p', setup.folder, '-c', writeNginx(setup, stream)]
    return listening(command, setup.ports)
  },
  serves: ({ listener }) => listener !== 'tcp' || stream !== undefined,
}

/** `checkout`: the folder with the code to run. `front`: settings that differ from the defaults. */
function ariesOf(name: string, checkout: string, front: object = {}): Contender {
  return {
    name,
    start: (setup) => startAries(setup, front, checkout),
    serves: () => true,
  }
}

/** Whether Aries uses io_uring by default here. */
const hasRing = whyNoRing() === undefined
const ON_NODE = "aries on Node's sockets"
/** The names of Aries with each kind of sockets. */
export const NAMES = hasRing ? { ring: 'aries', node: ON_NODE } : { ring: undefined, node: 'aries' }

/** A second copy of Aries. */
export const TWIN = 'aries again'

export async function startAries(
  setup: Setup,
  front: object,
  checkout = ROOT,
): Promise<ChildProcess> {
  const own = await freePorts(5)
  const main = join(checkout, 'src/cli/bin.js')
  const command = [process.execPath, main, 'front', '--config', writeAries(setup, own, front)]
  return untilListening(spawnPinned(PROXY_CORE, command), setup.ports.http, own[4])
}

function ofNode(name: string, proxy: NodeProxy, serves: Contender['serves']): Contender {
  return {
    name,
    async start(setup) {
      const { child } = await forkPinned(PROXY_CORE, NODE_PROXY, [JSON.stringify([proxy, setup])])
      return child
    },
    serves,
  }
}

const HTTP1_ONLY = ({ speaks, isFile }: Case): boolean =>
  speaks !== 'echo' && speaks !== 'h2' && !isFile

/**
 * The proxies that are installed. Prints how to install the others. `names`: only these. `beside`: another checkout,
 * which runs in any case.
 */
export function findContenders(names?: readonly string[], beside?: string): Contender[] {
  const isWanted = ({ name }: Pick<Contender, 'name'>): boolean => names?.includes(name) ?? true
  const fastify = { name: '@fastify/http-proxy' }
  const native = [haproxy, nginx].filter(isWanted).filter(({ name }) => {
    if (isCommand(name)) return true
    progress(
      `continuing without ${name}, which is not installed: apt-get install nginx libnginx-mod-stream haproxy`,
    )
    return false
  })
  const hasFastify =
    isWanted(fastify) && installModules(VERSIONS).length === Object.keys(VERSIONS).length
  const all = [
    ...native,
    ariesOf('aries', ROOT),
    ...(hasRing ? [ariesOf(ON_NODE, ROOT, { sockets: 'node' })] : []),
    ...(hasFastify
      ? [
          ofNode(
            '@fastify/http-proxy',
            'fastify',
            ({ speaks, isFile }) => speaks !== 'echo' && !isFile,
          ),
        ]
      : []),
    ofNode('http-proxy with agent', 'http-proxy with agent', HTTP1_ONLY),
    ofNode('http-proxy', 'http-proxy', HTTP1_ONLY),
    ofNode('bytes unread', 'bytes unread', ({ name }) =>
      ['small', 'new connection', 'h2'].includes(name),
    ),
  ].filter(isWanted)
  if (isWanted({ name: 'aries' })) all.push(ariesOf(TWIN, ROOT))
  if (beside !== undefined) all.push(ariesOf(BESIDE, beside))
  return all
}

function listening(command: readonly string[], ports: Ports): Promise<ChildProcess> {
  return untilListening(spawnPinned(PROXY_CORE, command), ports.http)
}
