/**
 * A planned move of an address with its connections, at the source. `arrivals.ts` is the other side.
 *
 * The target restores the sockets, but sends nothing new before `commit`. So until the source has sent that, it can go on
 * with every connection. Afterwards it never does, unless the target has refused: two machines would send different
 * bytes at the same place of a stream, and with TLS under the same nonce.
 *
 * With a passage, all this is only about the few connections of `Scope`. The others stay for `leaver.ts`.
 */
import type { AddressMove, EndedKind, MovedKind } from '../../admin/address-info.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Port } from '../../base/port.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { TargetMethods } from './arrivals.ts'
import type { Room, Scope } from './departure.ts'
import type { FrontLink } from './front-links.ts'
import type { Holder } from './holder.ts'
import type { Passage } from './passage.ts'
import type { PassageMethods } from './passages.ts'
import { callAll, type ShardPort, within } from './shard-calls.ts'

/** Hosts keep the sessions of a front for 10 s, which must be enough to take them back, too. */
const TRANSFER_TIMEOUT_MS = 5_000
/** Batches on their way. More would only fill the memory. */
const BATCHES_IN_FLIGHT_MAX = 8
const DEADLINE_POLL_MS = 100

interface At {
  readonly address: string
}

interface SourceDeps {
  readonly link: FrontLink<TargetMethods & PassageMethods>
  readonly shards: readonly ShardPort[]
  /** The keys of the connections of shards that do not answer. */
  readonly abandoned: readonly string[]
  /** The keys of the connections that replaced processes may still have. */
  readonly inherited: readonly string[]
  readonly holder: Port<Holder['methods']>
  /** Undefined: no packets are passed on. */
  readonly passage?: Passage | undefined
  /** The target may have failed with these connections. */
  readonly onDoubt: () => void
  /** Whether `--finish-timeout` has ended the wait for responses. */
  readonly isOverdue: () => boolean
}

interface SourceInit extends At {
  readonly to: string
  /** Of this front's claim. */
  readonly term: number
  /** Connections do not follow an address that a command moves. */
  readonly canMove: boolean
  /** See `PlannedMove`. */
  readonly isOptional?: boolean | undefined
  readonly canWait?: boolean | undefined
  readonly times: Pick<ConfigFile['front'], 'drainTimeoutMs' | 'moveTimeoutMs'>
}

/**
 * Rejects with the reason. Its message says what has become of the connections. Undefined: the move is optional, and would
 * have cut slow responses.
 */
export async function moveAddress(
  deps: SourceDeps,
  init: SourceInit,
): Promise<(AddressMove & Room) | undefined> {
  const { link, shards, holder, abandoned, passage } = deps
  const { address, to, canMove, times } = init
  const at = { address }
  const targetIps = passage?.peer.ownIps
  const scope = { address, targetIps }
  const all = callAll(shards)
  const offer = (waitMs: number) => link.port.call('offer', { address, waitMs })
  const failed = new AbortController()
  const withdraw = async (): Promise<undefined> => {
    failed.abort()
    link.port.tell('withdraw', at)
    await holder.call('reclaim', at).catch(() => {})
    await all('stay', at).catch(() => {})
  }
  const stay = async (thrown: unknown): Promise<never> => {
    await withdraw()
    const { message } = toAriesError(thrown)
    throw new AriesError('ARIES_E_MOVE_ABORTED', `${to} did not take it: ${message}`)
  }
  const prepare = async () => {
    await holder.call('awaitCommands', at)
    const { moveTimeoutMs } = times
    const drainTimeoutMs = init.canWait ? moveTimeoutMs : times.drainTimeoutMs
    // The wait for slow responses holds up their clients, so it does not begin if the address would stay anyway.
    const ageMs = init.canWait ? moveTimeoutMs : drainTimeoutMs + moveTimeoutMs
    const older = { ...scope, ageMs, withDownloads: init.canWait === true }
    if (init.isOptional && (await all('hasOlderResponse', older)).includes(true)) return undefined
    const room = await offer(drainTimeoutMs)
    const queueBytesMax = canMove ? room.queueBytesMax : undefined
    const startMs = performance.now()
    const waited = await all('awaitResponses', {
      ...scope,
      queueBytesMax,
      timeoutMs: drainTimeoutMs,
      slowMs: moveTimeoutMs,
    })
    const slowestMs = Math.max(0, ...waited)
    // New clients wait for slow responses only if these can be expected to end in time.
    const unusedMs = Math.max(0, startMs + drainTimeoutMs - performance.now())
    const endsInTime = slowestMs <= unusedMs + moveTimeoutMs
    const mayStay = init.isOptional && slowestMs > 0
    if (mayStay && (!endsInTime || (await all('isBusy', at)).includes(true))) return undefined
    // Also if none runs now, because slow clients may all be between two requests.
    const overtimeMs = endsInTime && !deps.isOverdue() ? Math.min(unusedMs, 2 * slowestMs) : 0
    await offer(moveTimeoutMs + overtimeMs)
    const untilMs = performance.now() + moveTimeoutMs + overtimeMs
    await passage?.setRole(passage.role, targetIps)
    await all('shed', { address, timeoutMs: moveTimeoutMs / 2, dropsSyns: canMove && !passage })
    await all('settle', { address, timeoutMs: untilMs - performance.now(), overtimeMs })
    // A long response may have begun since the wait.
    if (init.canWait && (await all('isBusy', at)).includes(true)) return undefined
    if (passage) await link.port.call('passOn', at)
    const parkedMs = performance.now()
    const parked = await all('park', at)
    // Afterwards, the network may not pass a reset from this machine.
    await all('cut', scope)
    if (passage) await all('keepAnswering', at)
    await holder.call('vacate', at)
    const late = `the connections did not get there within ${TRANSFER_TIMEOUT_MS} ms, so the handover of the open client connections was cancelled; check the load of both fronts, and the network between them`
    const sent = transfer(deps, address, failed.signal)
    const { kinds, lost } = await within(TRANSFER_TIMEOUT_MS, late, sent)
    if (!link.isOpen) throw new Error('the connection to the other front has closed')
    const others = Array<EndedKind>(lost + abandoned.length).fill('other')
    const ended = [...parked.flatMap((each) => each.ended), ...others]
    return {
      queueBytesMax,
      parkedMs,
      kinds,
      ended,
      left: [...parked.flatMap((each) => each.left), ...abandoned, ...deps.inherited],
    }
  }
  const hurrying = setInterval(() => {
    if (deps.isOverdue()) for (const shard of shards) shard.tell('hurry', at)
  }, DEADLINE_POLL_MS)
  const prepared = await prepare()
    .finally(() => clearInterval(hurrying))
    .catch(stay)
  if (prepared === undefined) return withdraw()
  const { queueBytesMax, parkedMs, kinds, ended, left } = prepared
  const depart = async (lost: Scope & At): Promise<void> => {
    holder.tell('handedAway', at)
    await Promise.allSettled([all('departed', at), all('cut', lost)])
  }
  const refusal = await link.port
    .call('commit', { address, term: init.term + 1, left })
    .catch(async (thrown: unknown) => {
      deps.onDoubt()
      await depart(at)
      const why = `${to} did not confirm that it has taken the virtual IP (${toAriesError(thrown).message})`
      throw new AriesError(
        'ARIES_E_MOVE_ABORTED',
        `${why}; if that front has failed, the clients have to connect again`,
      )
    })
  if (refusal !== null) return stay(new Error(refusal))
  const pauseMs = Math.round(performance.now() - parkedMs)
  await depart(scope)
  // If this fails, the connections here still work.
  await passage?.setRole('leaver').catch(() => {})
  const counts = { moved: tally(kinds), ended: tally(ended) }
  return { address, to, ...counts, pauseMs, failure: null, queueBytesMax }
}

/** After `failed` it freezes nothing, because the connections are being taken back. */
async function transfer({ link, shards }: SourceDeps, address: string, failed: AbortSignal) {
  const kinds: MovedKind[] = []
  let lost = 0
  const send = async (shard: ShardPort): Promise<void> => {
    while (!failed.aborted) {
      const batch = await shard.call('freeze', { address })
      if (batch === undefined || failed.aborted) return
      kinds.push(...batch.kinds)
      const unrestored = await link.port.call('restore', { address, packed: batch.packed })
      lost += unrestored
    }
  }
  const lanes = shards.flatMap((shard) =>
    Array.from({ length: BATCHES_IN_FLIGHT_MAX }, () => send(shard)),
  )
  await Promise.all(lanes)
  return { kinds, lost }
}

export function tally<Kind extends string>(kinds: readonly Kind[]): Partial<Record<Kind, number>> {
  const counts: Partial<Record<Kind, number>> = {}
  for (const kind of kinds) counts[kind] = (counts[kind] ?? 0) + 1
  return counts
}
