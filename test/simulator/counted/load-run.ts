/**
 * One seed without faults: unequal programs on unequal machines, one event, and then a calm hour with noise and short jobs
 * of other programs. The checks:
 *
 * - L1: five minutes after a node has joined, or a neighbour has come, the programs do 0.9 of the work that is possible.
 * - L2: no copy moves twice for CPU, and none moves in the calm hour.
 * - L3: a single copy does not move for CPU, a copy stays within its `pin`, and no machine has more than half of a command.
 * - L4: a node that lacks memory is relieved in 30 s, and a copy that leaks moves once, and drives no other away.
 *   That also holds while leases are renewed late, and after the target of a move has died.
 * - L5: nothing moves during a push or an outage of the store, or between the drains of a restart.
 */
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, seededRandom, sleep } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { MachineUse } from '../../../src/node/load/load-reporter.ts'
import type { Candidate } from '../../../src/placement/types.ts'
import type { ProgramUsage } from '../../../src/programs/program.ts'
import { candidate } from '../../placement/loads.ts'
import type { SeedResult } from '../area.ts'
import { settle, useWorld } from '../runtime/time.ts'
import { Trace } from '../trace.ts'
import { type CountedWorld, type Program, SimNode } from './node.ts'
import { SimStore } from './store.ts'

const MINUTE_MS = 60_000
const SAMPLE_MS = 2_000
const MEMORY_BYTES = 4e9
const SCENES = [
  'join',
  'neighbour',
  'join',
  'leak',
  'join',
  'memory',
  'join',
  'held',
  'stalls',
  'lost',
] as const

interface Command {
  readonly name: string
  /** The cores that a copy needs. 1: it takes what it gets. */
  readonly cpu: number
  /** Its work comes at a fixed rate, so it never sleeps once it is behind. */
  readonly isPaced: boolean
  readonly count: number
  readonly pin?: readonly string[]
  readonly isSingle?: boolean
  bytesPerSecond?: number
}

interface Machine {
  readonly cores: number
  /** Busy threads, and the memory, of other programs. */
  threads: number
  otherBytes: number
  use: MachineUse
}

interface Running {
  readonly command: Command
  /** Until then, it takes a whole core for its start. */
  readonly startedMs: number
  memoryBytes: number
  usage?: ProgramUsage
}

/** What a thread gets at most when all share the cores fairly. */
function fairShare(wants: readonly number[], cores: number): number {
  let left = cores
  for (const [i, want] of wants.toSorted((a, b) => a - b).entries()) {
    if (want * (wants.length - i) > left) return left / (wants.length - i)
    left -= want
  }
  return 1
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

export class LoadRun implements CountedWorld {
  readonly clock = new VirtualClock()
  readonly random: Random
  readonly store: SimStore
  readonly #scene: (typeof SCENES)[number]
  readonly #machines = new Map<string, Machine>()
  readonly #commands: Command[]
  readonly #nodes: SimNode[] = []
  readonly #running = new Map<Program, Running>()
  /** The command of each start that is no first start, and follows no kill. */
  readonly #moves: string[] = []
  readonly #unstarted: Map<string, number>
  readonly #trace = new Trace(80)
  readonly #violations: string[] = []
  readonly #draining: string[] = []
  #work = 1

  constructor(seed: number) {
    this.random = seededRandom(seed)
    this.store = new SimStore(this.clock, this.random)
    this.#scene = SCENES[seed % SCENES.length]!
    useWorld({ clock: this.clock, random: this.random })
    // Quotas, or whole machines.
    const unit = this.random.next() < 0.5 ? 0.2 : 1
    for (const [i, size] of [1, 2, 3, 2].entries()) {
      const cores = unit * size * this.#between(0.8, 1.2)
      const use = { cpu: 0, cores, memoryBytes: 0, memoryBytesMax: MEMORY_BYTES }
      this.#machines.set(`n${i + 1}`, { cores, threads: 0, otherBytes: 5e8, use })
    }
    const isJoin = this.#scene === 'join'
    const total = unit * (isJoin ? this.#between(5, 7.5) : this.#between(2.5, 3.5))
    const sizes = Array.from({ length: 12 }, () => 8 ** this.random.next())
    const commands = sizes.map((size, i): Command => {
      const cpu = Math.min(1, (total * size) / sum(sizes))
      return { name: `p${i}`, cpu, isPaced: this.random.next() < 0.5, count: 1 }
    })
    const small = { cpu: 0.06 * unit, isPaced: false }
    const bound: Command[] = [
      { ...small, name: 'single', count: 1, isSingle: true },
      { ...small, name: 'pinned', count: 1, pin: ['n2'] },
      { ...small, name: 'spread', count: 4 },
    ]
    this.#commands = isJoin ? commands : [...commands, ...bound]
    this.#unstarted = new Map(this.#commands.map(({ name, count }) => [name, count]))
  }

  async run(): Promise<SeedResult> {
    let isOver = false
    void this.#play().then(() => (isOver = true))
    await settle()
    while (!isOver && this.#violations.length === 0 && this.clock.step()) await settle()
    const stats = { 'runs under load': 1, 'moves under load': this.#moves.length }
    const standing = { loss: 1 / this.#work, text: `the possible work to ours in ${this.#scene}` }
    const { kept: trace } = this.#trace
    return { violations: this.#violations, stats, standing, traceHash: this.#trace.hash(), trace }
  }

  candidatesOf(): Candidate[] {
    return this.#nodes.flatMap(({ id, isStarted }) => {
      const { cpu, cores, ...memory } = this.machineOf(id)
      // Gossip has the waiting of the node's own processes in it.
      const load = { ...memory, cpu: cpu * this.#between(1, 1.5), cpuCapacity: cores }
      return isStarted ? candidate(id, load) : []
    })
  }

  drainingNodes(): string[] {
    return this.#draining
  }

  wallMs(): number {
    return this.clock.nowMs()
  }

  machineOf(node: string): MachineUse {
    return this.#machines.get(node)!.use
  }

  usageOf(program: Program): ProgramUsage | undefined {
    return this.#running.get(program)?.usage
  }

  onStart(program: Program): void {
    const { node } = program
    const command = this.#commands.find(({ name }) => name === program.start.config.name)!
    const { name, pin } = command
    const startedMs = this.clock.nowMs() + this.#between(500, 4_000) * (name === 'p0' ? 10 : 1)
    this.#running.set(program, { command, startedMs, memoryBytes: this.#between(5e7, 2e8) })
    this.#say(`${name} (${command.cpu.toFixed(2)}) starts on ${node}`)
    const unstarted = this.#unstarted.get(name)!
    if (unstarted > 0) this.#unstarted.set(name, unstarted - 1)
    else this.#moves.push(name)
    if (pin && !pin.includes(node)) this.#violate(`L3 ${name} leaves its pin`)
  }

  onEnd(program: Program): void {
    this.#running.delete(program)
  }

  async #play(): Promise<void> {
    this.#sample()
    for (const id of ['n1', 'n2', 'n3']) this.#start(id)
    await sleep(this.clock, 20_000)
    // The first node may have taken copies before it knew of the others.
    this.#moves.length = 0
    await sleep(this.clock, 5 * MINUTE_MS)
    const machine = this.#machines.get('n2')!
    if (this.#scene === 'leak') return this.#leak()
    if (this.#scene === 'lost') return this.#loseTarget()
    if (this.#scene === 'stalls') this.store.stallMs = 2_500
    if (this.#scene === 'memory' || this.#scene === 'stalls') return this.#lackMemory(machine)
    if (this.#scene === 'join') this.#start('n4')
    else machine.threads = Math.ceil(8 * machine.cores)
    if (this.#scene === 'held') await this.#hold()
    await sleep(this.clock, 5 * MINUTE_MS)
    this.#judgeWork()
    const spread = Map.groupBy(this.#of('spread'), ([{ node }]) => node)
    if (spread.values().some(({ length }) => length > 2)) this.#violate('L3 the spread is lost')
    const moves = [...this.#moves]
    if (moves.includes('single')) this.#violate('L3 the single copy has moved')
    const twice = moves.find((name, i) => name !== 'spread' && moves.indexOf(name) < i)
    if (twice) this.#violate(`L2 ${twice} has moved twice`)
    await sleep(this.clock, 5 * MINUTE_MS)
    await this.#still('L2 in the calm hour', () => this.#calmHour())
  }

  async #calmHour(): Promise<void> {
    for (let i = 0; i < 12; i++) {
      const machine = this.#machines.get(`n${1 + (i % 3)}`)!
      const ms = this.#between(5_000, 40_000)
      machine.threads += 4
      await sleep(this.clock, ms)
      machine.threads -= 4
      await sleep(this.clock, 5 * MINUTE_MS - ms)
    }
  }

  async #hold(): Promise<void> {
    await this.#still('L5 during a push', async () => {
      for (const { copies } of this.#nodes)
        copies.next = { ...copies.accepted, shareOf: () => 0, isSwitched: false }
      await sleep(this.clock, 3 * MINUTE_MS)
      for (const { copies } of this.#nodes) copies.next = undefined
    })
    await this.#still('L5 during a restart', async () => {
      for (const { id } of this.#nodes) {
        this.#draining.push(id)
        await sleep(this.clock, MINUTE_MS)
        this.#draining.pop()
        await sleep(this.clock, 30_000)
      }
    })
    this.#unstarted.set('single', 1)
    await this.#still('L5 around an outage', async () => {
      this.store.isDown = true
      await sleep(this.clock, 2 * MINUTE_MS)
      this.store.isDown = false
      await sleep(this.clock, 30_000)
    })
  }

  async #leak(): Promise<void> {
    const before = this.#moves.length
    this.#commands[1]!.bytesPerSecond = this.#between(2e6, 8e6)
    await sleep(this.clock, 60 * MINUTE_MS)
    const moves = this.#moves.slice(before)
    if (moves.join() !== 'p1') this.#violate(`L4 a leak of p1 has moved [${moves.join()}]`)
  }

  async #lackMemory(machine: Machine): Promise<void> {
    const [, single] = this.#of('single')[0]!
    const own = this.#running.entries().filter(([{ node }]) => node === 'n2')
    single.memoryBytes = 6e8
    machine.otherBytes = 0.93 * MEMORY_BYTES - sum([...own].map(([, each]) => each.memoryBytes))
    const movable = this.#running.entries().some(([{ node }, { command, memoryBytes }]) => {
      return node === 'n2' && !command.pin && memoryBytes > 0.03 * MEMORY_BYTES
    })
    await sleep(this.clock, 30_000)
    if (movable && machine.use.memoryBytes > 0.9 * MEMORY_BYTES)
      this.#violate('L4 n2 still lacks memory')
  }

  async #loseTarget(): Promise<void> {
    const [{ node }, grown] = this.#of('p1')[0]!
    const machine = this.#machines.get(node)!
    grown.memoryBytes += 6e8
    machine.otherBytes += 0.93 * MEMORY_BYTES - machine.use.memoryBytes - 6e8
    for (let i = 0; i < 300 && this.#of('p1').length === 1; i++) await sleep(this.clock, 100)
    const [next] = this.#of('p1')[1] ?? []
    const target = this.#nodes.find(({ id }) => id === next?.node)
    if (!target) return this.#violate('L4 p1 does not move')
    target.kill(0, this)
    target.isStarted = false
    await sleep(this.clock, MINUTE_MS)
    const hasRoom = this.candidatesOf().some(({ load }) => load.memoryBytes < 0.6 * MEMORY_BYTES)
    if (hasRoom && machine.use.memoryBytes > 0.9 * MEMORY_BYTES)
      this.#violate(`L4 ${node} still lacks memory`)
  }

  async #still(when: string, during: () => Promise<void>): Promise<void> {
    const before = this.#moves.length
    await during()
    const moves = this.#moves.slice(before)
    if (moves.length > 0) this.#violate(`${when}: ${moves.join()} moved`)
  }

  /** What is possible counts as if programs could be split. A machine with a neighbour counts for nothing. */
  #judgeWork(): void {
    const all = [...this.#running].map(([{ node }, { command }]) => ({ node, cpu: command.cpu }))
    let [work, room] = [0, 0]
    for (const { id } of this.#nodes) {
      const { cores, threads } = this.#machines.get(id)!
      const wants = all.flatMap(({ node, cpu }) => (node === id ? cpu : []))
      const share = fairShare([...wants, ...Array<number>(threads).fill(1)], 0.95 * cores)
      work += sum(wants.map((want) => Math.min(want, share)))
      room += threads > 0 ? 0 : 0.95 * cores
    }
    this.#work = Math.min(1, work / Math.min(room, sum(all.map(({ cpu }) => cpu))))
    if (this.#work < 0.9) this.#violate(`L1 the programs do ${this.#work.toFixed(2)} of the work`)
  }

  #sample(): void {
    const nowMs = this.clock.nowMs()
    for (const [id, machine] of this.#machines) {
      const { cores, threads, otherBytes } = machine
      const own = [...this.#running].filter(([{ node }]) => node === id)
      const wants = own.map(([, { command, startedMs }]) =>
        nowMs < startedMs ? 1 : Math.min(1, command.cpu * this.#between(0.8, 1.2)),
      )
      const all = [...wants, ...Array<number>(threads).fill(1)]
      const share = fairShare(all, 0.95 * cores)
      for (const [i, [, copy]] of own.entries()) {
        const want = wants[i]!
        const { isPaced, bytesPerSecond = 0 } = copy.command
        const wantedCpu = isPaced && want > share ? 1 : Math.min(1, want * this.#between(1, 1.3))
        copy.memoryBytes += (bytesPerSecond * SAMPLE_MS) / 1_000
        copy.usage = { cpu: Math.min(want, share), wantedCpu, memoryBytes: copy.memoryBytes }
      }
      const memoryBytes = otherBytes + sum(own.map(([, copy]) => copy.memoryBytes))
      const cpu = 0.05 * cores + sum(all.map((want) => Math.min(want, share)))
      machine.use = { ...machine.use, cpu, memoryBytes }
      if (memoryBytes > MEMORY_BYTES) this.#killLargest(own)
    }
    this.clock.after(SAMPLE_MS, () => this.#sample())
  }

  #killLargest(own: [Program, Running][]): void {
    const [{ node, start }] = own.toSorted(([, a], [, b]) => b.memoryBytes - a.memoryBytes)[0]!
    this.#unstarted.set(start.config.name, 1)
    this.#nodes.find(({ id }) => id === node)!.relay.crash(start.id, 'is killed')
  }

  #start(id: string): void {
    const commands = this.#commands.map(({ name, count, pin, isSingle }) => {
      const lifecycle = isSingle ? 'stop-first' : 'start-first'
      const rest = { cwd: '/', copies: 1, startTimeoutMs: 10_000, isBackground: true }
      return [name, { name, command: name, count, pin, lifecycle, ...rest }] as const
    })
    const rest = { routes: [], listeners: [], health: {}, keys: [], jobs: { output: '/jobs' } }
    const config = { codeRelease: 'r1', commands: new Map(commands), ...rest }
    this.#say(`${id} (${this.machineOf(id).cores.toFixed(2)}) starts`)
    this.#nodes.push(new SimNode(this, id, config as unknown as Config))
  }

  #of(name: string): [Program, Running][] {
    return [...this.#running].filter(([, { command }]) => command.name === name)
  }

  #between(low: number, high: number): number {
    return low + (high - low) * this.random.next()
  }

  #say(text: string): void {
    this.#trace.add(`${(this.clock.nowMs() / 1_000).toFixed(0)} ${text}`)
  }

  #violate(text: string): void {
    if (this.#violations.length > 0) return
    this.#trace.keep()
    this.#violations.push(`${text} (${this.#scene}, at ${Math.round(this.clock.nowMs())} ms)`)
  }
}
