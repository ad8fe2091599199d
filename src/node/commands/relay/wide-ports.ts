/** Finds out whether a port accepts connections at an address other than loopback. */
import { open } from 'node:fs/promises'

/** The state of a listening socket in /proc/net/tcp. */
export const LISTEN = '0A'
/** 127.0.0.0/8, also mapped to IPv6, and ::1, as a little-endian machine writes them there. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?\w{6}7F|0{24}01000000)$/

/** False outside Linux. */
export async function listensBeyondLoopback(port: number): Promise<boolean> {
  for (const table of ['tcp', 'tcp6']) {
    await using file = await open(`/proc/net/${table}`).catch(() => undefined)
    for await (const line of file?.readLines({ highWaterMark: 4_096 }) ?? []) {
      const [, host, own, state] = /^ *\d+: (\w+):(\w+) \S+ (\w+)/.exec(line) ?? []
      if (state === undefined) continue
      // Listeners come first, and a busy machine has very many connections.
      if (state !== LISTEN) break
      if (Number.parseInt(own!, 16) === port && !LOOPBACK.test(host!)) return true
    }
  }
  return false
}
