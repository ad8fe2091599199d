/** The pacing of moves on a model of a machine, in virtual time. */
import { setImmediate as settled } from 'node:timers/promises'
import t from 'tap'
import { workConcurrently } from '../../src/base/concurrency.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { seededRandom, sleep } from '../../src/base/world.ts'
import { TwoCodes } from '../../src/node/deploy/two-codes.ts'
import { Pacer } from '../../src/node/placement/pacer.ts'
import { SHARE_STEP } from '../../src/placement/pacing.ts'
import type { MoveReport } from '../../src/wire/rpc.ts'

const CONCURRENCY = 8
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8]
const TICK_MS = 10

interface Scene {
  /** The share of the machine that clients use. */
  readonly used: number
  readonly moves: number
  readonly limitMs?: number
  readonly isPaced?: boolean
  /** The time that the worker's own code adds to the stall of each move. */
  readonly ownMs?: (move: number) => number
  readonly urgentFromMs?: number
}

/** Clients and moves share the machine as processes do: each running move gets as much as all clients together. */
async function play(seed: number, scene: Scene) {
  const { used, moves, limitMs = 120_000, isPaced = true, urgentFromMs = Infinity } = scene
  const clock = new VirtualClock()
  const random = seededRandom(seed)
  const running = new Set<{ leftMs: number; end: () => void }>()
  let [left, backlogMs, delayMsMax, tookMs] = [moves, 0, 0, -1]
  let lastExcuseMs = -1
  const onCrowding = (): void => {
    lastExcuseMs = clock.nowMs()
  }
  const tick = (): void => {
    backlogMs += 2 * random.next() * used * TICK_MS
    const servedMs = Math.min(backlogMs, TICK_MS / (1 + running.size))
    backlogMs -= servedMs
    delayMsMax = Math.max(delayMsMax, backlogMs)
    const shareMs = (TICK_MS - servedMs) / running.size
    for (const move of running) {
      move.leftMs -= shareMs
      if (move.leftMs <= 0 && running.delete(move)) move.end()
    }
    clock.after(TICK_MS, tick)
  }
  const move = async (number: number): Promise<MoveReport> => {
    const beganMs = clock.nowMs()
    // A move passes the same queues as a request.
    await sleep(clock, Math.min(backlogMs, 500) + (scene.ownMs?.(number) ?? 0))
    await new Promise<void>((end) => running.add({ leftMs: 5 + 20 * random.next(), end }))
    return { stallMs: clock.nowMs() - beganMs, to: 'n1' } as MoveReport
  }
  const pacer = new Pacer(
    { pacing: { isBusy: () => used > 0.6, isOn: () => isPaced, onCrowding }, clock },
    {
      concurrency: CONCURRENCY,
      left: () => left,
      endMs: () => limitMs,
      isWanted: () => clock.nowMs() < urgentFromMs,
    },
  )
  tick()
  const next = (): number | undefined => (left > 0 ? --left : undefined)
  const work = async (number: number): Promise<void> => void (await pacer.run(() => move(number)))
  void workConcurrently(CONCURRENCY, next, work).then(() => (tookMs = clock.nowMs()))
  while (tookMs < 0 && clock.step()) await settled()
  return { tookMs, delayMsMax, lastExcuseMs }
}

t.test('moves on a busy machine leave the clients their room', async (t) => {
  for (const seed of SEEDS) {
    const scene = { used: 0.85, moves: 300 }
    t.ok((await play(seed, { ...scene, isPaced: false })).delayMsMax > 500, 'unlike unpaced moves')
    t.ok((await play(seed, scene)).delayMsMax < 250)
  }
})

t.test('moves on a calm machine are not paced, even if their workers stop slowly', async (t) => {
  for (const seed of SEEDS) {
    const scene = { used: 0.2, moves: 100, ownMs: (move: number) => 100 * (move % 4) }
    t.same(await play(seed, scene), await play(seed, { ...scene, isPaced: false }))
  }
})

t.test('moves end in their time on a machine that is always full', async (t) => {
  for (const seed of SEEDS)
    for (const limitMs of [10_000, 30_000])
      t.ok((await play(seed, { used: 1.2, moves: 100, limitMs })).tookMs < limitMs + 2_000)
})

t.test('moves are no longer paced once the change is urgent', async (t) => {
  const scene = { used: 1.2, moves: 100 }
  const { tookMs } = await play(1, { ...scene, isPaced: false })
  t.ok((await play(1, { ...scene, urgentFromMs: 3_000 })).tookMs < 4_000 + tookMs)
})

t.test('a move that waits for a long turn does not hold up the others', async (t) => {
  const ownMs = (move: number): number => (move === 49 ? 30_000 : 0)
  t.ok((await play(1, { used: 0.85, moves: 50, ownMs })).tookMs < 31_000)
})

t.test('late moves excuse a node from sickness only for a limited time', async (t) => {
  const scene = { used: 0.85, moves: 400, limitMs: 10_000, ownMs: () => 900 }
  const { tookMs, lastExcuseMs } = await play(1, scene)
  t.ok(lastExcuseMs > 0 && lastExcuseMs <= scene.limitMs, `until ${lastExcuseMs} of ${tookMs} ms`)
  t.equal((await play(1, { ...scene, isPaced: false })).lastExcuseMs, -1, 'not one that is out')
  t.equal((await play(1, { ...scene, moves: 20, limitMs: 120_000 })).lastExcuseMs, -1, 'one move')
})

/** The percent of the requests that the new tasks get in each step of the last stage. */
async function sharesOf(isBusy: boolean, pacedMs = Infinity): Promise<number[]> {
  const clock = new VirtualClock()
  const process = { isUsable: true, port: 1, call: () => [] }
  const nothing = async (): Promise<void> => {}
  const rollout = {
    get isPaced() {
      return clock.nowMs() < pacedMs
    },
    start: () => ({ host: process, pool: process }),
    beforeAllWorkers: nothing,
    oneWay: [],
    moves: { beginStage: nothing, old: () => [], these: () => [] },
    commands: { share: nothing, switchOver: nothing, settle: nothing, facts: [] },
  }
  const codes = new TwoCodes(
    {
      hosts: { siblings: () => [] },
      pools: { isLight: true, untilUnused: nothing },
      releases: { finish: nothing },
      pacing: { isBusy: () => isBusy },
      world: { clock },
    } as never,
    {
      plan: { durationMs: 0 },
      rollout,
      config: () => ({ classes: new Map(), tasks: new Map([['page', {}]]) }),
      announce: nothing,
    } as never,
  )
  await codes.start(true)
  const entered = codes.enter('tasks', [])
  const shares: number[] = []
  do {
    await settled()
    shares.push(codes.trialPool!.percent)
  } while (clock.step())
  await entered
  return shares
}

t.test('only a busy node gives new tasks their requests step by step', async (t) => {
  t.same(await sharesOf(false), [100])
  t.same(await sharesOf(true, 0), [100])
  t.same(await sharesOf(true, 500), [5, 5, 100], 'until a rollback comes')
  const shares = await sharesOf(true)
  t.same([shares[0], shares.at(-1)], [5, 100])
  t.ok(shares.length * SHARE_STEP.ms <= 10_000)
  t.ok(shares.slice(1).every((share, i) => share >= shares[i]! && share <= 1.2 * shares[i]!))
})
