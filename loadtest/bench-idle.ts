/** What a machine with one copy of Express uses at rest: with a front and a node, and with nginx and pm2. */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import { stringify } from 'yaml'
import { isOk } from '../test/contract/releases/fleet.ts'
import { cleanEnv, MAIN } from '../test/helpers/aries.ts'
import { leash } from '../test/helpers/leash.ts'
import { until } from '../test/helpers/until.ts'
import { writeFiles } from '../test/helpers/write-files.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { nginxOpening } from './front/configs.ts'
import { commandEnv, stopProcess } from './front/pinned.ts'
import { secondsOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { PEERS_FOLDER } from './peer-modules.ts'
import { cpuBetween, cpuOf, pssMb, treeOf } from './processes.ts'
import { formatTable } from './report.ts'
import { inRounds } from './rounds.ts'

const PM2 = { pm2: '7.1.5' }
/** After a start, until the warm-up is over and V8 has given its memory back. */
const SETTLE_MS = 40_000
const PORTS = { aries: 8080, nginx: 8081, express: 8082 }
const SERVER = `require('express')().get('/', (_, response) => response.json({ hello: 'world' })).listen(process.env.PORT)`

interface Options extends RunOptions {
  readonly seconds: number
}

function writeProject(folder: string): void {
  buildSync({
    stdin: { contents: SERVER, resolveDir: import.meta.dirname },
    outfile: join(folder, 'server.cjs'),
    bundle: true,
    platform: 'node',
  })
  const host = '127.0.0.1'
  writeFiles(folder, {
    'cluster.yaml': stringify({
      cluster: 'idle',
      epoch: 1,
      nodes: [{ id: 'n1', host, gossip: 7101, data: 7201, admin: 7301 }],
      fronts: [{ id: 'f1', host, gossip: 7100, admin: 7300 }],
    }),
    'aries.yaml': stringify({
      store: 'sqlite:aries.db',
      listeners: [{ http: `${host}:${PORTS.aries}` }],
      routes: [{ path: '/*', command: ['node', 'server.cjs'] }],
    }),
    'nginx.conf': `${nginxOpening(folder, 'auto')}
  server { listen ${host}:${PORTS.nginx}; location / { proxy_pass http://${host}:${PORTS.express}; } }
}`,
  })
}

function startAll(folder: string): Record<string, ChildProcess> {
  const start = (env: NodeJS.ProcessEnv, program: string, ...args: string[]): ChildProcess => {
    const child = spawn(program, args, { cwd: folder, env, stdio: 'ignore' })
    leash(child)
    return child
  }
  const ariesEnv = cleanEnv({ NODE_COMPILE_CACHE: join(folder, 'cache') })
  const pm2Env = cleanEnv({ PM2_HOME: join(folder, 'pm2'), PORT: `${PORTS.express}` })
  const pm2 = join(PEERS_FOLDER, 'node_modules/pm2/bin/pm2-runtime')
  return {
    'Aries, front': start(ariesEnv, process.execPath, MAIN, 'front'),
    'Aries, node': start(ariesEnv, process.execPath, MAIN, 'node', '--id', 'n1'),
    nginx: start(commandEnv(), 'nginx', '-c', join(folder, 'nginx.conf')),
    pm2: start(pm2Env, process.execPath, pm2, 'server.cjs'),
  }
}

/** pm2 runs the program through a module of its own, and gives the process the program's name. */
function isExpress(pid: number): boolean {
  return /^node.\S*server\.cjs/.test(readFileSync(`/proc/${pid}/cmdline`, 'utf8'))
}

async function round({ seconds }: Options) {
  const folder = mkdtempSync(join(tmpdir(), 'aries-idle-'))
  writeProject(folder)
  const started = startAll(folder)
  try {
    for (const port of [PORTS.aries, PORTS.nginx])
      await until(`port ${port} answers`, () => isOk(port, '/').catch(() => false))
    await sleep(SETTLE_MS)
    const parts = Object.entries(started).flatMap(([part, child]) => {
      const { own = [], express } = Object.groupBy(treeOf([child.pid!]), (pid) =>
        isExpress(pid) ? 'express' : 'own',
      )
      const below = express ? [{ part: `Express below ${part}`, pids: express }] : []
      return [{ part, pids: own }, ...below]
    })
    const before = parts.map(({ pids }) => cpuOf(pids))
    await sleep(1_000 * seconds)
    return parts.map(({ part, pids }, i) => ({
      part,
      processes: pids.length,
      memoryMb: pssMb(pids),
      percent: cpuBetween(before[i]!, cpuOf(pids), 10_000 * seconds).cpuUs,
    }))
  } finally {
    await Promise.all(Object.values(started).map(stopProcess))
    rmSync(folder, { recursive: true, force: true })
  }
}

async function run(options: Options): Promise<Outcome> {
  await enterOwnNetwork(PM2)
  const rows = await inRounds(options.rounds, () => round(options))
  const table = formatTable(rows, [
    { key: 'part', title: 'part' },
    { key: 'processes', title: 'processes' },
    { key: 'memoryMb', title: 'MiB (PSS)', spread: true },
    { key: 'percent', title: '% of a core', digits: 2, spread: true },
  ])
  return { rows, paragraphs: [table], faults: [] }
}

await runBenchmark<Options>({
  options: [secondsOption(20)],
  rounds: 3,
  quick: { rounds: 1 },
  run,
})
