/**
 * Probes a copy with a connection that ends before its request. The kernel accepts it, but only the program closes it.
 * No handler runs for it, and servers do not log it.
 */
import { readFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Address } from '../base/address.ts'
import { ownProxyHeader, type ProxyVersion } from '../net/proxy-protocol.ts'
import { LISTEN, socketsOf } from './listeners.ts'
import { ProcessTree } from './process-tree.ts'

const REPEAT_MS = 4_000

export interface Door extends Address {
  readonly sendProxy: ProxyVersion | undefined
}

/** `broken`: the connection has failed or was reset. */
export function knock({ host, port, sendProxy }: Door, signal: AbortSignal) {
  const { promise, resolve } = Promise.withResolvers<'answered' | 'broken' | 'unanswered'>()
  const socket = connect({ host, port }, () => socket.end(ownProxyHeader(sendProxy, socket)))
  // As an option of `connect`, the signal would keep the socket until it aborts.
  addAbortSignal(signal, socket)
  for (const event of ['data', 'end']) socket.on(event, () => resolve('answered'))
  socket.on('error', ({ code }: NodeJS.ErrnoException) =>
    resolve(signal.aborted || code === 'ETIMEDOUT' ? 'unanswered' : 'broken'),
  )
  return promise
}

/**
 * The first probe keeps its place in the queue of the program. Further ones follow, because a full queue drops it,
 * but only into an empty queue: a serial server may have room for just a few clients.
 * `onProgress`: the program takes or closes connections, so it works on requests whose clients may have left.
 */
export async function untilAnswer(
  door: Door & { readonly pid: number },
  signal: AbortSignal,
  onProgress: () => void,
) {
  const over = new AbortController()
  const knockUntil = (end: AbortSignal): Promise<unknown> =>
    knock(door, end).then((result) => result === 'unanswered' || over.abort())
  const end = AbortSignal.any([signal, over.signal])
  void knockUntil(end)
  let queued: ReadonlySet<string> | undefined
  let held = new Set<string>()
  while (await sleep(REPEAT_MS, true, { signal: end }).catch(() => false)) {
    const { inodes, hasQueue } = await connectionsAt(door.port)
    if (!hasQueue) void knockUntil(AbortSignal.timeout(REPEAT_MS))
    // A reset takes a connection from the table, but only the program takes it from its files.
    const files = await socketsOf(new ProcessTree(door.pid).find().map(({ pid }) => pid))
    const hasTaken = hasQueue && queued !== undefined && !inodes.isSubsetOf(queued)
    if (hasTaken || !held.isSubsetOf(files)) onProgress()
    queued = hasQueue ? inodes : undefined
    held = held.union(inodes).intersection(files)
  }
}

/** The connections that a program has accepted, and whether further ones wait for it. Empty outside Linux. */
export async function connectionsAt(port: number) {
  const read = (table: string) => readFile(`/proc/net/${table}`, 'latin1').catch(() => '')
  const own = new RegExp(`^ *\\d+: \\w+:0*${port.toString(16)} .*`, 'gim')
  const lines = ((await read('tcp')) + (await read('tcp6'))).match(own) ?? []
  const rows = lines.map((line) => line.trim().split(/\s+/))
  return {
    inodes: new Set(rows.map((row) => row[9]!)),
    hasQueue: rows.some((row) => row[3] === LISTEN && !row[4]!.endsWith(':00000000')),
  }
}
