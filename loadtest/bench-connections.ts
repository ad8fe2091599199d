/**
 * `npm run bench -- connections`: the memory that idle clients cost a front with one shard. The
 * clients are connections that stay open after one request, and open WebSockets. Compares the
 * memory of the whole process before and with them. Exits with 1 when a client was disconnected, or
 * gets no answer afterwards.
 */
import { execFileSync } from 'node:child_process'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { AriesFront } from './front/aries.ts'
import { countOption } from './options.ts'
import { type Cpu, meterCpu } from './processes.ts'
import { type Column, cpuColumns, formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const ASKED_MB = 120
/** Connections opened at the same time. */
const BATCH = 200
/** Files that a front has open besides clients and their targets. */
const FILES_BESIDES = 500
const SETTLE_MS = 10_000

interface Options extends RunOptions {
  readonly connections: number
}

/** The CPU time is that of the front, to accept a client and answer its first request. */
interface Row extends Cpu {
  readonly clients: 'keep-alive' | 'WebSocket'
  readonly count: number
  readonly emptyMb: number
  readonly fullMb: number
  readonly addedMb: number
  /** Memory for each client. */
  readonly bytes: number
  readonly bad: number
}

const COLUMNS: readonly Column<Row>[] = [
  { key: 'clients', title: 'idle clients' },
  { key: 'count', title: 'count' },
  { key: 'emptyMb', title: 'MB without' },
  { key: 'fullMb', title: 'MB with' },
  { key: 'addedMb', title: 'MB added' },
  { key: 'bytes', title: 'B each', spread: true },
  ...cpuColumns('client'),
  { key: 'bad', title: 'bad' },
]

const GET = 'GET /small HTTP/1.1\r\nHost: a\r\n\r\n'
const UPGRADE =
  'GET /echo HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n'
const PING = Buffer.from([0x82, 0x82, 0, 0, 0, 0, 0x68, 0x69])

/** Sends `message`. Resolves when an answer has arrived, with whether it begins with `wanted`. */
function ask(socket: Socket, message: string | Buffer, wanted: string): Promise<boolean> {
  return new Promise((resolve) => {
    socket.once('close', () => resolve(false))
    socket.once('data', (answer) => resolve(answer.toString('latin1').startsWith(wanted)))
    socket.write(message)
  })
}

async function open(port: number, count: number, message: string, wanted: string) {
  const sockets: Socket[] = []
  let bad = 0
  while (sockets.length + bad < count) {
    const left = count - sockets.length - bad
    const batch = Array.from({ length: Math.min(BATCH, left) }, () => {
      const socket = connect({ host: '127.0.0.1', port, noDelay: true })
      socket.on('error', () => socket.destroy())
      return socket
    })
    const answers = await Promise.all(batch.map((socket) => ask(socket, message, wanted)))
    for (const [i, socket] of batch.entries()) {
      if (answers[i]) sockets.push(socket)
      else {
        bad++
        socket.destroy()
      }
    }
  }
  return { sockets, bad }
}

async function measure(clients: Row['clients'], count: number): Promise<Row> {
  const isPlain = clients === 'keep-alive'
  const front = await AriesFront.start({ connectionsMax: 65_536, idleTimeoutMs: 3_600_000 })
  try {
    // Loads and compiles the code before anything is measured.
    const first = isPlain ? GET : UPGRADE
    const wanted = isPlain ? 'HTTP/1.1 200' : 'HTTP/1.1 101'
    const early = await open(front.ports.http, BATCH, first, wanted)
    for (const socket of early.sockets) socket.destroy()
    await sleep(SETTLE_MS)
    const empty = front.memory
    progress(`${clients}: opening ${count}`)
    const cpuFor = meterCpu([front.pid])
    const { sockets, bad } = await open(front.ports.http, count, first, wanted)
    const cpu = cpuFor(count)
    await sleep(SETTLE_MS)
    const full = front.memory
    progress(`${clients}: sending each another request`)
    let wrong = bad
    for (let at = 0; at < sockets.length; at += BATCH) {
      const answers = await Promise.all(
        sockets
          .slice(at, at + BATCH)
          .map((socket) => (isPlain ? ask(socket, GET, wanted) : ask(socket, PING, '\x82\x02hi'))),
      )
      wrong += answers.filter((isRight) => !isRight).length
    }
    for (const socket of sockets) socket.destroy()
    const added = full - empty
    return {
      clients,
      count,
      emptyMb: empty / 1e6,
      fullMb: full / 1e6,
      addedMb: added / 1e6,
      bytes: added / count,
      ...cpu,
      bad: wrong,
    }
  } finally {
    await front.stop()
  }
}

/** How many files a process may open here. Node raises its own limit to the hard one. */
function filesMax(): number {
  const text = execFileSync('sh', ['-c', 'ulimit -Hn']).toString().trim()
  return text === 'unlimited' ? Number.MAX_SAFE_INTEGER : Number(text)
}

async function run(options: Options): Promise<Outcome> {
  const files = filesMax() - FILES_BESIDES
  const plain = Math.min(options.connections, files)
  // Each WebSocket also has a connection to its target.
  const webSockets = Math.min(options.connections, Math.floor(files / 2))
  if (webSockets < options.connections) {
    progress(`open files are limited to ${files + FILES_BESIDES} (ulimit -Hn): using fewer clients`)
  }
  const rows = await inRounds(options.rounds, async () => [
    await measure('keep-alive', plain),
    await measure('WebSocket', webSockets),
  ])
  const verdicts = rows.map(({ clients, bytes }) => {
    const mb = (bytes * 10_000) / 1e6
    const verdict = mb <= ASKED_MB ? 'reached' : 'missed'
    return `${clients}: asked ≤ ${ASKED_MB} MB for 10,000, measured ${mb.toFixed(0)} MB: ${verdict}`
  })
  const faults = rows.flatMap(({ clients, bad }) =>
    bad > 0 ? `${clients}: ${bad} clients got no answer` : [],
  )
  return { rows, paragraphs: [formatTable(rows, COLUMNS), verdicts.join('\n')], faults }
}

await runBenchmark<Options>({
  options: [countOption('--connections <n>', 'how many of each kind', 10_000)],
  rounds: 3,
  quick: { rounds: 1, connections: 1_000 },
  run,
})
