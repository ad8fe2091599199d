/** What new clients see while a proxy in 256 MiB has a trouble. One that exits is started again, as by systemd. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { MAIN } from '../test/helpers/aries.ts'
import { ask } from '../test/helpers/ask.ts'
import { Cgroup } from '../test/helpers/cgroups.ts'
import { signalTree } from '../test/helpers/exit.ts'
import { leash } from '../test/helpers/leash.ts'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { enterOwnNetwork } from './own-network.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const SITE = 'http://127.0.0.1:8080'
const CLIENTS = { count: 100, intervalMs: 50, timeoutMs: 15_000 }
const RESTART_MS = 100

const PROXIES = {
  Aries: {
    command: [process.execPath, MAIN, 'front', '--supervise', '--config'],
    config: `listeners: [{ http: 127.0.0.1:8080 }]
front: { shards: 1 }
accessLog: { file: stdout }
routes: [{ path: /*, upstreams: [http://127.0.0.1:3000], compress: {} }]
`,
  },
  HAProxy: {
    command: ['haproxy', '-W', '-f'],
    config: `global
  maxconn 4000
listen site
  mode http
  bind 127.0.0.1:8080
  timeout connect 20s
  timeout client 5m
  timeout server 5m
  log stdout local0
  option httplog
  compression algo gzip
  server a 127.0.0.1:3000
`,
  },
}

interface Scene {
  readonly parent: ChildProcess
  readonly file: string
  readonly sockets: Socket[]
}

function signalServing({ parent }: Scene, signal: NodeJS.Signals): void {
  const pid = execFileSync('pgrep', ['-n', '-P', String(parent.pid)], { encoding: 'utf8' })
  process.kill(Number(pid), signal)
}

async function downloadSlowly({ sockets }: Scene, count: number): Promise<void> {
  while (sockets.length < count) {
    const socket = connect(8080, '127.0.0.1')
      .on('error', () => {})
      .pause()
    socket.write('GET /large HTTP/1.1\r\nHost: a\r\nAccept-Encoding: gzip, zstd\r\n\r\n')
    sockets.push(socket)
    if (sockets.length % 20 === 0) await sleep(50)
  }
}

const TROUBLES: Record<string, (scene: Scene) => void | Promise<void>> = {
  'nobody reads the log': async ({ parent }) => {
    parent.stdout!.pause()
    parent.stderr!.pause()
    for (let i = 0; i < 500; i++) await ask(SITE, `/${'a'.repeat(900)}`)
  },
  'the serving process is killed': (scene) => signalServing(scene, 'SIGKILL'),
  'the same, with a typo in the file': (scene) => {
    appendFileSync(scene.file, 'typo: 1\n')
    signalServing(scene, 'SIGKILL')
  },
  'the serving process is frozen': (scene) => signalServing(scene, 'SIGSTOP'),
  '300 stalled downloads': (scene) => downloadSlowly(scene, 300),
  '3,000 stalled downloads': (scene) => downloadSlowly(scene, 3_000),
}

async function sendClients(): Promise<{ failed: number; slowestMs: number }> {
  const send = async (_: unknown, i: number): Promise<number[]> => {
    await sleep((i + 1) * CLIENTS.intervalMs)
    const startMs = performance.now()
    const signal = AbortSignal.timeout(CLIENTS.timeoutMs)
    const response = await ask(SITE, '/', { signal }).catch(() => undefined)
    return response?.status === 200 ? [performance.now() - startMs] : []
  }
  const times = (await Promise.all(Array.from({ length: CLIENTS.count }, send))).flat()
  return { failed: CLIENTS.count - times.length, slowestMs: Math.max(0, ...times) }
}

async function measure(trouble: string, proxy: keyof typeof PROXIES) {
  const folder = mkdtempSync(join(tmpdir(), 'aries-troubles-'))
  const file = join(folder, 'proxy.yaml')
  writeFileSync(file, PROXIES[proxy].config)
  const group = new Cgroup('troubles')
  group.limitMemory(256 * 2 ** 20)
  const [program, ...args] = [...group.on, ...PROXIES[proxy].command, file]
  const start = (): ChildProcess => {
    const child = spawn(program, args, { cwd: folder })
    leash(child)
    child.stdout.resume()
    child.stderr.resume()
    return child
  }
  let parent = start()
  const hasEnded = (): boolean => (parent.exitCode ?? parent.signalCode) !== null
  const restarts = setInterval(() => {
    if (hasEnded()) parent = start()
  }, RESTART_MS)
  const sockets: Socket[] = []
  try {
    const ready = proxy === 'Aries' ? 'http://127.0.0.1:7300' : SITE
    await until(`${proxy} is ready`, async () => (await ask(ready, '/readyz')).status === 200)
    await TROUBLES[trouble]!({ parent, file, sockets })
    const row = {
      trouble,
      proxy,
      ...(await sendClients()),
      memoryMb: group.memoryBytes / 2 ** 20,
      killed: group.killed,
    }
    progress(JSON.stringify(row))
    return row
  } finally {
    clearInterval(restarts)
    if (!hasEnded()) signalTree(parent.pid!, 'SIGKILL')
    for (const stream of [...sockets, parent.stdout!, parent.stderr!]) stream.destroy()
    await until('its processes have ended', () => {
      group.remove()
      return true
    })
    rmSync(folder, { recursive: true })
  }
}

async function run({ rounds }: RunOptions): Promise<Outcome> {
  await enterOwnNetwork()
  // The buffers of slow links, in this network only. Those of loopback would take a whole response.
  execFileSync('ip', ['link', 'set', 'lo', 'mtu', '1500'])
  for (const name of ['tcp_wmem', 'tcp_rmem'])
    writeFileSync(`/proc/sys/net/ipv4/${name}`, '4096 16384 65536')
  const large = Buffer.from(randomBytes(1_000_000).toString('hex'))
  const origin = createServer({ keepAliveTimeout: 0 }, ({ url }, response) => {
    response.setHeader('content-type', 'text/plain').end(url === '/large' ? large : 'hello')
  }).listen(3000, '127.0.0.1', 4_096)
  const rows = await inRounds(rounds, async () => {
    const round = []
    for (const trouble of Object.keys(TROUBLES))
      round.push(await measure(trouble, 'Aries'), await measure(trouble, 'HAProxy'))
    return round
  })
  origin.close().closeAllConnections()
  const table = formatTable(rows, [
    { key: 'trouble', title: 'trouble' },
    { key: 'proxy', title: 'proxy' },
    { key: 'failed', title: 'failed' },
    { key: 'slowestMs', title: 'slowest success, ms' },
    { key: 'memoryMb', title: 'MiB' },
    { key: 'killed', title: 'killed for memory' },
  ])
  const isKilled = rows.some(({ proxy, killed }) => proxy === 'Aries' && killed > 0)
  return { rows, faults: isKilled ? ['a front ran out of memory'] : [], paragraphs: [table] }
}

await runBenchmark<RunOptions>({ rounds: 1, quick: { rounds: 1 }, run })
