/**
 * One seed: an operator pushes, scales, drains and restarts while faults strike. The checks:
 *
 * - N1: a single copy never starts beside another single copy of its program.
 * - N2: its token is higher than all earlier ones.
 * - N3: an outage of the store ends no copy if it takes up to 3 s, and otherwise only single copies.
 * - N4: after a power cut, the single copy runs again within 10 s.
 * - N5: every wait ends.
 * - N6: after the faults, exactly `count` copies of the accepted code run, spread over the nodes of `pin`.
 * - N7: a change of `count` alone ends only the copies that are too many.
 */
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, randomInt, seededRandom, sleep } from '../../../src/base/world.ts'
import { FENCING_TOKEN } from '../../../src/config/running.ts'
import type { Config } from '../../../src/config/schema.ts'
import { CommandRollout } from '../../../src/node/commands/command-rollout.ts'
import type { MachineUse } from '../../../src/node/load/load-reporter.ts'
import type { Candidate } from '../../../src/placement/types.ts'
import type { ProgramUsage } from '../../../src/programs/program.ts'
import { candidate } from '../../placement/loads.ts'
import type { SeedResult } from '../area.ts'
import { settle, useWorld } from '../runtime/time.ts'
import { Trace } from '../trace.ts'
import { type CountedWorld, type Program, SimNode } from './node.ts'
import { SimStore } from './store.ts'

const NODES = ['n1', 'n2', 'n3']
const PINS = [undefined, undefined, ['n1', 'n2'], ['n3']]
const STEPS = 5
const REST_MS = 50_000
const WAIT_MS_MAX = 200_000

interface Release {
  /** Code that ends with `!` never becomes ready. */
  readonly code: string
  /** Of the single program. */
  readonly name: string
  readonly pin: readonly string[] | undefined
  readonly mailers: number
}

function configOf({ code, name, pin, mailers }: Release): Config {
  const commandOf = (name: string, command: string, count: number, pin?: readonly string[]) => {
    const lifecycle = count === 1 ? 'stop-first' : 'start-first'
    const rest = { cwd: `/${code}`, copies: 1, startTimeoutMs: 10_000, isBackground: true }
    return [name, { name, command, count, pin, lifecycle, ...rest }] as const
  }
  const failing = code.endsWith('!') ? '!' : ''
  const commands = new Map([
    commandOf(name, `clock${failing}`, 1, pin),
    commandOf('mailer', `mailer${failing}`, mailers),
  ])
  const rest = { routes: [], listeners: [], health: {}, keys: [], jobs: { output: '/jobs' } }
  return { codeRelease: code, commands, ...rest } as unknown as Config
}

const programOf = ({ start }: Program): string => String(start.config.command).replace('!', '')

export class CountedRun implements CountedWorld {
  readonly clock = new VirtualClock()
  readonly random: Random
  readonly store: SimStore
  readonly #nodes = new Map<string, SimNode>()
  readonly #running = new Set<Program>()
  /** The nodes that gossip does not reach. */
  readonly #unheard = new Set<string>()
  /** The nodes that lack memory, so that the single copy moves. */
  readonly #full = new Set<string>()
  readonly #tokens = new Map<string, number>()
  readonly #trace = new Trace(80)
  readonly #violations: string[] = []
  readonly #stats: Record<string, number> = {}
  #release: Release = { code: 'r1', name: 'clock', pin: undefined, mailers: 4 }
  #generation = 1
  #hasFaults = false

  constructor(seed: number) {
    this.random = seededRandom(seed)
    this.store = new SimStore(this.clock, this.random)
    useWorld({ clock: this.clock, random: this.random })
  }

  async run(): Promise<SeedResult> {
    let isOver = false
    void this.#play().then(() => (isOver = true))
    await settle()
    while (!isOver && this.#violations.length === 0 && this.clock.step()) await settle()
    const { kept } = this.#trace
    const traceHash = this.#trace.hash()
    return { violations: this.#violations, stats: this.#stats, traceHash, trace: kept }
  }

  candidatesOf(asking: string): Candidate[] {
    const isHeard = (id: string): boolean => !this.#unheard.has(id) && !this.#unheard.has(asking)
    return this.#started.flatMap(({ id, isDrained }) => {
      if (isDrained || (id !== asking && !isHeard(id))) return []
      return candidate(id, { cpu: 0.5 * this.random.next() })
    })
  }

  drainingNodes(): string[] {
    return this.#started.flatMap(({ id, isDrained }) => (isDrained ? id : []))
  }

  /** A clock that stands still shows that tokens rise without it. */
  wallMs(): number {
    return 0
  }

  machineOf(node: string): MachineUse {
    return { cpu: 0.5, cores: 4, memoryBytes: this.#full.has(node) ? 95e7 : 0, memoryBytesMax: 1e9 }
  }

  usageOf(program: Program): ProgramUsage {
    return { cpu: 0.05, memoryBytes: programOf(program) === 'clock' ? 2e8 : 1e6 }
  }

  onStart(program: Program): void {
    const { node, start, needsLease } = program
    const name = programOf(program)
    this.#say(`${name} of ${start.config.cwd} starts on ${node}`)
    const rival = this.#of(name).find((other) => other.start.needsLease && other.needsLease)
    this.#running.add(program)
    if (!needsLease) return
    this.#count('single starts')
    if (rival) this.#violate(`N1 ${name} starts on ${node} beside its copy on ${rival.node}`)
    const token = Number(start.env[FENCING_TOKEN])
    if (!(token > (this.#tokens.get(name) ?? 0)))
      this.#violate(`N2 ${name} gets the token ${token}`)
    this.#tokens.set(name, token)
  }

  onEnd(program: Program, how: string): void {
    if (this.#running.delete(program)) this.#say(`${programOf(program)} on ${program.node} ${how}`)
  }

  async #play(): Promise<void> {
    for (const id of NODES) this.#start(id)
    await this.#rest()
    await this.#outage()
    await this.#rest(15_000)
    await this.#scale()
    await this.#powerCut()
    this.#hasFaults = true
    this.store.trouble = this.#choose([0, 0.005, 0.03])
    const faults = Promise.all([this.#strike(), this.#strike()])
    for (let step = 0; step < STEPS; step++) {
      await sleep(this.clock, 10_000 * this.random.next())
      await this.#choose([this.#push, this.#push, this.#drain, this.#restartCommand]).call(this)
    }
    this.#hasFaults = false
    this.store.trouble = 0
    await faults
    await sleep(this.clock, 20_000)
    await this.#catchUp()
    await this.#rest()
  }

  async #rest(ms = REST_MS): Promise<void> {
    await sleep(this.clock, ms)
    const { code, pin = NODES, mailers } = this.#release
    const [clocks, all] = [this.#of('clock'), this.#of('mailer')]
    const counts = NODES.map((id) => all.filter(({ node }) => node === id).length)
    if (clocks.length !== 1 || !pin.includes(clocks[0]!.node))
      this.#violate(`N6 the clock runs on [${clocks.map(({ node }) => node).join()}]`)
    if (all.length !== mailers || Math.max(...counts) - Math.min(...counts) > 1)
      this.#violate(`N6 the nodes run ${counts.join()} of ${mailers} mailers`)
    if ([...this.#running].some(({ start }) => start.config.cwd !== `/${code}`))
      this.#violate('N6 other code than the accepted one runs')
  }

  async #outage(): Promise<void> {
    await sleep(this.clock, 2_000 * this.random.next())
    const ms = this.#choose([3_000, 3_000, 12_000])
    const spared = [...this.#running].filter(({ needsLease }) => ms <= 3_000 || !needsLease)
    await this.#for(ms, 'the store is down', (isOn) => (this.store.isDown = isOn))
    await sleep(this.clock, 10_000)
    if (!spared.every((each) => this.#running.has(each)))
      this.#violate(`N3 an outage of ${ms} ms has ended a copy`)
  }

  async #scale(): Promise<void> {
    const before = this.#of('mailer')
    const mailers = randomInt(this.random, 7)
    this.#say(`the count becomes ${mailers}`)
    this.#release = { ...this.#release, mailers }
    for (const node of this.#started) {
      node.config = configOf(this.#release)
      await sleep(this.clock, 300 * this.random.next())
    }
    await sleep(this.clock, 10_000)
    // The copies that are left of more may be spread anew.
    if (mailers >= before.length && !before.every((each) => this.#running.has(each)))
      this.#violate('N7 a higher count has ended a copy')
  }

  async #powerCut(): Promise<void> {
    const { node } = this.#of('clock')[0] ?? { node: 'n1' }
    this.#say(`${node} loses its power`)
    this.#nodes.get(node)!.kill(0, this)
    await sleep(this.clock, 10_000)
    if (this.#of('clock').length === 0) this.#violate('N4 no clock runs 10 s after the power cut')
    this.#start(node)
  }

  async #strike(): Promise<void> {
    const { clock, random, store } = this
    while (this.#hasFaults) {
      await sleep(clock, 15_000 * random.next())
      const { node: id } = this.#choose([...this.#of('clock'), { node: this.#choose(NODES) }])
      const node = this.#nodes.get(id)!
      const ms = 14_000 * random.next()
      const mark = (set: Set<string>, isOn: boolean) => (isOn ? set.add(id) : set.delete(id))
      const during = (what: string, turn: (isOn: boolean) => unknown) => () =>
        this.#for(ms, what, turn)
      // Others evict a node that they do not hear, whether or not it still reaches the store.
      if (random.next() < 0.3) clock.after(ms * random.next(), () => store.end(id, 'evicted'))
      await this.#choose([
        during('the store is down', (isOn) => (store.isDown = isOn)),
        during(`${id} lacks the store`, (isOn) => mark(store.cutOff, isOn)),
        during(`${id} is unheard`, (isOn) => mark(this.#unheard, isOn)),
        during(`${id} lacks memory`, (isOn) => mark(this.#full, isOn)),
        during(`${id} is cut off`, (isOn) => [mark(store.cutOff, isOn), mark(this.#unheard, isOn)]),
        during(`${id} is stopped`, (isOn) => (isOn ? node.process.pause() : node.process.resume())),
        during(`${id} is dead`, (isOn) =>
          isOn ? node.kill(2_000 * random.next(), this) : this.#start(id),
        ),
        async () => {
          for (const copy of node.relay.programs.keys()) node.relay.crash(copy, 'crashes')
        },
      ])()
    }
  }

  async #for(ms: number, what: string, turn: (isOn: boolean) => unknown): Promise<void> {
    this.#say(`${what} for ${Math.round(ms)} ms`)
    this.#count('faults')
    turn(true)
    await sleep(this.clock, ms)
    turn(false)
  }

  async #push(): Promise<void> {
    const isBroken = this.random.next() < 0.2
    const release = {
      code: `r${this.#generation + 1}${isBroken ? '!' : ''}`,
      name: isBroken ? this.#release.name : this.#choose([this.#release.name, 'clock', 'timer']),
      pin: this.#choose(PINS),
      mailers: 1 + randomInt(this.random, 4),
    }
    await this.#catchUp()
    this.#count('pushes')
    if (await this.#deploy(this.#started, release, this.random.next() < 0.3))
      this.#release = release
    await this.#catchUp()
  }

  /** The nodes that have missed a push follow. */
  async #catchUp(): Promise<void> {
    const { code } = this.#release
    const behind = this.#started.filter(({ config }) => config.codeRelease !== code)
    if (behind.length > 0) await this.#deploy(behind, this.#release, false)
  }

  async #deploy(nodes: SimNode[], release: Release, isUndone: boolean): Promise<boolean> {
    this.#say(`${nodes.map(({ id }) => id).join()} get ${JSON.stringify(release)}`)
    const generation = ++this.#generation
    // A node that starts meanwhile has the old code, whose copy may keep the new one waiting.
    const endMs = this.clock.nowMs() + 60_000
    const isWanted = (): boolean => this.clock.nowMs() < endMs
    const parts = nodes.map((node) => {
      return {
        node,
        old: node.config,
        rollout: new CommandRollout(node.copies, generation, isWanted),
      }
    })
    const onAll = async (step: (part: (typeof parts)[number]) => unknown): Promise<boolean> => {
      const steps = parts.map(async (part) => {
        await sleep(this.clock, 500 * this.random.next())
        return this.#on(part.node, 'a deploy', async () => step(part))
      })
      return (await Promise.all(steps)).every(Boolean)
    }
    const config = configOf(release)
    const isGood =
      (await onAll(({ node, old, rollout }) => {
        const removed = Array.from(old.commands!, ([name, each]) => {
          return [name, { ...each, isRemoved: true }] as const
        })
        node.config = { ...config, commands: new Map([...removed, ...config.commands!]) }
        return rollout.start(node.config)
      })) &&
      (await onAll(({ rollout }) => rollout.switchOver(() => false))) &&
      !isUndone &&
      !release.code.endsWith('!')
    this.#say(isGood ? 'it is accepted' : 'it is undone')
    await onAll(({ node, old, rollout }) => {
      node.config = isGood ? config : old
      return isGood ? rollout.accept() : rollout.giveUp()
    })
    return isGood
  }

  async #drain(): Promise<void> {
    const node = this.#choose([...this.#nodes.values()])
    if (!node.isStarted) return
    this.#say(`${node.id} is drained`)
    node.isDrained = true
    await this.#on(node, 'a drain', () => node.copies.drain())
    node.isDrained = this.random.next() < 0.5
    if (!node.isDrained) return
    this.#say(`${node.id} restarts`)
    await this.#on(node, 'a stop', async () => {
      node.copies.leave()
      await node.copies.end(false)
      await node.lease.stop()
    })
    node.kill(0, this)
    this.#start(node.id)
  }

  async #restartCommand(): Promise<void> {
    const name = this.#choose([this.#release.name, 'mailer'])
    this.#say(`${name} is restarted`)
    await this.#catchUp()
    for (const node of this.#started)
      await this.#on(node, 'a restart', () => node.copies.restart(name))
  }

  /** Resolves with whether the node has done the work, or has died. */
  async #on(node: SimNode, what: string, work: () => Promise<unknown>): Promise<boolean> {
    if (node.process.dead) return true
    const late = this.clock.after(WAIT_MS_MAX, () =>
      this.#violate(`N5 ${what} hangs on ${node.id}`),
    )
    const { promise, resolve } = Promise.withResolvers<boolean>()
    node.process.onDeath(() => resolve(true))
    node.process.run(
      () =>
        void work().then(
          () => resolve(true),
          () => resolve(false),
        ),
    )
    return promise.finally(() => late.cancel())
  }

  #start(id: string): void {
    if (this.#nodes.get(id)?.process.dead === false) return
    this.#nodes.set(id, new SimNode(this, id, configOf(this.#release)))
  }

  get #started(): SimNode[] {
    return [...this.#nodes.values()].filter(({ isStarted, process }) => isStarted && !process.dead)
  }

  #of(name: string): Program[] {
    return [...this.#running].filter((program) => programOf(program) === name)
  }

  #choose<T>(items: readonly T[]): T {
    return items[randomInt(this.random, items.length)]!
  }

  #say(text: string): void {
    this.#trace.add(`${(this.clock.nowMs() / 1_000).toFixed(2)} ${text}`)
  }

  #count(what: string): void {
    this.#stats[what] = (this.#stats[what] ?? 0) + 1
  }

  #violate(text: string): void {
    if (this.#violations.length > 0) return
    this.#trace.keep()
    this.#violations.push(`${text} (at ${Math.round(this.clock.nowMs())} ms)`)
  }
}
