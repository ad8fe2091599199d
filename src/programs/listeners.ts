/** Finds out who listens on a port, and at which addresses. Only Linux tells that. */
import { open, readdir, readlink } from 'node:fs/promises'

/** The state of a listening socket in /proc/net/tcp. */
export const LISTEN = '0A'
/** 127.0.0.0/8, also mapped to IPv6, and ::1, as a little-endian machine writes them there. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?\w{6}7F|0{24}01000000)$/

interface Listening {
  readonly host: string
  readonly port: number
  readonly inode: string
}

export async function listensBeyondLoopback(port: number): Promise<boolean> {
  return (await socketsAt(port)).some(({ host }) => !LOOPBACK.test(host))
}

/** Those of the processes that have a listening socket of the port. */
export async function listenersAmong(pids: readonly number[], port: number): Promise<Set<number>> {
  const inodes = new Set((await socketsAt(port)).map(({ inode }) => inode))
  const listeners = new Set<number>()
  for (const pid of inodes.size === 0 ? [] : pids)
    if (!inodes.isDisjointFrom(await socketsOf([pid]))) listeners.add(pid)
  return listeners
}

export async function listeningPortsOf(pids: readonly number[]): Promise<number[]> {
  const own = await socketsOf(pids)
  const ports = (await socketsAt()).flatMap(({ inode, port }) => (own.has(inode) ? port : []))
  return [...new Set(ports)].sort((a, b) => a - b)
}

/** The inodes of the sockets that these processes have open. */
export async function socketsOf(pids: readonly number[]): Promise<Set<string>> {
  const inodes = new Set<string>()
  for (const pid of pids) {
    const fds = await readdir(`/proc/${pid}/fd`).catch(() => [])
    const links = fds.map((fd) => readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''))
    for (const link of await Promise.all(links))
      if (link.startsWith('socket:[')) inodes.add(link.slice('socket:['.length, -1))
  }
  return inodes
}

/** Without a port, those of all ports. */
async function socketsAt(wanted?: number): Promise<Listening[]> {
  const sockets = []
  for (const table of ['tcp', 'tcp6']) {
    await using file = await open(`/proc/net/${table}`).catch(() => undefined)
    for await (const line of file?.readLines({ highWaterMark: 4_096 }) ?? []) {
      const fields = line.trim().split(/\s+/)
      const [host, own] = fields[1]!.split(':')
      if (own === undefined) continue
      // Listeners come first, and a busy machine has very many connections.
      if (fields[3] !== LISTEN) break
      const port = Number.parseInt(own, 16)
      if (port === (wanted ?? port)) sockets.push({ host: host!, port, inode: fields[9]! })
    }
  }
  return sockets
}
