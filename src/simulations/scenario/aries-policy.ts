import { type Random, randomInt } from '../../base/world.ts'
import { placementSchema } from '../../config/schema/members.ts'
import type { LoadVector } from '../../gossip/types.ts'
import { choose } from '../../placement/choose.ts'
import { totalDemand, withDemand } from '../../placement/cost.ts'
import { CPU_STRETCH_MAX, REQUESTS_PER_CORE } from '../../placement/limits.ts'
import { proposeRound } from '../../placement/round.ts'
import type { Candidate, Demand, Movable, MoveProposal } from '../../placement/types.ts'
import type { JobMove, JobView, MachineView, Policy, PolicyInit } from './policy.ts'

/** The defaults of a node. */
const placement = placementSchema.parse({})
const BYTES = 1_000_000

interface Sent {
  reportedAtS: number
  count: number
}

/** The production core, as a node uses it. A job is a worker that is always busy. */
export class Aries implements Policy {
  readonly #random: Random
  readonly #machines: number
  /** By deciding machine and target: jobs sent there since the target's last load report. */
  readonly #sent: Map<number, Sent>[]

  constructor(init: PolicyInit) {
    this.#random = init.random
    this.#machines = init.machines
    this.#sent = Array.from({ length: init.machines }, () => new Map<number, Sent>())
  }

  place(memoryMb: number, machines: readonly MachineView[], nowS: number): number {
    const local = machines[randomInt(this.#random, machines.length)]!
    const { chosen } = choose(
      machines.map((machine) => this.#candidate(local.index, machine, nowS)),
      demandOf(1, memoryMb),
      {
        random: this.#random,
        sample: placement.candidates,
        nMachines: this.#machines,
        local: String(local.index),
      },
    )
    // The job must run somewhere, even if no machine has enough memory.
    const to = chosen === undefined ? mostFree(machines) : Number(chosen)
    if (to !== local.index) this.#count(local.index, to)
    return to
  }

  round(
    self: MachineView,
    jobs: readonly JobView[],
    others: readonly MachineView[],
    nowS: number,
  ): JobMove[] {
    const own = this.#candidate(self.index, self, nowS)
    const workers = jobs.map((job) => movable(job, self.speed))
    const usual = totalDemand(workers.map(({ demand }) => demand))
    const peers = others.map((other) => {
      const peer = this.#candidate(self.index, other, nowS)
      return { ...peer, load: withDemand(peer.load, usual, peer.sentSince / (jobs.length || 1)) }
    })
    const all = () => workers
    const options = {
      random: this.#random,
      nMachines: this.#machines,
      hysteresis: placement.hysteresis,
    }
    const { proposals } = proposeRound(own, peers, { all, some: all }, options)
    return proposals.map((proposal) => this.#move(self.index, proposal))
  }

  #move(from: number, { worker, to }: MoveProposal): JobMove {
    this.#count(from, Number(to))
    return { job: Number(worker), to: Number(to) }
  }

  #candidate(by: number, machine: MachineView, nowS: number): Candidate {
    const sent = this.#sent[by]!.get(machine.index)
    const isNew = sent === undefined || sent.reportedAtS !== machine.reportedAtS
    if (isNew) this.#sent[by]!.set(machine.index, { reportedAtS: machine.reportedAtS, count: 0 })
    return {
      id: String(machine.index),
      load: loadOf(machine),
      loadAgeMs: (nowS - machine.reportedAtS) * 1_000,
      sentSince: isNew ? 0 : sent.count,
    }
  }

  #count(by: number, to: number): void {
    this.#sent[by]!.get(to)!.count++
  }
}

function mostFree(machines: readonly MachineView[]): number {
  const free = ({ memoryMb, usedMb }: MachineView): number => memoryMb - usedMb
  return machines.reduce((a, b) => (free(b) > free(a) ? b : a)).index
}

function demandOf(cpu: number, memoryMb: number): Demand {
  return { cpu, memoryBytes: memoryMb * BYTES, requests: 1, connections: 0, workers: 1 }
}

/** `cpu` is a whole core, which the job uses when it gets it, because loads count waiting jobs in the same way. */
function movable(job: JobView, cpu: number): Movable {
  const demand = demandOf(cpu, job.memoryMb)
  return { id: String(job.index), demand, stateBytes: demand.memoryBytes, ageMs: job.ageS * 1_000 }
}

/** A job counts as a worker with one request in flight: one endless turn in its own host. */
function loadOf(machine: MachineView): LoadVector {
  const cpuCapacity = machine.cores * machine.speed
  const wanted = machine.jobs * machine.speed + machine.cpuStolen * cpuCapacity
  return {
    cpu: Math.min(CPU_STRETCH_MAX * cpuCapacity, wanted),
    cpuCapacity,
    loop: 0,
    memoryBytes: machine.usedMb * BYTES,
    memoryBytesMax: machine.memoryMb * BYTES,
    requests: machine.jobs,
    requestsMax: machine.cores * REQUESTS_PER_CORE,
    connections: 0,
    connectionsMax: 1,
    ioBytesPerSecond: 0,
    workers: machine.jobs,
    classes: [],
    lagMs: 0,
  }
}
