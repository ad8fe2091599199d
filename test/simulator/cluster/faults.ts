/** Faults of the simulated cluster: at random times, or aimed at a step of a move. */

import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, randomInt, sample } from '../../../src/base/world.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { BadLink } from '../runtime/tcp.ts'
import type { Cluster } from './cluster.ts'
import { STORE_MACHINE } from './store.ts'

/** For this long after a fault, other nodes may take over the node's workers. */
const DISTURBED_MS = 6_000
const RESTART_MS_MAX = 120

/** One kind of fault. `at`: a node or front; `other`: another node. */
type Fault = (faults: Faults, at: string, other: string) => void

const FAULTS = {
  'crash of the host': (faults, at) => faults.crashHost(at),
  'crash of the node': (faults, at) => faults.crash(at),
  'crash of a front': (faults) => faults.crash(faults.anyFront()),
  'pause of the host': (faults, at) => faults.pauseHost(at),
  'pause of the control loop': (faults, at) => faults.pauseNode(at),
  'pause of the machine': (faults, at) => faults.pauseMachine(at),
  'pause of a front': (faults) => faults.pauseMachine(faults.anyFront()),
  'one way cut': (faults, at, other) => faults.cutOneWay(at, other),
  'cut from the store': (faults, at) => faults.cutOneWay(at, STORE_MACHINE),
  'cut of the store': (faults, at) => faults.cutOneWay(STORE_MACHINE, at),
  'cut from a front': (faults, at) => faults.cutOneWay(faults.anyFront(), at),
  'machine cut off': (faults, at) => faults.cutOff(at),
  'broken connection': (faults, at, other) => faults.breakConnections(at, other),
  'crash of the store': (faults) => faults.crashStore(),
  'stuck store': (faults) => faults.stickStore(),
  'claim without an answer': (faults, at) => faults.loseClaim(at),
  'commit without an answer': (faults, at) => faults.loseCommit(at),
  'crash of the host at a commit': (faults, at) => faults.crashAtCommit(at),
} satisfies Record<string, Fault>

export type FaultKind = keyof typeof FAULTS
export const FAULT_KINDS = Object.keys(FAULTS) as FaultKind[]

/** What makes a machine sick. Each lasts until `heal`. `share`: a drawn number below 1. */
const BAD_LINKS = {
  'slow link': (share) => ({ delayMs: 180 + 170 * share }),
  'lossy link': (share) => ({ loss: 0.3 + 0.2 * share }),
  'link that drops large packets': () => ({ dropsLarge: true }),
  'slow path to the store': (share) => ({ onlyTo: STORE_MACHINE, delayMs: 220 + 130 * share }),
  'path to the store that drops large packets': () => ({ onlyTo: STORE_MACHINE, dropsLarge: true }),
  'slow path to a front': (share) => ({ onlyTo: 'f1', delayMs: 300 + 300 * share }),
} satisfies Record<string, (share: number) => BadLink>

export interface FaultsDeps {
  readonly clock: VirtualClock
  readonly random: Random
  readonly cluster: Cluster
  readonly say: (text: string) => void
}

export class Faults {
  count = 0
  /** Whether a fault was one of a front. */
  hasHitFront = false
  readonly #deps: FaultsDeps
  readonly #disturbedMs = new Map<string, number>()
  #calm = false
  #always = false

  constructor(deps: FaultsDeps) {
    this.#deps = deps
  }

  /** Whether the machine had a fault recently, or up to `earlierMs` before that. */
  disturbed(machine: string, earlierMs: number): boolean {
    if (this.#always) return true
    const atMs = this.#disturbedMs.get(machine)
    return atMs !== undefined && this.#deps.clock.nowMs() - atMs < DISTURBED_MS + earlierMs
  }

  /** Marks all machines as permanently disturbed, because small faults occur everywhere. */
  disturbAlways(): void {
    this.#always = true
  }

  /** Injects the fault at `at` now. */
  strike(kind: FaultKind, at: string, other: string): void {
    if (this.#calm) return
    this.count++
    if (kind.includes('front')) this.hasHitFront = true
    this.#deps.say(`FAULT ${kind}: ${at} ${other}`)
    const fault: Fault = FAULTS[kind]
    fault(this, at, other)
  }

  /** Gives the machine a bad link of a random kind, or too little CPU time. */
  sicken(machine: string): void {
    const { cluster, random, say } = this.#deps
    const kinds = Object.entries(BAD_LINKS)
    const [kind, linkOf] = kinds[randomInt(random, kinds.length + 1)] ?? ['starved machine']
    this.count++
    if (cluster.fronts.includes(machine)) this.hasHitFront = true
    say(`FAULT ${kind}: ${machine}`)
    if (linkOf) cluster.tcp.spoil(machine, linkOf(random.next()))
    else this.#starve(machine)
  }

  /** Its processes run only for moments. */
  #starve(machine: string): void {
    if (this.#calm) return
    const processes = this.#deps.cluster.processesOf(machine)
    for (const process of processes) process.pause()
    this.#later(300, 1_000, () => {
      for (const process of processes) process.resume()
      this.#later(5, 60, () => this.#starve(machine))
    })
  }

  /** Ends all faults and prevents new ones. */
  heal(): void {
    this.#calm = true
    const { cluster } = this.#deps
    cluster.tcp.heal()
    cluster.tcp.repairLinks()
    cluster.store.up()
    const calm = { cut: 0, late: 0 }
    Object.assign(cluster.tcp.faults, calm)
    Object.assign(cluster.store.faults, { lostCalls: 0, lostAnswers: 0 })
    const { unheardClaims, unheardCommits, fatalCommits } = cluster.store.faults
    for (const machines of [unheardClaims, unheardCommits, fatalCommits]) machines.clear()
    cluster.gossip.falseAlarms = 0
  }

  anyFront(): string {
    const { fronts } = this.#deps.cluster
    return fronts[randomInt(this.#deps.random, fronts.length)]!
  }

  crashHost(node: string): void {
    this.#disturb(node)
    for (const host of this.#someHosts(node)) host.kill()
  }

  crash(id: string): void {
    this.#disturb(id)
    const { cluster, clock, random } = this.#deps
    const process = cluster.process(id)
    if (process.dead) return
    process.kill()
    clock.after(5 + random.next() * RESTART_MS_MAX, () => cluster.boot(id))
  }

  pauseHost(node: string): void {
    this.#pause(node, this.#someHosts(node))
  }

  #someHosts(node: string): VirtualProcess[] {
    const { cluster, random } = this.#deps
    const hosts = cluster.hostsOf(node)
    return hosts.length < 2 ? hosts : sample(random, hosts, 1 + randomInt(random, hosts.length))
  }

  pauseNode(node: string): void {
    this.#pause(node, [this.#deps.cluster.process(node)])
  }

  pauseMachine(id: string): void {
    this.#pause(id, this.#deps.cluster.processesOf(id))
  }

  cutOneWay(from: string, to: string): void {
    this.#cut([[from, to]])
  }

  /** Blocks all traffic of the machine in both directions. */
  cutOff(id: string): void {
    const { nodes, fronts } = this.#deps.cluster
    const others = [...nodes, ...fronts, STORE_MACHINE].filter((other) => other !== id)
    this.#cut(others.flatMap((other) => [[id, other] as const, [other, id] as const]))
  }

  breakConnections(at: string, other: string): void {
    const { cluster } = this.#deps
    this.#disturb(at)
    this.#disturb(other)
    cluster.tcp.breakBetween(at, other)
  }

  crashStore(): void {
    for (const node of this.#deps.cluster.nodes) this.#disturb(node)
    this.#deps.cluster.store.crash()
    this.#later(50, 900, () => this.#deps.cluster.store.up())
  }

  stickStore(): void {
    for (const node of this.#deps.cluster.nodes) this.#disturb(node)
    this.#deps.cluster.store.stick()
    this.#later(50, 1_800, () => this.#deps.cluster.store.up())
  }

  /** The response to the node's next claim is lost, whether or not the claim was applied. */
  loseClaim(node: string): void {
    this.#disturb(node)
    this.#deps.cluster.store.faults.unheardClaims.add(node)
  }

  /** The same for its next commit. */
  loseCommit(node: string): void {
    this.#disturb(node)
    this.#deps.cluster.store.faults.unheardCommits.add(node)
  }

  /** Kills the host while its next commit is under way. */
  crashAtCommit(node: string): void {
    this.#disturb(node)
    this.#deps.cluster.store.faults.fatalCommits.add(node)
  }

  #pause(machine: string, processes: readonly VirtualProcess[]): void {
    this.#disturb(machine)
    for (const process of processes) process.pause()
    this.#later(20, 1_500, () => {
      this.#disturb(machine)
      for (const process of processes) process.resume()
    })
  }

  #cut(directions: readonly (readonly [from: string, to: string])[]): void {
    const { tcp } = this.#deps.cluster
    for (const [from, to] of directions) {
      this.#disturb(from)
      this.#disturb(to)
      tcp.cut(from, to)
    }
    this.#later(30, 1_500, () => {
      for (const [from, to] of directions) {
        this.#disturb(from)
        this.#disturb(to)
      }
      // Ends all cuts at once. That only shortens the others.
      tcp.heal()
    })
  }

  #disturb(machine: string): void {
    this.#disturbedMs.set(machine, this.#deps.clock.nowMs())
  }

  #later(minMs: number, maxMs: number, run: () => void): void {
    const { clock, random } = this.#deps
    clock.after(minMs + random.next() * (maxMs - minMs), run)
  }
}
