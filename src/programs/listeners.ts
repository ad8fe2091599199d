/** Finds out who listens on a port, and at which addresses. Only Linux tells that. */
import { open, readdir, readlink } from 'node:fs/promises'

/** The state of a listening socket in /proc/net/tcp. */
export const LISTEN = '0A'
/** 127.0.0.0/8, also mapped to IPv6, and ::1, as a little-endian machine writes them there. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?\w{6}7F|0{24}01000000)$/

export async function listensBeyondLoopback(port: number): Promise<boolean> {
  return (await socketsAt(port)).some(({ host }) => !LOOPBACK.test(host))
}

/** Those of the processes that have a listening socket of the port. */
export async function listenersAmong(pids: readonly number[], port: number): Promise<Set<number>> {
  const links = new Set((await socketsAt(port)).map(({ inode }) => `socket:[${inode}]`))
  const listeners = new Set<number>()
  for (const pid of links.size === 0 ? [] : pids) {
    for (const fd of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
      if (!links.has(await readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''))) continue
      listeners.add(pid)
      break
    }
  }
  return listeners
}

async function socketsAt(port: number): Promise<{ host: string; inode: string }[]> {
  const sockets = []
  for (const table of ['tcp', 'tcp6']) {
    await using file = await open(`/proc/net/${table}`).catch(() => undefined)
    for await (const line of file?.readLines({ highWaterMark: 4_096 }) ?? []) {
      const fields = line.trim().split(/\s+/)
      const [host, own] = fields[1]!.split(':')
      if (own === undefined) continue
      // Listeners come first, and a busy machine has very many connections.
      if (fields[3] !== LISTEN) break
      if (Number.parseInt(own, 16) === port) sockets.push({ host: host!, inode: fields[9]! })
    }
  }
  return sockets
}
