/** When a busy node holds back its moves to an idle node. */
import { setImmediate as turn } from 'node:timers/promises'
import t from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { seededRandom } from '../../src/base/world.ts'
import type { LoadVector } from '../../src/gossip/types.ts'
import { Balancer } from '../../src/node/placement/balancer.ts'
import { Gate } from '../../src/node/placement/gate.ts'
import { candidate } from '../placement/loads.ts'

const WORKERS = Array.from({ length: 20 }, (_, key) => ({
  class: 'room',
  key: `${key}`,
  cpuShare: 0.04,
  stateBytes: 100,
  memoryBytes: 10_000,
  ioBytesPerSecond: 0,
  ageMs: 600_000,
  sessions: 0,
}))

interface Situation {
  /** The utilisation of the event loop of the busy node. */
  readonly loop?: number
  /** Further figures of the worker with this number. */
  readonly figuresOf?: (key: number) => object
  readonly isStoreFit?: boolean
  readonly onlyUshers?: boolean
  readonly isMemoryShort?: boolean
  /** The load of the other node. */
  readonly other?: (second: number) => Partial<LoadVector>
  readonly isOtherSuspect?: (second: number, className?: string) => boolean
  readonly isPathSlow?: boolean
  readonly isPinnedToOther?: boolean
  /** The other node is in doubt once it has so many workers. Moves succeed then. */
  readonly otherWorkersMax?: number
  /** Its state in gossip. */
  readonly state?: (second: number) => string
}

/** Returns the seconds at which moves begin within a minute. By default, each move fails. */
async function movesOf(situation: Situation = {}): Promise<number[]> {
  const {
    isStoreFit = true,
    onlyUshers = false,
    isMemoryShort,
    other,
    isOtherSuspect,
    state,
  } = situation
  const clock = new VirtualClock()
  const busy = candidate('n1', {
    cpu: 0.8,
    loop: situation.loop ?? 0.8,
    workers: WORKERS.length,
    classes: [{ name: 'room', workers: WORKERS.length, cpu: 0.04, stateBytes: 100 }],
    ...(isMemoryShort && { memoryBytes: 95_000, memoryBytesMax: 100_000 }),
  })
  const workers = WORKERS.map((worker, key) => ({ ...worker, ...situation.figuresOf?.(key) }))
  const seconds: number[] = []
  const second = (): number => clock.nowMs() / 1_000
  const move = (): Promise<void> => {
    seconds.push(second())
    if (situation.otherWorkersMax !== undefined) return Promise.resolve()
    return Promise.reject(new AriesError('ARIES_E_MOVE_ABORTED', 'the target is silent'))
  }
  const whyNot = (node: string) => (node === 'n2' ? undefined : 'pinned to n2')
  const gate = new Gate({
    membership: {
      member: () => ({
        state: state?.(second()) ?? 'alive',
        meta: { hostPorts: [1], incarnation: 1 },
      }),
    },
    unreportedWorkers: { count: () => seconds.length },
    doubtOf(_: string, className: string | undefined, workers: number) {
      if (workers >= (situation.otherWorkersMax ?? Number.POSITIVE_INFINITY)) return 'it is slow'
      return isOtherSuspect?.(second(), className) ? 'it may be sick' : undefined
    },
    isPathSlow: () => situation.isPathSlow === true,
    onlyWarns: () => false,
    clock,
  } as never)
  const balancer = new Balancer(
    {
      placer: {
        candidates: () => [busy, candidate('n2', other?.(second()))],
        sentTo: () => undefined,
      },
      gate,
      mover: { move, movingWorkers: () => [], isMoving: () => false },
      hosts: { workers: { all: () => workers, sample: () => workers } },
      affinities: {
        refresh: () => undefined,
        of: () => (situation.isPinnedToOther ? { whyNot } : undefined),
      },
      world: { clock, random: seededRandom(1) },
    } as never,
    {
      node: 'n1',
      speed: () => 1,
      stretch: () => 1,
      limits: () => ({ rebalanceIntervalMs: 1_000, hysteresis: 0.1 }) as never,
      load: () => busy.load,
      classStays: () => false,
      isStoreFit: async () => isStoreFit,
      onlyUshers: () => onlyUshers,
      isPaused: () => false,
      finishTimeoutMs: () => 30_000,
      beforeRound: () => undefined,
    },
  )
  balancer.start()
  while (clock.step(60_000)) await turn()
  return seconds
}

t.test('the pause after a failed move doubles', async (t) => {
  const seconds = await movesOf()
  const pauses = seconds.slice(1).map((second, i) => second - seconds[i]!)
  t.same(
    pauses.map((pause) => 2 ** Math.floor(Math.log2(pause))),
    [4, 8, 16],
  )
})

for (const [when, situation] of Object.entries({
  'while the store is in trouble': { isStoreFit: false },
  'during a trial': { onlyUshers: true },
  'over a slow path': { isPathSlow: true },
  'to a doubtful node': { isOtherSuspect: () => true },
})) {
  t.test(`workers move ${when} only if memory is short`, async (t) => {
    t.same(await movesOf(situation), [])
    t.not((await movesOf({ ...situation, isMemoryShort: true })).length, 0)
  })
}

t.test('doubt holds back neither another class, nor a worker that must leave', async (t) => {
  const isOtherSuspect = (_: number, className = 'report'): boolean => className === 'report'
  t.not((await movesOf({ isOtherSuspect })).length, 0)
  t.not((await movesOf({ isOtherSuspect: () => true, isPinnedToOther: true })).length, 0)
})

t.test('a node that tests its doubt gets one worker, and not a whole batch', async (t) => {
  t.equal((await movesOf({ otherWorkersMax: 1 })).length, 1)
})

t.test('a suspect node gets workers only when the suspicion has ended', async (t) => {
  const [first] = await movesOf({ isOtherSuspect: (second) => second < 20 })
  t.ok(first! >= 20 && first! < 25, `the first move begins at ${first} s`)
})

t.test('a starved node that was suspect for a moment does not pass for a new node', async (t) => {
  // Its workers leave after ten seconds.
  const other = (second: number): Partial<LoadVector> => ({
    cpu: 32,
    ...(second < 10 && { loop: 0.9, workers: WORKERS.length }),
  })
  const isOtherSuspect = (second: number): boolean => second > 30 && second < 33
  t.same(await movesOf({ other, isOtherSuspect }), [], 'suspected of being sick')
  const state = (second: number): string => (isOtherSuspect(second) ? 'suspect' : 'alive')
  t.same(await movesOf({ other, state }), [], 'suspected of being dead')
})

t.test(
  'only a full node moves workers with responses, when those have had their time',
  async (t) => {
    const firstMove = async (loop: number, figuresOf: (key: number) => object) =>
      (await movesOf({ loop, figuresOf }))[0]
    const isAbout = (second: number | undefined, due: number): boolean =>
      second !== undefined && second >= due && second < due + 8
    const old = { staysFor: 'response', yields: 'now' }
    t.equal(await firstMove(0.8, () => old), undefined, 'the node is not full')
    t.ok(isAbout(await firstMove(1, () => old), 5))
    t.ok(isAbout(await firstMove(1, () => ({ ...old, yields: 'later' })), 30), 'young responses')
    t.equal(await firstMove(1, () => ({ staysFor: 'event' })), undefined, 'a long event')
    const polled = { staysFor: 'event', yields: 'now', cannotMove: 'a turn has run for 3 s' }
    t.ok(isAbout(await firstMove(1, () => polled), 5), 'long polls')
    const isTooYoung = (key: number) => (key < 5 ? { ageMs: 0 } : old)
    t.ok(isAbout(await firstMove(1, isTooYoung), 15), 'workers without responses come first')
  },
)
