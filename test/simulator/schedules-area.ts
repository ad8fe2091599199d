/**
 * The area `schedules`: the real scheduler and lease on three nodes, with the store of the area `counted`. The checks:
 *
 * - S1: a run never starts beside another run of its schedule.
 * - S2: no due time runs twice.
 * - S3: after the faults, each schedule runs again.
 * - S4: a run that is recorded as succeeded has succeeded.
 */
import { pino } from 'pino'
import type { AlarmRule } from '../../src/base/alarm-rule.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import {
  type Clock,
  randomInt,
  seededRandom,
  sleep,
  type TimerHandle,
} from '../../src/base/world.ts'
import { type ScheduledCommand, Scheduler } from '../../src/node/jobs/scheduler.ts'
import { Lease } from '../../src/node/ownership/lease.ts'
import type { RunEnd, ScheduledRun } from '../../src/wire/runs.ts'
import type { SeedResult, SimArea } from './area.ts'
import { SimStore } from './counted/store.ts'
import { installRuntime } from './runtime/install.ts'
import { VirtualProcess } from './runtime/process.ts'
import { settle, useWorld } from './runtime/time.ts'
import { Trace } from './trace.ts'

const NODES = ['n1', 'n2', 'n3']
const NAMES = ['report', 'refresh']
const RULES: readonly AlarmRule[] = [
  { everyMs: 1_000 },
  { everyMs: 7_000 },
  { cron: '* * * * *', timeZone: 'UTC' },
]
const FAULTS_MS = 150_000
const CALM_MS = 100_000
const log = pino({ level: 'silent' })
const nothing = (): void => {}

type Rules = ReadonlyMap<string, AlarmRule>

interface SimNode {
  readonly process: VirtualProcess
  readonly scheduler: Scheduler
  /** Undefined: it has missed a push. */
  rules: Rules | undefined
  isDrained: boolean
}

interface Program {
  readonly name: string
  readonly node: SimNode
  readonly end: (outcome: RunEnd['outcome']) => void
}

export const schedulesArea: SimArea = {
  name: 'schedules',
  about: 'scheduled commands among pushes, drains, partitions, crashes and outages of the store',
  runSeed,
}

async function runSeed(seed: number): Promise<SeedResult> {
  installRuntime()
  const [clock, random] = [new VirtualClock(), seededRandom(seed)]
  useWorld({ clock, random })
  const store = new SimStore(clock, random)
  const trace = new Trace(80)
  const violations: string[] = []
  const stats: Record<string, number> = {}
  const nodes = new Map<string, SimNode>()
  const running = new Set<Program>()
  const dueTimes = new Set<string>()
  const succeeded = new Set<string>()
  const lastStartMs = new Map<string, number>()
  let ids = 0

  const choose = <T>(items: readonly T[]): T => items[randomInt(random, items.length)]!
  const rulesOf = (names: string[]): Rules => new Map(names.map((name) => [name, choose(RULES)]))
  const say = (what: string, detail = ''): void => {
    trace.add(`${(clock.nowMs() / 1_000).toFixed(2)} ${what} ${detail}`)
    stats[what] = (stats[what] ?? 0) + 1
  }
  const violate = (text: string): void => {
    if (violations.length === 0) trace.keep()
    violations.push(`${text} (at ${Math.round(clock.nowMs())} ms)`)
  }
  const killPrograms = (node: SimNode): void => {
    for (const program of running) if (program.node === node) program.end('lost')
  }
  let accepted = rulesOf(NAMES)

  function runProgram(node: SimNode, name: string, { id, dueMs }: ScheduledRun): Promise<RunEnd> {
    say('starts', `${name} for ${dueMs} on ${node.process.name}`)
    if ([...running].some((other) => other.name === name))
      violate(`S1 ${name} starts beside itself`)
    if (dueMs !== null && dueTimes.has(`${name} ${dueMs}`))
      violate(`S2 ${name} runs again for ${dueMs}`)
    dueTimes.add(`${name} ${dueMs}`)
    lastStartMs.set(name, clock.nowMs())
    return new Promise((resolve) => {
      const end = (outcome: RunEnd['outcome']): void => {
        if (!running.delete(program)) return
        say(outcome, name)
        if (outcome === 'succeeded') succeeded.add(id)
        clock.after(1, () => node.process.run(() => resolve({ outcome, endedMs: clock.nowMs() })))
      }
      const program = { name, node, end }
      running.add(program)
      clock.after(20_000 * random.next() ** 3, () => end(choose(['succeeded', 'failed'] as const)))
    })
  }

  function start(id: string): void {
    if (nodes.get(id)?.process.dead === false) return
    const process = new VirtualProcess(clock, id, id)
    const skewMs = 1e12 + Math.round(3_000 * random.next())
    const own: Clock = {
      nowMs: () => clock.nowMs(),
      wallMs: () => Math.floor(clock.nowMs()) + skewMs,
      after: (ms, fire) => {
        let isCancelled = false
        clock.after(ms, () => process.run(() => isCancelled || fire()))
        const cancel = (): void => {
          isCancelled = true
        }
        return { cancel }
      },
    }
    const deps = { store: store.clientOf(process), log, world: { clock: own, random } }
    // The relay keeps this time while its node is paused.
    let leaseEnd: TimerHandle | undefined
    const fence = (): void => killPrograms(node)
    const onLeaseExtended = (leftMs: number): void => {
      leaseEnd?.cancel()
      leaseEnd = clock.after(leftMs, fence)
    }
    const onNodeReplaced = (): void => kill(node)
    const others = { onLeaseGranted: nothing, onLeaseResumed: nothing, onLeaseRevoked: nothing }
    const events = {
      ...others,
      onLeaseExtended,
      onLeasePaused: fence,
      onLeaseLost: fence,
      onNodeReplaced,
    }
    const lease = new Lease(deps, { node: id, leaseMs: 5_000 }, events)
    const commandOf = ([name, rule]: [string, AlarmRule]): [string, ScheduledCommand] => {
      const run = async (entered: ScheduledRun): Promise<RunEnd> => {
        // As in `CommandRuns`, the job is entered into the store first.
        await sleep(own, 3_000 * random.next() ** 8)
        if (lease.incarnation !== entered.incarnation) throw new Error('the lease has ended')
        return runProgram(node, name, entered)
      }
      return [name, { rule, run, waitMs: () => (node.isDrained ? undefined : choose([0, 0, 400])) }]
    }
    const scheduler = new Scheduler(deps, {
      node: id,
      incarnation: () => lease.incarnation,
      newId: () => `${++ids}`,
      // `strike` evicts nodes at any time.
      evictIfDead: async () => {},
      commands: () => node.rules && new Map(Array.from(node.rules, commandOf)),
    })
    const node: SimNode = { process, scheduler, rules: accepted, isDrained: false }
    nodes.set(id, node)
    const enter = (): Promise<unknown> =>
      lease.start().then(
        () => scheduler.round(),
        () => own.after(500, enter),
      )
    process.run(() => void enter())
  }

  function kill(node: SimNode): void {
    node.process.kill()
    killPrograms(node)
  }

  function push(): void {
    const rules = random.next() < 0.5 ? accepted : rulesOf(NAMES.filter(() => random.next() < 0.9))
    accepted = rules
    for (const node of nodes.values()) {
      if (random.next() < 0.2) node.rules = undefined
      clock.after(3_000 * random.next(), () => (node.rules = accepted))
    }
  }

  async function strike(): Promise<void> {
    while (clock.nowMs() < FAULTS_MS) {
      await sleep(clock, 12_000 * random.next())
      const id = choose([...Array.from(running, ({ node }) => node.process.name), choose(NODES)])
      const node = nodes.get(id)!
      const ms = 14_000 * random.next()
      const runNow = (): void =>
        void node.scheduler.runNow(choose(NAMES), `${++ids}`).catch(nothing)
      const [what, begin, end] = choose<[string, () => unknown, () => unknown]>([
        ['outages', () => (store.isDown = true), () => (store.isDown = false)],
        ['partitions', () => store.cutOff.add(id), () => store.cutOff.delete(id)],
        ['pauses', () => node.process.pause(), () => node.process.resume()],
        ['crashes', () => kill(node), () => start(id)],
        ['drains', () => (node.isDrained = true), () => (node.isDrained = false)],
        ['pushes', push, nothing],
        ['runs by hand', () => node.process.run(runNow), nothing],
      ])
      say(what, `${id} for ${Math.round(ms)} ms`)
      // Others evict a node that they do not hear, whether or not it still reaches the store.
      if (random.next() < 0.4) clock.after(ms * random.next(), () => store.end(id, 'evicted'))
      begin()
      await sleep(clock, ms)
      end()
    }
  }

  async function play(): Promise<void> {
    for (const id of NODES) start(id)
    store.trouble = choose([0, 0.01, 0.05])
    await Promise.all([strike(), strike()])
    store.trouble = 0
    await sleep(clock, 15_000)
    for (const id of NODES) start(id)
    const calmMs = clock.nowMs()
    await sleep(clock, CALM_MS)
    for (const name of accepted.keys())
      if (!(lastStartMs.get(name)! > calmMs)) violate(`S3 ${name} no longer runs`)
    for (const [name, { runs, totals }] of nodes.get('n1')!.scheduler.records) {
      if (totals.skipped > 0) say('schedules with skips')
      if (runs.some(({ id, outcome }) => outcome === 'succeeded' && !succeeded.has(id)))
        violate(`S4 a run of ${name} is wrongly recorded as succeeded`)
    }
  }

  let isOver = false
  void play().then(() => (isOver = true))
  await settle()
  while (!isOver && violations.length === 0 && clock.step()) await settle()
  return { violations, stats, traceHash: trace.hash(), trace: trace.kept }
}
