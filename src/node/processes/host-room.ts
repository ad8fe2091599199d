/** How many further host processes fit into the memory of a node, its ports and the connections of its store. */
import { availableParallelism } from 'node:os'
import type { PortRange } from '../../base/listen.ts'
import { memoryBytesMax } from '../../base/resources.ts'
import type { Config } from '../../config/schema.ts'
import { HOST_PORTS_MAX } from '../../gossip/packet.ts'
import { HOSTS_MAX, MEMORY_FULL, USHER } from '../../placement/limits.ts'
import { type MemoryUse, roomBelow } from '../../placement/memory-limits.ts'
import { PROCESS_BYTES } from './isolated-hosts.ts'

/** `auto` allows a host for this much memory. A busy one takes about half of it without any state. */
const HOST_BYTES = 256 * 2 ** 20
/** The hosts of a node share about this many connections to a database server. */
const STORE_CONNECTIONS = 16
/** Left for operators, and for large states. */
const CONNECTIONS_RESERVED = 5
/** For a spare host and the next pool. */
const PORTS_RESERVED = 2

export function hostsMaxOf({ processes }: Pick<Config['host'], 'processes'>): number {
  if (processes !== 'auto') return processes
  const fitting = Math.floor(memoryBytesMax() / HOST_BYTES)
  return Math.max(1, Math.min(availableParallelism(), fitting, HOSTS_MAX))
}

export function storeConnectionsOf(hostsMax: number): number {
  return Math.max(1, Math.floor(STORE_CONNECTIONS / hostsMax))
}

export interface Resources {
  /** Undefined: not measured yet. */
  readonly memory: MemoryUse | undefined
  readonly ports: PortRange | undefined
  /** The pools and hosts that listen, and the shared hosts among them. */
  readonly listening: { readonly all: number; readonly shared: number }
  /** Undefined: the store has no connections. */
  readonly connections: { readonly free: number; readonly perHost: number } | undefined
}

export interface Room {
  readonly hosts: number
  /** What limits it, and what to do. */
  readonly remedy: string
}

/** Beside `running` hosts, room is left for half as many, which a deploy needs. 0: for that deploy. */
export function roomForHosts(
  { memory, ports, listening, connections }: Resources,
  running: number,
): Room {
  const rooms: Room[] = []
  const limit = (free: number, remedy: string): void => {
    rooms.push({ hosts: running === 0 ? free : (free - running / 2) / 1.5, remedy })
  }
  // Gossip also carries a mark, and for a moment the port of a spare.
  limit(
    HOST_PORTS_MAX - 2 - listening.shared,
    'too many host processes still run the code of an unfinished deploy; complete it with `aries deploy`',
  )
  if (ports) {
    const free = ports[1] - ports[0] + 1 - listening.all - PORTS_RESERVED
    limit(
      free,
      `the port range ${ports.join('-')} is too small; widen \`ports\` in the cluster file`,
    )
  }
  if (connections) {
    const free = (connections.free - CONNECTIONS_RESERVED) / connections.perHost
    limit(free, 'PostgreSQL has too few free connections; raise its `max_connections`')
  }
  if (memory) {
    const hosts = roomBelow(running === 0 ? MEMORY_FULL : USHER.below, memory) / PROCESS_BYTES
    rooms.push({ hosts, remedy: 'too little memory is free; add memory' })
  }
  const least = rooms.reduce((a, b) => (b.hosts < a.hosts ? b : a))
  return { ...least, hosts: Math.max(0, Math.floor(least.hosts)) }
}
