/**
 * Finishes the connections at an address that has moved on, in the main thread. `finishing.ts` is the part of a shard.
 *
 * The holder resumes each batch as soon as it has it. So once a batch is sent, its connections never go on here, unless
 * the holder answers that it has refused them all.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { EndedKind, MovedKind } from '../../admin/address-info.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { Batch } from './connections.ts'
import type { Room } from './departure.ts'
import type { OpenPassage } from './passages.ts'
import { type Due, dueAfter, type Limits } from './passing.ts'
import { callAll, type ShardPort } from './shard-calls.ts'
import { hasUnfinishedSockets } from './system/kernel-sockets.ts'

const POLL_MS = 20
/** After its last connection, the front waits for handshakes that have begun, and for the last bytes to arrive. */
const QUIET_MS = { min: 200, max: 3_000 }

/** By `finishTimeoutMs`, and by `--finish-timeout`. Each stays at 0 when it is over. */
export interface TimeLeft {
  readonly finishLeftMs: number
  readonly deadlineLeftMs?: number | undefined
}

interface LeaverInit extends Room {
  readonly address: string
  readonly times: Omit<Limits, 'finishMs' | 'deadlineMs'>
}

interface LeaverDeps {
  readonly log: Logger
  readonly open: OpenPassage
  readonly shards: readonly ShardPort[]
  readonly timeLeft: () => TimeLeft
  /** Whether processes that this one has replaced still run responses at the address. */
  readonly hasReplacedWork: () => boolean
  /** Whether the address has come back. */
  readonly isBack: () => boolean
}

export interface Finished {
  readonly kinds: MovedKind[]
  readonly ended: EndedKind[]
  /** The keys of the connections that have not moved. */
  readonly left: string[]
  /** Of the slowest batch. */
  pauseMs: number
  ms: number
}

/** Does not reject. The caller resets the connections that are still here, unless the address is back. */
export async function finishConnections(
  deps: LeaverDeps,
  { address, queueBytesMax, times }: LeaverInit,
): Promise<Finished> {
  const { open } = deps
  const finished: Finished = { kinds: [], ended: [], left: [], pauseMs: 0, ms: 0 }
  const failed = new Set<ShardPort>()
  const refusals = new Set<string>()
  /** Resolves with false if the holder has refused it. */
  const send = async ({ packed, kinds }: Batch): Promise<boolean> => {
    const lost = await open.link.port.call('follow', { address, packed }).catch(() => kinds.length)
    if (typeof lost === 'string') {
      if (!refusals.has(lost)) {
        deps.log.warn(
          { address, why: lost },
          'connections cannot follow their virtual IP, and their clients are asked to connect again',
        )
      }
      refusals.add(lost)
      return false
    }
    finished.kinds.push(...kinds.slice(lost))
    finished.ended.push(...Array<EndedKind>(lost).fill('other'))
    return true
  }
  const step = async (shard: ShardPort, due: Due): Promise<'moves' | 'waits' | 'done'> => {
    if (failed.has(shard)) return 'done'
    const startMs = performance.now()
    const call = callAll([shard])
    try {
      const [answer] = await call('finish', { address, queueBytesMax, due })
      const { batch, isMoving, isDone } = answer!
      if (batch === undefined) return isMoving ? 'moves' : isDone ? 'done' : 'waits'
      await call('followed', { address, isRefused: !(await send(batch)) })
      finished.pauseMs = Math.max(finished.pauseMs, Math.round(performance.now() - startMs))
      return 'moves'
    } catch (err) {
      deps.log.warn(
        { address, err },
        'a shard (a thread that serves clients) has crashed or hangs, so its connections at a virtual IP that has moved may be lost',
      )
      failed.add(shard)
      return 'done'
    }
  }
  const startMs = performance.now()
  /** When any shard last had work. */
  let busyMs = startMs
  let finishMs = Number.POSITIVE_INFINITY
  let deadlineMs: number | undefined
  /** No shard waits for another, because its parked connections would pause meanwhile. */
  const drive = async (shard: ShardPort): Promise<void> => {
    while (!open.closed.signal.aborted && !deps.isBack()) {
      const ms = performance.now() - startMs
      const { finishLeftMs, deadlineLeftMs } = deps.timeLeft()
      finishMs = Math.min(finishMs, ms + finishLeftMs)
      deadlineMs = lowered(deadlineMs, ms, deadlineLeftMs)
      const due = dueAfter(ms, { ...times, finishMs, deadlineMs })
      const state = await step(shard, due)
      if (due.cutsAll) return
      if (state !== 'done' || deps.hasReplacedWork()) busyMs = performance.now()
      if (state === 'moves') continue
      const quietMs = performance.now() - busyMs
      if (due.cutsResponses || quietMs > QUIET_MS.max) return
      if (quietMs > QUIET_MS.min && !hasUnfinishedSockets(address)) return
      await sleep(POLL_MS)
    }
  }
  await Promise.all(deps.shards.map(drive))
  const end = async (shard: ShardPort): Promise<void> => {
    const [outcome] = await callAll([shard])('finished', { address, isBack: deps.isBack() })
    for (const kind of outcome!.ended) finished.ended.push(kind)
    for (const key of outcome!.left) finished.left.push(key)
  }
  await Promise.allSettled(deps.shards.map(end))
  const cut = finished.ended.filter((kind) => kind === 'response').length
  if (cut > 0 && !open.closed.signal.aborted) {
    limitReached(
      'finishTimeoutMs',
      `responses on ${cut} connections were cut off, because they still ran when their time after the move of ${address} was over`,
    )
  }
  return { ...finished, ms: Math.round(performance.now() - startMs) }
}

/** Nothing prolongs a wait that has begun. */
function lowered(limitMs: number | undefined, nowMs: number, leftMs: number | undefined) {
  return leftMs === undefined ? limitMs : Math.min(limitMs ?? nowMs + leftMs, nowMs + leftMs)
}
