/** Draws a service with its traffic and troubles, and runs a trial on it with the real `Course`. */
import { type Random, seededRandom } from '../../src/base/world.ts'
import { Course } from '../../src/node/deploy/course.ts'
import { firstShare } from '../../src/node/trial/first-share.ts'
import {
  addDuration,
  bucketOf,
  EMPTY_REPORT,
  type EventKind,
  isAtLeast,
  isUndoing,
  type NodeReport,
  noTurns,
  type Side,
  type Tally,
  type TrialInfo,
  type TrialOrder,
} from '../../src/wire/trial.ts'

const ROUND_MS = 500
const DURATION_MS = 60_000

/** A worker, or the task of a node. */
interface Source {
  readonly name: string
  readonly node: number
  readonly kind: EventKind
  readonly perSecond: number
  /** Uniform in [0, 1): troubles pick their victims by it. */
  readonly lot: number
  side: Side
  movedMs: number
}

interface Moment {
  readonly source: Source
  readonly side: Side
  readonly nowMs: number
  /** The part of the node's traffic that the process has. */
  readonly processShare: number
}

interface Effect {
  /** The chance that a turn fails, and factors for its time and for the traffic. */
  readonly fails?: number
  readonly slows?: number
  readonly traffic?: number
  /** Turns that fail do so at once. */
  readonly failsAtOnce?: boolean
  /** The turns never end. */
  readonly hangs?: boolean
}

type Influence = (moment: Moment) => Effect | false

const between = (random: Random, low: number, high: number): number =>
  low * (high / low) ** random.next()

/** Whether something that comes and goes is there at a time. */
function episodes(random: Random, onMs: number, offMs: number): (nowMs: number) => boolean {
  const changes = [random.next() * Math.min(offMs, DURATION_MS)]
  while (changes.at(-1)! < 5 * DURATION_MS) {
    changes.push(
      changes.at(-1)! - Math.log(random.next()) * (changes.length % 2 === 1 ? onMs : offMs),
    )
  }
  return (nowMs) => changes.findIndex((atMs) => atMs > nowMs) % 2 === 1
}

function forEach<T>(draw: () => T): (key: string) => T {
  const known = new Map<string, T>()
  return (key) => known.get(key) ?? known.set(key, draw()).get(key)!
}

/** None of them is the fault of the new code. */
const TROUBLES: Record<string, (random: Random) => Influence> = {
  'steady failures'(random) {
    const fails = between(random, 0.001, 0.3)
    return () => ({ fails })
  },
  'keys that always fail'(random) {
    const [part, fails] = [between(random, 0.02, 0.3), between(random, 0.2, 1)]
    return ({ source }) => source.lot < part && { fails }
  },
  'slow keys'(random) {
    const [part, slows] = [between(random, 0.02, 0.3), between(random, 5, 100)]
    return ({ source }) => source.lot > 1 - part && { slows }
  },
  'a dependency that fails'(random) {
    const isDown = episodes(random, between(random, 1_000, 60_000), between(random, 2_000, 100_000))
    const part = random.next() < 0.5 ? 1 : between(random, 0.05, 1)
    const effect = random.next() < 0.5 ? { fails: between(random, 0.2, 1) } : { slows: 50 }
    return ({ source, nowMs }) => source.lot < part && isDown(nowMs) && effect
  },
  'clients that ask for a failing route at times'(random) {
    const [onMs, offMs] = [between(random, 1_000, 20_000), between(random, 10_000, 200_000)]
    const isAsking = forEach(() => episodes(random, onMs, offMs))
    return ({ source, nowMs }) => source.lot < 0.3 && isAsking(source.name)(nowMs) && { fails: 0.9 }
  },
  'a sick machine'(random) {
    const isSick = episodes(random, between(random, 5_000, 200_000), between(random, 5_000, 60_000))
    const effect = { slows: between(random, 5, 100), fails: random.next() < 0.5 ? 0 : 0.5 }
    return ({ source, nowMs }) => source.node === 0 && isSick(nowMs) && effect
  },
  'a cold start'(random) {
    const [coldMs, slows] = [between(random, 500, 6_000), between(random, 5, 100)]
    return ({ source, nowMs }) => nowMs - source.movedMs < coldMs && { slows }
  },
  'pauses of processes'(random) {
    const isPaused = forEach(() => episodes(random, 500, 15_000))
    return ({ source, side, nowMs }) => isPaused(`${source.node} ${side}`)(nowMs) && { slows: 50 }
  },
  'a surge'(random) {
    const isOn = episodes(random, between(random, 5_000, 60_000), 60_000)
    const traffic = between(random, 2, 10)
    // The process with most of the work suffers most.
    return ({ nowMs, processShare }) =>
      isOn(nowMs) && { traffic, slows: 1 + 10 * traffic * processShare ** 2 }
  },
}

export const FAULTS: Record<string, Influence> = {
  'fails always': ({ source }) => source.kind !== 'task' && { fails: 1 },
  'fails for a tenth of the keys': ({ source }) =>
    source.kind === 'request' && source.name.endsWith('7') && { fails: 1 },
  'fails at random, in a third of the turns': ({ source }) =>
    source.kind !== 'task' && { fails: 0.33 },
  'fails on one node': ({ source }) => source.node === 0 && { fails: 1 },
  'fails after 40 s': ({ nowMs }) => nowMs > 40_000 && { fails: 1 },
  'fails in the task': ({ source }) => source.kind === 'task' && { fails: 1 },
  'is 50 times slower': () => ({ slows: 50 }),
}

/** The old code has a fault, or lacks some work. */
export interface Change {
  readonly old: Influence
  readonly new: Influence
  /** See `ReleaseFacts`. */
  readonly added?: readonly string[]
  readonly ends: 'accepted' | 'undone'
}

const throws = (fails: number): Effect => ({ fails, failsAtOnce: true })
const SLOW = { slows: 50 }
const isTask = ({ source }: Moment): boolean => source.kind === 'task'
const lacks =
  (kind: EventKind): Influence =>
  ({ source }) =>
    source.kind === kind && { traffic: 0 }

export const CHANGES: Record<string, Change> = {
  'is slower than code that always throws': {
    old: () => throws(1),
    new: () => SLOW,
    ends: 'accepted',
  },
  'is slower than code that throws in a fifth of the turns': {
    old: () => throws(0.2),
    new: () => SLOW,
    ends: 'accepted',
  },
  'is slow for the keys for which the old code throws': {
    old: ({ source }) => source.name.endsWith('7') && throws(1),
    new: ({ source }) => source.name.endsWith('7') && SLOW,
    ends: 'accepted',
  },
  'is slower, and fails less than the old code': {
    old: () => throws(0.8),
    new: () => ({ ...SLOW, fails: 0.2 }),
    ends: 'accepted',
  },
  'fails at times where the old code hangs': {
    old: () => ({ hangs: true }),
    new: () => ({ fails: 0.3 }),
    ends: 'accepted',
  },
  'repairs the task, and fails for a tenth of the keys': {
    old: (moment) => isTask(moment) && throws(1),
    new: FAULTS['fails for a tenth of the keys']!,
    ends: 'accepted',
  },
  'is slower, and fails as often as the old code': {
    old: () => throws(0.1),
    new: () => ({ ...SLOW, ...throws(0.1) }),
    ends: 'undone',
  },
  'is slow, after a dependency has failed for a second': {
    old: ({ nowMs }) => nowMs < 1_500 && throws(1),
    new: () => SLOW,
    ends: 'undone',
  },
  'hangs where the old code fails at times': {
    old: () => throws(0.1),
    new: () => ({ hangs: true }),
    ends: 'undone',
  },
  'adds a task that always fails': {
    old: lacks('task'),
    added: ['page'],
    new: (moment) => isTask(moment) && throws(1),
    ends: 'undone',
  },
  'adds a class that always fails': {
    added: ['room'],
    old: lacks('request'),
    new: (moment) => !isTask(moment) && throws(1),
    ends: 'undone',
  },
  'adds a class that is slow, and fails at times': {
    added: ['room'],
    old: lacks('request'),
    new: (moment) => !isTask(moment) && { ...SLOW, fails: 0.05 },
    ends: 'accepted',
  },
}

export interface Outcome {
  readonly info: TrialInfo
  readonly story: string
  /** From the tenth failure with the new code to the decision to undo it. */
  readonly lateMs: number
  readonly tookMs: number
}

function poisson(random: Random, mean: number): number {
  let count = 0
  for (let product = random.next(); product > Math.exp(-mean); count++) product *= random.next()
  return count
}

/** With a `fault`, the service has enough traffic to show it, and no other trouble than that of its old code. */
export function runTrial(
  seed: number,
  fault?: Influence,
  { old: oldFault, added = [], isBusy = false }: Partial<Change & { isBusy: boolean }> = {},
): Outcome {
  const random = seededRandom(seed)
  const nodes = Array.from({ length: 1 + Math.floor(random.next() * 4) }, (_, i) => `n${i}`)
  const count = Math.floor(between(random, fault ? 20 : 1, 100))
  const perSecond = fault ? count * between(random, 1, 3) : between(random, 0.5, 200)
  const skew = fault ? 0 : random.next() * 1.2
  const weights = Array.from({ length: count }, (_, i) => (i + 1) ** -skew)
  const weight = weights.reduce((sum, each) => sum + each)
  const source = (name: string, node: number, kind: EventKind, rate: number): Source => {
    return {
      name,
      node,
      kind,
      perSecond: rate,
      lot: random.next(),
      side: 'old',
      movedMs: Number.NEGATIVE_INFINITY,
    }
  }
  const workers = weights.map((each, i) =>
    source(`room/${i}`, i % nodes.length, 'request', (perSecond * each) / weight),
  )
  const hasTask = fault !== undefined || random.next() < 0.5
  const tasks = hasTask
    ? nodes.map((name, i) => source(name, i, 'task', perSecond / nodes.length))
    : []
  const usualMs = between(random, 2, 50)
  const names = Object.keys(TROUBLES).filter(() => !fault && random.next() < 0.3)
  const troubles = names.map((name) => TROUBLES[name]!(random))
  const oneWay = !fault && random.next() < 0.1 ? ['room'] : []
  const release = {
    classes: ['room'],
    tasks: hasTask ? ['page'] : [],
    commands: [],
    applications: [],
    oneWay,
    migrated: [],
    added,
  }
  const id = `${seed}`
  const [seen, hasFailed] = [new Set<string>(), new Set<string>()]
  const pick = (salt: string): Set<string> =>
    new Set(
      nodes.flatMap((_, node) => {
        const own = workers.filter((worker) => worker.node === node)
        return firstShare(
          own.map(({ name }) => ({
            name,
            kinds: new Set(seen.has(name) ? (['request'] as const) : []),
            isUnfit: hasFailed.has(name),
          })),
          salt,
        )
      }),
    )
  let share: Set<string> | undefined
  const compared = pick(`${id} again`)
  let failures = 0
  let tenthMs = Number.POSITIVE_INFINITY

  const tallyOf = (moment: Moment, part: number): Tally | undefined => {
    const { source: from, side, nowMs } = moment
    const effects = [...troubles, side === 'new' ? fault : oldFault].map(
      (each): Effect => each?.(moment) || {},
    )
    const product = (of: (effect: Effect) => number): number =>
      effects.reduce((all, each) => all * of(each), 1)
    const turns = poisson(
      random,
      (part * from.perSecond * product(({ traffic = 1 }) => traffic) * ROUND_MS) / 1_000,
    )
    if (turns === 0) return undefined
    const who = from.kind === 'task' ? { name: 'page' } : { name: 'room', worker: from.name }
    const tally = { ...who, kind: from.kind, ...noTurns(), turns, failedDurations: [] }
    if (effects.some(({ hangs }) => hangs)) {
      addDuration(tally, bucketOf(1_100), turns)
      return { ...tally, overdue: turns }
    }
    const failsAtOnce = effects.some((effect) => effect.failsAtOnce)
    const [succeeds, slows] = [
      product(({ fails = 0 }) => 1 - fails),
      product((effect) => effect.slows ?? 1),
    ]
    for (let i = 0; i < turns; i++) {
      const fails = random.next() >= succeeds
      const ms = usualMs * slows * between(random, 0.4, 2.5)
      const bucket = fails && failsAtOnce ? 0 : bucketOf(ms)
      addDuration(tally, bucket, 1)
      if (!fails) continue
      tally.failed++
      addDuration({ durations: tally.failedDurations }, bucket, 1)
    }
    seen.add(from.name)
    if (side === 'old' && tally.failed > 0) hasFailed.add(from.name)
    if (side === 'new') failures += tally.failed
    if (failures >= 10) tenthMs = Math.min(tenthMs, nowMs)
    return tally
  }

  const reportsFor = (
    { info, onOld, onNew, compared: classes }: TrialOrder,
    nowMs: number,
  ): NodeReport[] => {
    const { stage } = info
    const isAll = isAtLeast(stage, 'workers')
    const taskPart =
      stage === 'task-share' ? 0.05 : stage !== 'tasks' ? 0 : classes.includes('page') ? 0.5 : 1
    const reports = nodes.map((node, i): NodeReport => {
      const tallies = { old: [] as Tally[], new: [] as Tally[] }
      const add = (from: Source, side: Side, part: number, newShare: number): void => {
        const processShare = side === 'new' ? newShare : 1 - newShare
        const tally = tallyOf({ source: from, side, nowMs, processShare }, part)
        if (tally) tallies[side].push(tally)
      }
      const own = workers.filter((worker) => worker.node === i)
      const trafficOf = (some: Source[]): number =>
        some.reduce((sum, each) => sum + each.perSecond, 0)
      const newShare = trafficOf(own.filter(({ side }) => side === 'new')) / trafficOf(own)
      for (const worker of own) add(worker, worker.side, 1, newShare)
      if (tasks[i])
        for (const side of ['old', 'new'] as const)
          add(tasks[i], side, side === 'new' ? taskPart : 1 - taskPart, taskPart)
      return { ...EMPTY_REPORT, node, follows: info, reached: stage, release, tallies, isBusy }
    })
    // After the turns, because an order takes effect a round later.
    if (stage === 'share') share ??= pick(id)
    for (const worker of workers) {
      const { name } = worker
      const isCompared =
        isAll && oneWay.length === 0 && classes.includes('room') && compared.has(name)
      const isNew =
        onNew.includes(name) ||
        (!onOld.includes(name) && !isCompared && (isAll || share?.has(name)))
      if (isNew) share?.add(name)
      const side = isNew ? 'new' : 'old'
      if (side !== worker.side) Object.assign(worker, { side, movedMs: nowMs })
    }
    return reports
  }

  const course = new Course({
    id,
    leader: 'n0',
    term: 1,
    nodes,
    lostNodes: [],
    generation: 2,
    durationMs: DURATION_MS,
    stage: 'starting',
    isOver: false,
    leftMs: 0,
    comparisons: [],
    unseen: [],
    migrated: [],
    staying: EMPTY_REPORT.staying,
  })
  let order = course.round([], [], 0)
  let stage = order.info.stage
  let nowMs = 0
  while (!order.info.isOver && !isUndoing(order.info.stage)) {
    nowMs += ROUND_MS
    stage = order.info.stage
    order = course.round(reportsFor(order, nowMs), [], nowMs)
  }
  const service = `${count} workers on ${nodes.length} nodes, ${perSecond.toFixed(1)} turns a second`
  const end = `${order.info.finding?.reason ?? 'accepted'} (${stage}, ${nowMs} ms)`
  const story = `seed ${seed}: ${[service, ...oneWay.map(() => 'a migration'), ...names].join('; ')}: ${end}`
  return { info: order.info, story, lateMs: nowMs - tenthMs, tookMs: nowMs }
}
