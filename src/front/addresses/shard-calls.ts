/** Calls of the shards in a move. Each has a time limit, because the event loop of a shard may be blocked for good. */
import type { Arguments, MethodName, Port, Result } from '../../base/port.ts'
import type { AddressConnections } from './connections.ts'

/** A move fails when a shard is this late. */
const SHARD_SILENT_MS = 10_000

type ShardMethods = AddressConnections['methods']
export type ShardPort = Port<ShardMethods>

/** Calls a method of all shards. After a rejection, some may still be at work. */
export function callAll(shards: readonly ShardPort[]) {
  return <Name extends MethodName<ShardMethods>>(
    name: Name,
    ...args: Arguments<ShardMethods[Name]>
  ): Promise<Result<ShardMethods[Name]>[]> => {
    const { timeoutMs = 0 } = args[0] as { timeoutMs?: number }
    const calls = Promise.all(shards.map((shard) => shard.call(name, ...args)))
    return within(timeoutMs + SHARD_SILENT_MS, 'a shard of this front does not answer', calls)
  }
}

/** Rejects with `why` if the work takes longer. The work goes on. */
export function within<T>(ms: number, why: string, work: Promise<T>): Promise<T> {
  const late = Promise.withResolvers<never>()
  const timer = setTimeout(() => late.reject(new Error(why)), ms)
  return Promise.race([work, late.promise]).finally(() => clearTimeout(timer))
}
