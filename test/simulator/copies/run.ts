/**
 * One seed: an operator deploys, drains and restarts while clients send requests and faults strike. The checks:
 *
 * - C1: a copy gets no signal while a front that its node hears has a response there that has time left.
 * - C2: such a front sends nothing to a copy after its signal.
 * - C3: a copy with `stop-first` never runs beside a copy of another generation on its node.
 * - C4: drains never end the last copy.
 * - C5: every wait ends.
 * - C6: after the faults, exactly the copies of the accepted code run, and all fronts list them.
 * - C7: without faults, no request is refused, also when a release fails to start.
 * - C8: code that has been replaced gets no requests again.
 * - C9: a copy is killed as hung only after `responseTimeoutMs` without a sign of work.
 * - C10: without faults, fronts avoid a silent copy within 10 s.
 */

import { isDeepStrictEqual } from 'node:util'
import { FINISH_TIMEOUT_MS } from '../../../src/base/finish-time.ts'
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { randomInt, sample, seededRandom, sleep } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { MemberState } from '../../../src/gossip/types.ts'
import { CommandRollout } from '../../../src/node/commands/command-rollout.ts'
import type { SeedResult } from '../area.ts'
import { Network } from '../pushes/network.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import { settle, useWorld } from '../runtime/time.ts'
import { Trace } from '../trace.ts'
import { SimFront } from './front.ts'
import { SimNode } from './node.ts'
import { COMMAND, type CopyWorld, releaseOf } from './world.ts'

const STEPS = 6
const LIFECYCLES = ['start-first', 'stop-first']
/** Fronts may rely on a node for this long after its end. */
const NEWS_MS = 15_000
const REST_MS = 60_000

export class CopyRun {
  readonly #world: CopyWorld<SimNode>
  readonly #trace = new Trace(80)
  readonly #violations: string[] = []
  readonly #stats: Record<string, number> = {}
  readonly #fronts: SimFront[] = []
  readonly #left = new Set<SimNode>()
  #accepted: Config
  #generation = 1
  #longShare: number

  constructor(seed: number) {
    const [clock, random] = [new VirtualClock(), seededRandom(seed)]
    useWorld({ clock, random })
    this.#world = {
      clock,
      random,
      network: new Network(clock, random),
      nodes: new Map(),
      states: new Map(),
      programs: new Map(),
      finishTimeoutMs: [FINISH_TIMEOUT_MS, 10_000, 90_000][randomInt(random, 3)]!,
      isQuiet: seed % 3 === 0,
      hasFaults: false,
      say: (text) => this.#trace.add(`${(clock.nowMs() / 1_000).toFixed(2)} ${text}`),
      count: (what) => void Object.assign(this.#stats, { [what]: (this.#stats[what] ?? 0) + 1 }),
      violate: (text) => {
        if (this.#violations.length > 0) return
        this.#trace.keep()
        this.#violations.push(`${text} (at ${Math.round(clock.nowMs())} ms)`)
      },
    }
    this.#accepted = releaseOf('r1', this.#choose(LIFECYCLES), 1)
    this.#longShare = this.#choose([0, 0.02, 0.2])
  }

  async run(): Promise<SeedResult> {
    let isOver = false
    void this.#play().then(() => (isOver = true))
    while (!isOver && this.#violations.length === 0 && this.#world.clock.step()) {
      await settle()
      this.#checkDrains()
    }
    const [trace, violations] = [this.#trace, this.#violations]
    return { violations, stats: this.#stats, traceHash: trace.hash(), trace: trace.kept }
  }

  async #play(): Promise<void> {
    const world = this.#world
    for (let i = this.#choose([1, 2, 3]); i > 0; i--) this.#startNode(`n${i}`)
    for (let i = this.#choose([1, 2, 3]); i > 0; i--) void this.#startFront()
    void this.#request()
    await sleep(world.clock, 5_000)
    const deploy = (): Promise<void> => this.#push()
    const upkeep = [
      () => this.#drain([this.#choose(this.#nodes)]),
      () => this.#drain(this.#nodes),
      () => this.#restart(this.#choose(this.#nodes), 'planned'),
      () => this.#replaceFront(),
      async () => this.#silence(),
    ]
    world.hasFaults = !world.isQuiet
    const lanes = world.isQuiet ? [[deploy, deploy, deploy, ...upkeep]] : [[deploy], upkeep]
    const faults = this.#strike()
    await Promise.all(
      lanes.map(async (steps) => {
        for (let i = 0; i < STEPS; i++) await this.#choose(steps)().then(() => this.#pause(8_000))
      }),
    )
    world.hasFaults = false
    this.#longShare = 0
    await faults
    world.network.mendAll()
    for (const front of this.#fronts) if (front.shards[1]!.process.dead) front.kill()
    await this.#startFront()
    for (const node of this.#nodes) node.isDrained = false
    await sleep(world.clock, REST_MS / 2)
    await this.#catchUp()
    this.#silence()
    await sleep(world.clock, Math.max(world.finishTimeoutMs, REST_MS / 2) + REST_MS)
    this.#checkAtRest()
  }

  #silence(): void {
    const kind = this.#choose(['hang', 'report', 'queue', 'download'] as const)
    this.#choose(this.#nodes).programs.silence(kind)
  }

  get #nodes(): SimNode[] {
    return [...this.#world.nodes.values()]
  }

  get #serving(): SimFront[] {
    return this.#fronts.filter(({ process, state }) => !process.dead && state === 'serving')
  }

  async #request(): Promise<never> {
    const { random } = this.#world
    for (;;) {
      await this.#pause(this.#world.hasFaults || this.#longShare > 0 ? 800 : 2_000)
      const shard = this.#choose(this.#serving.flatMap(({ shards }) => shards))
      const durationMs = random.next() ** 3 * (random.next() < this.#longShare ? 100_000 : 1_500)
      if (!shard?.process.paused) shard?.process.run(() => shard.request(durationMs))
    }
  }

  async #push(): Promise<void> {
    const { random, count } = this.#world
    const { lifecycle } = this.#accepted.commands!.get(COMMAND)!
    const release = releaseOf(
      `r${this.#generation + 1}${random.next() < 0.2 ? '!' : ''}`,
      random.next() < 0.3 ? this.#choose(LIFECYCLES) : lifecycle!,
      this.#choose([1, 1, 2]),
    )
    const isAccepted = await this.#deploy(this.#nodes, release, this.#choose([1, 2, 4, 4, 4, 4]))
    count(isAccepted ? 'accepted' : 'given up')
    await this.#catchUp()
  }

  /** A node that has started during a deploy has the code before it. */
  async #catchUp(): Promise<void> {
    const late = this.#nodes.filter(({ config }) => config !== this.#accepted)
    if (late.length > 0) await this.#deploy(late, this.#accepted, 4)
  }

  /** Takes the nodes through that many of the four stages. A deploy that misses the last one is given up. */
  async #deploy(nodes: readonly SimNode[], release: Config, stages: number): Promise<boolean> {
    const generation = ++this.#generation
    const isUrgent = this.#world.random.next() < 0.2
    const parts = nodes.map((node) => {
      const rollout = new CommandRollout(node.copies, generation, () => true)
      return { node, rollout, before: node.config }
    })
    type Part = (typeof parts)[number]
    const all = async (what: string, work: (part: Part) => unknown): Promise<boolean> => {
      const name = `${what} ${release.codeRelease}`
      const results = await Promise.all(parts.map((part) => part.node.run(name, () => work(part))))
      await this.#pause(2_000)
      return results.every(Boolean)
    }
    const { lifecycle } = release.commands!.get(COMMAND)!
    const isAccepted =
      (await all(`start ${lifecycle}`, ({ node, rollout }) => {
        node.config = release
        return rollout.start(release)
      })) &&
      stages > 1 &&
      (await all(isUrgent ? 'urgent switch to' : 'switch to', ({ rollout }) =>
        rollout.switchOver(() => isUrgent),
      )) &&
      (await all('share', ({ rollout }) => rollout.share(() => this.#choose([0.05, 1])))) &&
      stages > 2 &&
      // A trial would have found this out, although no node has had to start the code.
      !release.codeRelease!.endsWith('!')
    if (isAccepted) this.#accepted = release
    await all(isAccepted ? 'accept' : 'give up', ({ node, rollout, before }) => {
      if (isAccepted) rollout.accept()
      else {
        node.config = before
        rollout.giveUp()
      }
      return rollout.settle()
    })
    return isAccepted
  }

  /** Some drains are taken back before their end, and some last. */
  async #drain(nodes: readonly SimNode[]): Promise<void> {
    const { random, count, say } = this.#world
    const drains = nodes.map(async (node) => {
      await this.#pause(this.#choose([0, 20, 6_000]))
      await node.run('drain', () => Object.assign(node, { isDrained: true }).copies.drain())
      count('drains')
    })
    await (random.next() < 0.3 ? this.#pause(2_000) : Promise.all(drains))
    await this.#pause(10_000)
    for (const node of nodes.filter(() => random.next() < 0.7)) {
      say(`${node.id} is undrained`)
      node.isDrained = false
    }
    await Promise.all(drains)
  }

  async #restart(node: SimNode, how: 'planned' | 'hurried' | 'killed'): Promise<void> {
    const { clock, count, say } = this.#world
    const { id, copies } = node
    if (node.downMs !== undefined) return
    node.downMs = clock.nowMs()
    count(`${how} restarts`)
    if (how === 'planned') await node.run('leave', () => copies.leave())
    if (how === 'planned') await node.run('end', () => copies.end(false))
    node.isHurried = true
    if (how !== 'killed') await node.run('hurried end', () => copies.end(true))
    say(`${id} has ended`)
    node.process.kill()
    if (how === 'killed') await this.#pause(3_000)
    this.#gossip(id, how === 'killed' ? 'unreachable' : 'left')
    await this.#pause(8_000)
    this.#startNode(id)
  }

  #startNode(id: string): void {
    this.#world.nodes.set(id, new SimNode(this.#world, id, this.#accepted))
    this.#gossip(id, 'alive')
  }

  #gossip(node: string, state: MemberState): void {
    this.#world.states.set(node, state)
    for (const { process, copies } of this.#fronts) process.run(() => copies.onMembersChanged())
  }

  #startFront(): Promise<void> {
    const front = new SimFront(this.#world, `f${this.#fronts.length + 1}`)
    this.#fronts.push(front)
    this.#world.say(`${front.id} starts`)
    return new Promise((resolve) =>
      front.process.run(async () => {
        await front.copies.setConfig(this.#accepted)
        await sleep(this.#world.clock, 5)
        front.state = 'serving'
        resolve()
      }),
    )
  }

  /** The old process ends after its last response. */
  async #replaceFront(): Promise<void> {
    const old = this.#choose(this.#serving)
    await this.#startFront()
    if (!old) return
    old.state = 'replaced'
    const finish = (): void => {
      if (old.shards.some(({ requests }) => requests > 0)) setTimeout(finish, 500)
      else void old.copies.stop().then(() => old.kill())
    }
    old.process.run(finish)
  }

  async #strike(): Promise<void> {
    const { network, clock, random, say, count } = this.#world
    const stall = async (threads: readonly VirtualProcess[], ms: number): Promise<void> => {
      for (const thread of threads) thread.pause()
      await this.#pause(ms)
      for (const thread of threads) thread.resume()
    }
    const faults: Record<string, (node: SimNode, front: SimFront) => unknown> = {
      'a crash of a copy': ({ programs }) =>
        programs.running[0] && programs.crash(programs.running[0]),
      'a killed node': (node) => this.#restart(node, 'killed'),
      'a hurried stop': (node) => this.#restart(node, 'hurried'),
      'a stalled node': (node) => stall([node.process], 10_000),
      'a stalled front': (_, front) => stall(front.threads, 15_000),
      'a blocked shard': (_, front) => stall([front.shards[0]!.process], 10_000),
      'a hung shard': (_, front) => this.#choose([0, 1, 2]) || front.shards[1]!.process.kill(),
      'a killed front': (_, front) => {
        front.kill()
        return this.#startFront()
      },
      'a cut link': async (node, front) => {
        network.cut(node.id, front.id)
        await this.#pause(60_000)
        network.mend(node.id, front.id)
      },
      'a split in which each front reaches one node': async () => {
        for (const front of this.#serving)
          for (const node of sample(random, this.#nodes, 3).slice(1)) network.cut(node.id, front.id)
        await this.#pause(60_000)
        network.mendAll()
      },
      'late calls': () => Object.assign(network, { lateShare: this.#choose([0, 0, 0.1, 0.4]) }),
    }
    // With all kinds in each seed, a restart would soon end every trouble.
    const kinds = sample(random, Object.entries(faults), this.#choose([1, 2, 4, 8]))
    while (this.#world.hasFaults) {
      const [name, fault] = this.#choose(kinds)
      const [node, front] = [this.#choose(this.#nodes), this.#choose(this.#serving)]
      say(`${name}: ${node.id}, ${front?.id}`)
      count('faults')
      if (front) void fault(node, front)
      await sleep(clock, random.next() * 12_000)
    }
  }

  #checkDrains(): void {
    const nowMs = this.#world.clock.nowMs()
    const nodes = this.#nodes
    for (const node of nodes) {
      if (!node.hasLeft) this.#left.delete(node)
      else if (!this.#left.has(node)) {
        this.#left.add(node)
        const mayServe = ({ hasLeft, downMs = nowMs }: SimNode): boolean =>
          !hasLeft && nowMs - downMs < NEWS_MS
        if (!nodes.some(mayServe))
          this.#world.violate(`C4 the drain of ${node.id} ends the last copy`)
      }
    }
  }

  #checkAtRest(): void {
    const { violate } = this.#world
    const { command, copies } = this.#accepted.commands!.get(COMMAND)!
    for (const { id, programs } of this.#nodes) {
      const found = programs.running.map(
        ({ start, state, silence }) => `${start.config.command} ${silence?.kind ?? state}`,
      )
      if (!isDeepStrictEqual(found, Array(Number(copies)).fill(`${command} ready`)))
        violate(`C6 ${id} runs [${found}], and not ${copies} of ${command}`)
    }
    const ids = this.#nodes.flatMap(({ programs }) => programs.running.map(({ start }) => start.id))
    for (const front of this.#serving)
      for (const { servers } of front.shards) {
        const open = servers.filter(({ copy }) => copy.weight === 1 && !copy.isClosing)
        if (
          !isDeepStrictEqual(new Set(open.map(({ copy }) => copy.id)), new Set(ids)) ||
          servers.length > ids.length
        )
          violate(`C6 ${front.id} does not list the copies that run`)
      }
  }

  #choose<T>(items: readonly T[]): T {
    return items[randomInt(this.#world.random, items.length)]!
  }

  /** Short pauses are the most frequent. */
  #pause(maxMs: number): Promise<void> {
    return sleep(this.#world.clock, this.#world.random.next() ** 2 * maxMs)
  }
}
