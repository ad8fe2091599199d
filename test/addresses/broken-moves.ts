/** One of the two fronts of a move loses its process or its cable at a chosen step. A third front stands by. */
import { once } from 'node:events'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../helpers/until.ts'
import { ADDRESS, PORTS, Rig } from './rig.ts'

/** The calls to a shard or to the thread that holds addresses, in their order. */
export const MOVE_STEPS = ['awaitResponses', 'shed', 'park', 'vacate', 'handedHere', 'handedAway']
export const PASSING_STEPS = [...MOVE_STEPS, 'finish', 'follow', 'followed', 'finished']
const PRELOAD = `NODE_OPTIONS=--require ${join(import.meta.dirname, 'fixtures/pausing.cjs')}`
const REQUEST = 'GET /front HTTP/1.1\r\nHost: a\r\n\r\n'
const ATTEMPT_MS = 25

export interface Breakage {
  readonly step: string
  readonly victim: 'source' | 'target'
  readonly loses: 'process' | 'cable'
}

export interface Consequences {
  /** The longest time in which no new connection was answered. */
  readonly unservedMs: number
  /** For how long two machines with a cable had the address. */
  readonly twoHoldersMs: number
}

export function breakagesAt(steps: readonly string[]): Breakage[] {
  return steps.flatMap((step) =>
    (['source', 'target'] as const).flatMap((victim) =>
      (['process', 'cable'] as const).map((loses) => ({ step, victim, loses })),
    ),
  )
}

export async function startPausingFronts(passOn: boolean): Promise<Rig> {
  const rig = await Rig.create({
    fronts: 3,
    virtualAddresses: [ADDRESS],
    config: { gossip: { preset: 'local' }, front: { passOn, shards: 1 } },
  })
  await Promise.all(rig.ids.map((id) => rig.start(id, ['env', PRELOAD])))
  return rig
}

/** Rejects unless the fronts recover, with one holder and nothing left in their kernels. */
export async function breakMove(rig: Rig, breakage: Breakage): Promise<Consequences> {
  const source = await settled(rig)
  const victim = breakage.victim === 'source' ? source : rig.ids.find((id) => id !== source)!
  const idle = ask()
  await once(idle, 'data')
  writeFileSync(join(rig.folder, 'pause-at'), breakage.step)
  const drained = rig.aries(source, 'drain', source)
  await until(`the move is at ${breakage.step}`, () => existsSync(join(rig.folder, 'paused')))
  const isCut = breakage.loses === 'cable'
  if (isCut) rig.machines.cut(rig.indexOf(victim))
  else await rig.end(victim, 'SIGKILL')
  rmSync(join(rig.folder, 'paused'))
  const consequences = await watch(rig, victim, isCut)
  idle.destroy()
  if (isCut) rig.machines.mend(rig.indexOf(victim))
  else await rig.start(victim, ['env', PRELOAD])
  await drained
  await rig.succeed(source, 'undrain', source)
  await settled(rig)
  return consequences
}

/** Resolves with the holder when the others stand by. */
async function settled(rig: Rig): Promise<string> {
  const holder = await rig.holder(ADDRESS)
  await until('all fronts stand by, and nothing is left of the move', async () => {
    const statuses = await Promise.all(rig.ids.map((id) => rig.status(id)))
    const standsBy = statuses.every(({ addresses }) => addresses![0]!.whyNot === null)
    return standsBy && rig.ids.every((id) => rig.tracesAt(id).length === 0)
  })
  return holder
}

function ask(): Socket {
  const socket = connect(PORTS.http, ADDRESS).on('error', () => {})
  socket.write(REQUEST)
  return socket
}

/** Until another front than the victim has served for a while, and it alone has the address. */
async function watch(rig: Rig, victim: string, isCut: boolean): Promise<Consequences> {
  const startMs = performance.now()
  const attempts: Socket[] = []
  let [servedMs, lookedMs, unservedMs, twoHoldersMs, inRow] = [startMs, startMs, 0, 0, 0]
  try {
    while (inRow < 40) {
      if (performance.now() - startMs > 60_000) throw new Error('the address is not served')
      const socket = ask().once('data', () => {
        unservedMs = Math.max(unservedMs, performance.now() - servedMs)
        servedMs = performance.now()
        inRow++
        socket.destroy()
      })
      attempts.push(socket)
      await sleep(ATTEMPT_MS)
      const holders = rig.machinesWith(ADDRESS).filter((id) => !isCut || id !== victim)
      if (holders.length > 1) twoHoldersMs += performance.now() - lookedMs
      if (holders.length !== 1 || holders[0] === victim) inRow = 0
      lookedMs = performance.now()
    }
  } finally {
    for (const socket of attempts) socket.destroy()
  }
  return { unservedMs, twoHoldersMs }
}
