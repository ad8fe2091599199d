/** One life of a node: the real copies, claims and lease, with a model of its relay. */
import { pino } from 'pino'
import { FinishTime } from '../../../src/base/finish-time.ts'
import type { Clock, Random, TimerHandle } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import { Claimant } from '../../../src/node/commands/claimant.ts'
import { Copies } from '../../../src/node/commands/copies.ts'
import { CopyLoads } from '../../../src/node/commands/copy-loads.ts'
import type { CopyEvents, CopyStart } from '../../../src/node/commands/relay/relay-ipc.ts'
import type { MachineUse } from '../../../src/node/load/load-reporter.ts'
import { Lease } from '../../../src/node/ownership/lease.ts'
import { Rebalancer } from '../../../src/placement/rebalancer.ts'
import type { Candidate } from '../../../src/placement/types.ts'
import type { ProgramUsage } from '../../../src/programs/program.ts'
import { VirtualProcess } from '../runtime/process.ts'
import type { SimStore } from './store.ts'

export const LEASE_MS = 5_000
const log = pino({ level: 'silent' })
const nothing = (): undefined => {}

export interface Program {
  readonly node: string
  readonly start: CopyStart
  readonly events: CopyEvents
  needsLease: boolean
}

export interface CountedWorld {
  readonly clock: ConstructorParameters<typeof VirtualProcess>[0]
  readonly random: Random
  readonly store: SimStore
  candidatesOf(node: string): Candidate[]
  drainingNodes(): string[]
  wallMs(): number
  machineOf(node: string): MachineUse
  usageOf(program: Program): ProgramUsage | undefined
  onStart(program: Program): void
  onEnd(program: Program, how: string): void
}

/** It goes on while its node is paused. */
class SimRelay {
  readonly port = 0
  readonly programs = new Map<string, Program>()
  readonly #world: CountedWorld
  readonly #process: VirtualProcess
  #leaseUntilMs = 0
  #leaseEnd: TimerHandle | undefined

  constructor(world: CountedWorld, process: VirtualProcess) {
    this.#world = world
    this.#process = process
  }

  get leaseMs(): number {
    return Math.max(0, this.#leaseUntilMs - this.#world.clock.nowMs())
  }

  usageOf(id: string): ProgramUsage | undefined {
    const program = this.programs.get(id)
    return program && this.#world.usageOf(program)
  }

  extendLease(leftMs: number): void {
    const { clock } = this.#world
    this.#leaseUntilMs = clock.nowMs() + leftMs
    this.#leaseEnd?.cancel()
    this.#leaseEnd = clock.after(leftMs, () => this.#fence())
  }

  start(start: CopyStart, events: CopyEvents): void {
    const { clock, random } = this.#world
    const { id, config, needsLease = false } = start
    const program = { node: this.#process.machine, start, events, needsLease }
    this.programs.set(id, program)
    if (needsLease && this.leaseMs === 0) this.#fence()
    else this.#world.onStart(program)
    clock.after(3_000 * random.next(), () => {
      if (String(config.command).endsWith('!')) this.crash(id, 'fails')
      else if (this.programs.has(id)) this.#process.run(() => events.ready({ id, host: '' }))
    })
  }

  stop(id: string): void {
    const { clock, random } = this.#world
    clock.after(8_000 * random.next() ** 3, () => this.kill(id, 'stops'))
  }

  setNeedsLease(id: string, needsLease: boolean): void {
    const program = this.programs.get(id)
    if (program) program.needsLease = needsLease
    if (this.leaseMs === 0) this.#fence()
  }

  crash(id: string, how: string): void {
    const end = { how, output: '', wasKilled: false }
    const { events } = this.programs.get(id) ?? {}
    this.#tell(() => events?.failed({ id, end }))
    this.kill(id, how)
  }

  kill(id: string, how: string): void {
    const program = this.programs.get(id)
    if (!program) return
    this.programs.delete(id)
    this.#world.onEnd(program, how)
    this.#tell(() => program.events.gone({ id }))
  }

  #tell(event: () => void): void {
    this.#world.clock.after(1, () => this.#process.run(event))
  }

  #fence(): void {
    for (const [id, { needsLease }] of this.programs) if (needsLease) this.crash(id, 'is fenced')
  }
}

export class SimNode {
  readonly id: string
  readonly process: VirtualProcess
  readonly relay: SimRelay
  readonly lease: Lease
  readonly copies: Copies
  config: Config
  isDrained = false
  isStarted = false

  constructor(world: CountedWorld, id: string, config: Config) {
    const process = new VirtualProcess(world.clock, id, id)
    const clock: Clock = {
      nowMs: () => world.clock.nowMs(),
      wallMs: () => world.wallMs(),
      after: (ms, fire) => {
        let isCancelled = false
        const timer = world.clock.after(ms, () => process.run(() => isCancelled || fire()))
        return {
          cancel: () => {
            isCancelled = true
            timer.cancel()
          },
        }
      },
    }
    const store = world.store.clientOf(process)
    const relay = new SimRelay(world, process)
    const deps = { store, log, world: { clock, random: world.random } }
    const lease = new Lease(
      deps,
      { node: id, leaseMs: LEASE_MS },
      {
        onLeaseExtended: (leftMs) => relay.extendLease(leftMs),
        onLeaseGranted: nothing,
        onLeasePaused: nothing,
        onLeaseResumed: nothing,
        onLeaseLost: nothing,
        onLeaseRevoked: nothing,
        onNodeReplaced: () => this.kill(0, world),
      },
    )
    const candidates = (): Candidate[] => world.candidatesOf(id)
    const loads = new CopyLoads(
      {
        usageOf: (copy) => relay.usageOf(copy),
        machine: () => world.machineOf(id),
        speed: () => 1,
        machineOf: String,
        drainingNodes: () => world.drainingNodes(),
        isCalm: () => lease.incarnation !== 0 && !this.copies.isDeploying,
        clock,
      },
      id,
    )
    const rebalancer = new Rebalancer()
    const balance = (): void => {
      const all = candidates()
      const self = all.find((each) => each.id === id)
      const round = self && loads.round(self, all.toSpliced(all.indexOf(self), 1))
      const options = { random: world.random, nMachines: all.length, hysteresis: 0.04 }
      const move = round && rebalancer.copyRound(round, options)
      if (move) loads.propose(move)
      clock.after(800 + 400 * world.random.next(), balance)
    }
    clock.after(0, balance)
    const parts = { lease, relay, loads, candidates, machineOf: String }
    const claimant = new Claimant({ ...deps, ...parts }, id)
    this.copies = new Copies(
      {
        runner: claimant,
        claimant,
        untilAnswer: async () => {},
        finishTime: new FinishTime(clock, () => 60_000),
        clock,
        log,
        onTurns: nothing,
        onCut: nothing,
      },
      {
        node: id,
        isDev: false,
        config: () => this.config,
        standing: () => (this.isDrained ? 'drained' : 'good'),
      },
    )
    this.id = id
    this.process = process
    this.relay = relay
    this.lease = lease
    this.config = config
    const enter = (): Promise<void> =>
      lease.start().then(
        () => {
          this.copies.start()
          this.isStarted = true
        },
        () => void clock.after(500, enter),
      )
    process.run(() => void enter())
  }

  /** The relay takes `lateMs` to notice. */
  kill(lateMs: number, { clock }: CountedWorld): void {
    this.process.kill()
    clock.after(lateMs, () => {
      for (const id of this.relay.programs.keys()) this.relay.kill(id, 'ends with its node')
    })
  }
}
