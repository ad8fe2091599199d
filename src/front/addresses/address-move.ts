/**
 * A planned move of an address with its connections, at the source. `arrivals.ts` is the other side.
 *
 * The target restores the sockets, but sends nothing new before `commit`. So until the source has sent that, it can go on
 * with every connection. Afterwards it never does, unless the target has refused: two machines would send different
 * bytes at the same place of a stream, and with TLS under the same nonce.
 */
import type { AddressMove, EndedKind, MovedKind } from '../../admin/address-info.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Arguments, MethodName, Port, Result } from '../../base/port.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { ShardMethods, ShardPort, TargetMethods } from './arrivals.ts'
import type { FrontLink } from './front-links.ts'
import type { Holder } from './holder.ts'

/** Hosts keep the sessions of a front for 10 s, which must be enough to take them back, too. */
const TRANSFER_TIMEOUT_MS = 5_000
const OFFER_TIMEOUT_MS = 5_000
/** Batches on their way. More would only fill the memory. */
const BATCHES_IN_FLIGHT_MAX = 8

interface At {
  readonly address: string
}

interface SourceDeps {
  readonly link: FrontLink<TargetMethods>
  readonly shards: readonly ShardPort[]
  readonly holder: Port<Holder['methods']>
  /** The target may have failed with these connections. */
  readonly onDoubt: () => void
}

interface SourceInit extends At {
  readonly to: string
  /** Of this front's claim. */
  readonly term: number
  /** Connections do not follow an address that a command moves. */
  readonly canMove: boolean
  readonly times: Pick<ConfigFile['front'], 'drainTimeoutMs' | 'moveTimeoutMs'>
}

/** Rejects with the reason. Its message says what has become of the connections. */
export async function moveAddress(deps: SourceDeps, init: SourceInit): Promise<AddressMove> {
  const { link, shards, holder } = deps
  const { address, to, canMove, times } = init
  const at = { address }
  const all = callAll(shards)
  const offer = (waitMs: number): Promise<void> =>
    within(link, OFFER_TIMEOUT_MS, link.port.call('offer', { address, waitMs }))
  const stay = async (thrown: unknown): Promise<never> => {
    link.port.tell('withdraw', at)
    await holder.call('reclaim', at).catch(() => {})
    await Promise.allSettled(shards.map((shard) => shard.call('stay', at)))
    const { message } = toAriesError(thrown)
    throw new AriesError('ARIES_E_MOVE_ABORTED', `${to} did not take it: ${message}`)
  }
  const prepare = async () => {
    await offer(times.drainTimeoutMs)
    await all('awaitResponses', { address, canMove, timeoutMs: times.drainTimeoutMs })
    await offer(times.moveTimeoutMs)
    const untilMs = performance.now() + times.moveTimeoutMs
    await all('shed', { address, timeoutMs: times.moveTimeoutMs / 2 })
    await all('settle', { address, timeoutMs: untilMs - performance.now() })
    const parkedMs = performance.now()
    const parked = await all('park', at)
    if (canMove) await holder.call('vacate', at)
    // No reset would reach these clients afterwards.
    else await all('cut', at)
    const { kinds, lost } = await within(link, TRANSFER_TIMEOUT_MS, transfer(deps, address))
    if (!link.isOpen) throw new Error('the connection to it has closed')
    const ended = [...parked.flatMap((each) => each.ended), ...Array<EndedKind>(lost).fill('other')]
    return { parkedMs, kinds, ended, left: parked.flatMap((each) => each.left) }
  }
  const { parkedMs, kinds, ended, left } = await prepare().catch(stay)
  const depart = async (): Promise<void> => {
    holder.tell('handedAway', at)
    await Promise.allSettled(
      shards.flatMap((each) => [each.call('departed', at), each.call('cut', at)]),
    )
  }
  const refusal = await link.port
    .call('commit', { address, term: init.term + 1, left })
    .catch(async (thrown: unknown) => {
      deps.onDoubt()
      await depart()
      const why = `${to} did not confirm that it has taken it (${toAriesError(thrown).message})`
      throw new AriesError(
        'ARIES_E_MOVE_ABORTED',
        `${why}; if it has failed, its clients connect again`,
      )
    })
  if (refusal !== null) return stay(new Error(refusal))
  const pauseMs = Math.round(performance.now() - parkedMs)
  await depart()
  return { address, to, moved: tally(kinds), ended: tally(ended), pauseMs, failure: null }
}

async function transfer({ link, shards }: SourceDeps, address: string) {
  const kinds: MovedKind[] = []
  let lost = 0
  const send = async (shard: ShardPort): Promise<void> => {
    for (;;) {
      const batch = link.isOpen ? await shard.call('freeze', { address }) : undefined
      if (batch === undefined) return
      kinds.push(...batch.kinds)
      const failed = await link.port.call('restore', { address, packed: batch.packed })
      lost += failed
    }
  }
  // No shard may freeze anything once the caller has taken the connections back.
  const lanes = shards.flatMap((shard) =>
    Array.from({ length: BATCHES_IN_FLIGHT_MAX }, () => send(shard)),
  )
  for (const lane of await Promise.allSettled(lanes))
    if (lane.status === 'rejected') throw lane.reason
  return { kinds, lost }
}

/** Closes the link if the work takes too long, which rejects its calls. */
async function within<T>(link: FrontLink<TargetMethods>, ms: number, work: Promise<T>): Promise<T> {
  const timer = setTimeout(() => link.close(`it has not answered within ${ms} ms`), ms)
  try {
    return await work
  } finally {
    clearTimeout(timer)
  }
}

/** Calls a method of all shards. It rejects only when none of them is at work any more. */
function callAll(shards: readonly ShardPort[]) {
  return async <Name extends MethodName<ShardMethods>>(
    name: Name,
    ...args: Arguments<ShardMethods[Name]>
  ): Promise<Result<ShardMethods[Name]>[]> => {
    const calls = shards.map((shard) => shard.call(name, ...args))
    await Promise.allSettled(calls)
    return Promise.all(calls)
  }
}

function tally<Kind extends string>(kinds: readonly Kind[]): Partial<Record<Kind, number>> {
  const counts: Partial<Record<Kind, number>> = {}
  for (const kind of kinds) counts[kind] = (counts[kind] ?? 0) + 1
  return counts
}
