/** One seed: an operator pushes and rolls back while faults strike. Then the faults end, and the cluster must be whole. */
import { toAriesError } from '../../../src/base/errors.ts'
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { randomInt, sample, seededRandom } from '../../../src/base/world.ts'
import type { SeedResult } from '../area.ts'
import { settle, useWorld } from '../runtime/time.ts'
import { Trace } from '../trace.ts'
import { Catalog, CLASS, type CodeFault, type Release } from './catalog.ts'
import {
  checkBefore,
  checkFolders,
  checkLedgers,
  checkOrder,
  checkOutcome,
  checkOwnersTest,
  checkTrial,
  hasRunnableCode,
  membersOf,
  whyNotAtRest,
} from './checks.ts'
import { Command, type Order } from './commands.ts'
import { FAULTS, type Fault, Faults, SPARE_FRONTS } from './faults.ts'
import { Machine } from './machine.ts'
import type { Member } from './member.ts'
import { Network } from './network.ts'
import { isOwned } from './workers.ts'
import type { PushWorld } from './world.ts'

const COMMANDS = 5
const TRIAL_MS = 6_000
const WORKERS = ['a', 'b', 'c', 'd', 'e', 'f'].map((key) => ({ class: CLASS, key }))
const BEFORE_MS_MAX = 60_000
const REQUEST_EVERY_MS = 700
/** A command and a cluster have this long to come to rest. */
const PATIENCE_MS = 300_000
/** A cluster is at rest when nothing has changed for longer than a member waits for a silent command. */
const REST_MS = 20_000
/** About as many lines as one command causes. */
const AIMED_LINES_MAX = 30
const TRACE_LINES = 150

export class PushRun {
  readonly world: PushWorld<Machine>
  readonly #trace = new Trace(TRACE_LINES)
  readonly #violations: string[] = []
  readonly #commands: Command[] = []
  readonly #faults: Faults
  /** No fault strikes, and no command overlaps another. */
  readonly #isQuiet: boolean
  readonly #hasBefore: boolean
  readonly #hasCheck: boolean
  /** The nodes to which the releases pin their command. Empty: they have none. */
  readonly #pins: string[]
  /** Faults that strike just after a line of the trace, because the moments between two steps are short. */
  #aims: { readonly fault: Fault; linesLeft: number }[] = []
  #hasClients = true
  /** The highest version that any release has had. */
  #version = 1

  constructor(seed: number) {
    const [clock, random] = [new VirtualClock(), seededRandom(seed)]
    useWorld({ clock, random })
    const say = (text: string): void => {
      this.#trace.add(`${(clock.nowMs() / 1_000).toFixed(2)} ${text.replace(/0{14}/g, '')}`)
      for (const aim of this.#aims)
        if (--aim.linesLeft === 0)
          clock.after(random.next() * 30, () => this.#faults.strike(aim.fault))
    }
    const violate = (text: string): void => {
      if (this.#violations.length > 0) return
      this.#trace.keep()
      this.#violations.push(`${text} (at ${Math.round(clock.nowMs())} ms)`)
    }
    const world: PushWorld<Machine> = {
      clock,
      random,
      network: new Network(clock, random),
      catalog: new Catalog(),
      machines: new Map(),
      store: { ledger: undefined, workers: new Map(), jobs: new Map(), leases: new Map() },
      beforeRuns: [],
      clocks: { running: new Map(), mayOverlap: false },
      migrators: new Set(),
      say,
      violate,
    }
    // Without nodes, the first front decides.
    const nodes = seed % 7 === 0 ? 0 : 1 + randomInt(random, 3)
    const fronts = (nodes === 0 ? 2 : 1) + randomInt(random, 2)
    for (const [role, count] of [
      ['front', fronts],
      ['node', nodes],
    ] as const)
      for (let i = 1; i <= count; i++)
        world.machines.set(`${role[0]}${i}`, new Machine(world, `${role[0]}${i}`, role))
    this.world = world
    this.#isQuiet = seed % 4 === 0
    this.#hasBefore = seed % 3 === 0 && nodes > 0
    this.#hasCheck = seed % 5 < 2
    this.#pins = Array.from({ length: seed % 8 < 4 ? nodes : 0 }, (_, i) => `n${i + 1}`)
    this.#faults = new Faults(world, this.#commands)
  }

  async run(): Promise<SeedResult> {
    const { machines } = this.world
    for (const machine of machines.values()) machine.start()
    await this.#pass(1_000)
    await this.#mustPush(0)
    await this.#rest()
    this.#request()
    for (let i = 0; i < COMMANDS && !this.#hasFailed; i++) await this.#play()
    await this.#pass(100)
    this.#faults.repairAll()
    await this.#until(() => this.#commands.every(({ process }) => process.dead), 'a command hangs')
    await this.#checkAtRest()
    await this.#mustPush(this.#choose([0, TRIAL_MS]))
    await this.#checkAtRest()
    for (const machine of machines.values()) machine.kill()
    for (const { process } of this.#commands) process.kill()
    const trace = this.#trace
    const stats = this.#stats()
    return { violations: this.#violations, stats, traceHash: trace.hash(), trace: trace.kept }
  }

  get #hasFailed(): boolean {
    return this.#violations.length > 0
  }

  /** One command, with up to three faults. Some commands are not awaited. */
  async #play(): Promise<void> {
    const { random, clock } = this.world
    if (random.next() < 0.3) this.#faults.takeBackup()
    const hasEarlier = membersOf(this.world).some(({ follower }) => follower.ledger.kept[0]?.before)
    const command = this.#begin({
      release: hasEarlier && random.next() < 0.35 ? undefined : this.#draw().name,
      trialMs: this.#choose([0, TRIAL_MS, TRIAL_MS]),
      isForced: random.next() < 0.3,
      beforeMode: this.#choose(['run', 'run', 'rerun', 'rerun', 'skip'] as const),
    })
    const spanMs = command.order.trialMs === 0 ? 6_000 : 30_000
    const [first, ...others] = sample(random, FAULTS, this.#isQuiet ? 0 : randomInt(random, 4))
    const timer = first && clock.after(random.next() * spanMs, () => this.#faults.strike(first))
    this.#aims = others.map((fault) => ({
      fault,
      linesLeft: 1 + randomInt(random, AIMED_LINES_MAX),
    }))
    if (!this.#isQuiet && random.next() < 0.3) await this.#pass(random.next() ** 2 * spanMs)
    else {
      await this.#until(() => command.process.dead, 'a command hangs')
      await this.#pass(this.#isQuiet ? 5_000 : random.next() ** 2 * 40_000)
    }
    timer?.cancel()
    this.#aims = []
  }

  /** The next release. As the manual says, its author keeps the versions of earlier releases. */
  #draw(): Release {
    const { random, catalog } = this.world
    const last = catalog.last!
    const hasNewCode = random.next() < 0.8
    if (hasNewCode && random.next() < 0.5) this.#version++
    const faults: CodeFault[] = ['start', 'migrate', 'host', 'pool', 'late']
    const fault = random.next() < 0.25 ? this.#choose(faults) : undefined
    const hasNewRoutes = last.hasBadRoutes || !hasNewCode || random.next() < 0.5
    return catalog.add({
      ...last,
      ...(hasNewCode && {
        code: last.code + 1,
        version: this.#version,
        fault,
        clock: this.#drawClock(),
      }),
      ...(hasNewRoutes && { routes: last.routes + 1, hasBadRoutes: random.next() < 0.4 }),
      before: this.#hasBefore
        ? { exitCode: Number(random.next() < 0.15), durationMs: random.next() ** 3 * BEFORE_MS_MAX }
        : undefined,
      hasCheck: this.#hasCheck,
      isWrong: this.#hasCheck && random.next() < 0.3,
    })
  }

  #drawClock(): Release['clock'] {
    if (this.#pins.length === 0) return undefined
    return { name: this.#choose(['clock', 'clock', 'timer']), pin: this.#choose(this.#pins) }
  }

  #begin(order: Omit<Order, 'admin'>): Command {
    const name = `command${this.#commands.length + 1}`
    const admin = this.#choose([...this.world.machines.keys()])
    const release = order.release && this.world.catalog.get(order.release)
    this.world.say(`${name} begins: ${JSON.stringify({ ...order, admin, release })}`)
    const command = new Command(this.world, name, { ...order, admin })
    this.#commands.push(command)
    return command
  }

  /** P3. */
  async #mustPush(trialMs: number): Promise<void> {
    const { catalog, violate } = this.world
    const { code = 0, routes = 0 } = catalog.last ?? {}
    const good = { version: this.#version, fault: undefined, hasBadRoutes: false }
    // The nodes of the first push have no model of their jobs yet.
    const before = this.#hasBefore && code > 0 ? { exitCode: 0, durationMs: 1_000 } : undefined
    const { name } = catalog.add({
      ...good,
      before,
      clock: this.#drawClock(),
      code: code + 1,
      routes: routes + 1,
    })
    const isIdle = () => this.world.beforeRuns.every(({ state }) => state !== 'running')
    if (!isIdle()) await this.#until(isIdle, 'a job hangs').then(() => this.#pass(1_000))
    const command = this.#begin({ release: name, trialMs, isForced: false, beforeMode: 'rerun' })
    await this.#until(() => command.process.dead, 'a command hangs')
    if (!command.result?.isOk) violate(`P3 a good push fails: ${command.result?.text}`)
  }

  /** Waits for P1. */
  async #rest(): Promise<void> {
    const { clock } = this.world
    let sinceMs = clock.nowMs()
    let why: string | undefined
    const isAtRest = (): boolean => {
      const now = whyNotAtRest(this.world)
      if (now !== undefined) [why, sinceMs] = [now, clock.nowMs()]
      return clock.nowMs() - sinceMs > REST_MS
    }
    await this.#until(isAtRest, () => why!)
  }

  async #checkAtRest(): Promise<void> {
    await this.#rest()
    if (this.#hasFailed) return
    const { world } = this
    const { ledger } = membersOf(world)[0]!.follower
    const { struck } = this.#faults
    checkLedgers(world)
    for (const command of this.#commands) {
      checkOutcome(
        world,
        command,
        ledger,
        struck.has('restored store') || struck.has('lost ledger'),
      )
      checkBefore(world, command, ledger)
      if (this.#isQuiet) checkOwnersTest(world, command, ledger)
      // A front that has missed a release, or has just started, has another past to compare with.
      if ([...struck].every((fault) => SPARE_FRONTS.has(fault))) checkTrial(world, command, ledger)
    }
    if (hasRunnableCode(world)) await this.#openEverywhere()
  }

  /** P2. */
  async #openEverywhere(): Promise<void> {
    const { store, violate } = this.world
    const nodes = membersOf(this.world).filter(({ node }) => node)
    this.#hasClients = false
    await this.#pass(3_000)
    for (const member of nodes) {
      for (const { id } of store.workers.values()) {
        for (const each of nodes) await this.#at(each, () => each.node!.workers.release(id))
        const why = await this.#at(member, () => member.node!.workers.activate(id))
        if (why !== undefined) violate(`P2 ${member.id} cannot open ${id.key}: ${why}`)
      }
    }
    this.#hasClients = true
  }

  /** Resolves with the message of an error. */
  async #at(member: Member, work: () => Promise<void>): Promise<string | undefined> {
    let result: { why?: string } | undefined
    member.process.run(() => {
      work().then(
        () => (result = {}),
        (error: unknown) => (result = { why: toAriesError(error).message }),
      )
    })
    await this.#until(() => result !== undefined, 'a worker hangs')
    return result?.why
  }

  /** Opens a worker or lets it go, and checks what must always hold. */
  #request(): void {
    const { world } = this
    const id = this.#choose(WORKERS)
    const stored = world.store.workers.get(id.key)
    const nodes = membersOf(world).filter(({ node }) => node)
    const isOpen = stored !== undefined && isOwned(world, stored)
    const member = isOpen ? world.machines.get(stored.node)!.member : this.#choose(nodes)
    const { node } = member ?? {}
    if (node && this.#hasClients) {
      const isHeld = [...node.deploy.held].includes(`${id.class}/${id.key}`)
      const step = !isHeld && world.random.next() < 0.2 ? 'release' : 'activate'
      member!.process.run(() => void node.workers[step](id).catch(() => undefined))
    }
    checkFolders(world)
    world.clock.after(world.random.next() * 2 * REQUEST_EVERY_MS, () => this.#request())
  }

  #choose<T>(items: readonly T[]): T {
    return items[randomInt(this.world.random, items.length)]!
  }

  async #pass(ms: number): Promise<void> {
    const { clock } = this.world
    const endMs = clock.nowMs() + ms
    await settle()
    while (!this.#hasFailed && clock.step(endMs)) {
      await settle()
      if (this.#isQuiet) checkOrder(this.world)
    }
    if (!this.#hasFailed) clock.runUntil(endMs)
  }

  async #until(holds: () => boolean, why: string | (() => string)): Promise<void> {
    const { clock, violate } = this.world
    const endMs = clock.nowMs() + PATIENCE_MS
    while (!this.#hasFailed && !holds()) {
      if (clock.nowMs() > endMs) violate(`P1 ${typeof why === 'string' ? why : why()}`)
      await this.#pass(100)
    }
  }

  #stats(): Record<string, number> {
    const stats: Record<string, number> = { commands: this.#commands.length }
    for (const { result } of this.#commands) {
      const outcome = /^release \w+ is (\w+)/.exec(result?.text ?? '')?.[1]
      const name = outcome ?? (result ? 'failed' : 'lost')
      stats[name] = (stats[name] ?? 0) + 1
    }
    return { ...stats, beforeRuns: this.world.beforeRuns.length, faults: this.#faults.struck.size }
  }
}
