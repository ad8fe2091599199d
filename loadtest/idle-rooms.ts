/** Rooms with many open WebSockets in which nobody speaks, for `npm run bench -- idle`. */
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { TestCluster } from '../test/helpers/cluster.ts'
import { until } from '../test/helpers/until.ts'
import { memoryOf, pidsByRole } from './processes.ts'
import { type Column, progress } from './report.ts'

/** Handshakes at the same time. */
const BATCH = 100
const CLIENTS = 10
/** The system has some 28,000 ports for the connections of one address. */
const PER_ADDRESS = 20_000
const SLEEP_MS_MAX = 300_000

export interface RoomsRow {
  readonly sockets: number
  readonly rooms: number
  /** Memory above that of the cluster without them. */
  readonly hostsMb: number
  readonly frontMb: number
  /** Memory of a socket in the front, in bytes. */
  readonly frontBytes: number
  readonly bad: number
}

export const ROOM_COLUMNS: readonly Column<RoomsRow>[] = [
  { key: 'sockets', title: 'silent WebSockets' },
  { key: 'rooms', title: 'rooms' },
  { key: 'hostsMb', title: 'MB in hosts', spread: true },
  { key: 'frontMb', title: 'MB in the front' },
  { key: 'frontBytes', title: 'B each', spread: true },
  { key: 'bad', title: 'bad' },
]

async function memory(cluster: TestCluster): Promise<{ hosts: number; front: number }> {
  const pids = pidsByRole(await cluster.get('/api/status'))
  const of = (role: 'hosts' | 'fronts'): number => memoryOf(pids.get(role)!) / 1e6
  return { hosts: of('hosts'), front: of('fronts') }
}

/** Opens the sockets, waits until `sleepers` counts all rooms, and asks one of them for an answer. */
export async function measureRooms(
  cluster: TestCluster,
  sockets: number,
  sleepers: () => Promise<number>,
): Promise<RoomsRow> {
  const rooms = Math.ceil(sockets / CLIENTS)
  const before = await memory(cluster)
  const asleep = await sleepers()
  const open: Socket[] = []
  let bad = 0
  for (let from = 0; from < sockets; from += BATCH) {
    if (from % 10_000 === 0) progress(`  ${from} of ${sockets} WebSockets`)
    const batch = Array.from({ length: Math.min(BATCH, sockets - from) }, (_, i) => {
      return handshake(cluster, from + i, rooms)
    })
    for (const socket of await Promise.all(batch)) {
      if (socket) open.push(socket)
      else bad++
    }
  }
  progress('waiting until the rooms sleep')
  await until('they sleep', async () => (await sleepers()) >= asleep + rooms, SLEEP_MS_MAX)
  // Two collections of garbage by the hosts, which have time for it now.
  await sleep(10_000)
  const after = await memory(cluster)
  bad += open.filter(({ destroyed }) => destroyed).length
  for (const socket of open) socket.destroy()
  const frontMb = after.front - before.front
  return {
    sockets,
    rooms,
    hostsMb: after.hosts - before.hosts,
    frontMb,
    frontBytes: (frontMb * 1e6) / sockets,
    bad,
  }
}

/** Undefined: refused. */
function handshake(cluster: TestCluster, i: number, rooms: number): Promise<Socket | undefined> {
  const localAddress = `127.0.0.${2 + Math.floor(i / PER_ADDRESS)}`
  const port = Number(new URL(cluster.url).port)
  const socket = connect({ host: '127.0.0.1', port, localAddress })
  socket.write(
    `GET /room/idle${i % rooms} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n`,
  )
  return new Promise((resolve) => {
    socket.on('error', () => resolve(undefined))
    socket.once('data', (answer) => {
      resolve(answer.toString('latin1').startsWith('HTTP/1.1 101') ? socket : undefined)
      socket.on('data', () => undefined)
    })
  })
}
