/**
 * The shared host processes of one node: how many it needs, which gets a new worker, and which workers change their host.
 * Each host is priced and rebalanced as a machine with one event loop and one heap: docs/adr/0054-several-hosts.md.
 */
import { type Random, sample } from '../base/world.ts'
import type { LoadVector } from '../gossip/types.ts'
import { machineCost, NO_DEMAND, scaleOf, totalDemand, withDemand } from './cost.ts'
import {
  CONNECTIONS_PER_LOOP,
  LOOP_FULL,
  MOVES_MAX,
  REQUESTS_PER_CORE,
  RESIDENCY_MS_MIN,
} from './limits.ts'
import { fullness, type MemoryUse } from './memory-limits.ts'
import { proposeRound } from './round.ts'
import type { Movable, Peer } from './types.ts'

/** Above this utilisation of its loop or heap, a host hands work over. Below it, a move gains too little. */
const BUSY = 0.65
/** A node has enough hosts for this mean utilisation. */
const AIMED = 0.5
/** Two event loops with the same work differ by this much over a few seconds. */
const LOOP_NOISE = 0.1
/** Prices rise as gently as between two machines. Steeper ones would outweigh the cost of calls between hosts. */
const N_MACHINES = 2
/** The time of a call between two hosts, and its part of that between two machines (`affinity.ts`). */
const LOCAL_CALL = { seconds: 0.000_2, part: 0.1 }
/** Two workers move as one if their calls, between hosts, would add this part to the work of the busier one. */
const BOUND_PART = 0.25
/** The rebalancer hands over only a part of a share, because nodes know old loads. Hosts can go on at once. */
const PASSES = 4

export interface HostLoad {
  readonly id: number
  readonly loop: number
  readonly heap: MemoryUse
  /** The number of its awake workers. */
  readonly awake: number
}

export interface HostedWorker {
  readonly id: string
  /** Its part of the event loop. */
  readonly loop: number
  readonly memoryBytes: number
  readonly stateBytes: number
  readonly ageMs: number
  /** The workers of this node that it calls most, or that call it. */
  readonly partners: readonly Partner[]
}

interface Partner {
  readonly id: string
  readonly host: number
  readonly messagesPerSecond: number
}

export interface HostMove {
  readonly worker: string
  readonly from: number
  readonly to: number
}

interface WorkerUse {
  readonly loopShare?: number
  readonly requestsPerSecond: number
  readonly queued: number
}

/**
 * Divides the utilisation of a host among its workers, whose own means lag behind and miss the work of timers. A full loop
 * hides how much more they need, so each then also asks for the time to clear its queue within a second.
 */
export function loopDemands(loop: number, workers: readonly WorkerUse[]): number[] {
  const measured = workers.reduce((sum, { loopShare = 0 }) => sum + loopShare, 0)
  const turns = workers.reduce((sum, { requestsPerSecond }) => sum + requestsPerSecond, 0)
  return workers.map(({ loopShare = 0, requestsPerSecond, queued }) => {
    const used = loop * (measured > 0 ? loopShare / measured : 1 / workers.length)
    if (loop <= LOOP_FULL || turns === 0) return used
    const turnSeconds = requestsPerSecond > 0 ? used / requestsPerSecond : loop / turns
    return Math.min(1, used + queued * turnSeconds)
  })
}

export function isBusy({ loop, heap }: HostLoad): boolean {
  return Math.max(loop, fullness(heap)) > BUSY
}

/** The number of hosts for the present load. It stays as it is between `AIMED` and `BUSY`. */
export function neededHosts(hosts: readonly HostLoad[]): number {
  const sum = (figure: (host: HostLoad) => number): number =>
    hosts.reduce((total, host) => total + figure(host), 0)
  const used = Math.max(
    sum(({ loop }) => loop),
    sum(({ heap }) => fullness(heap)),
  )
  // A worker cannot use more than one host.
  const needed = Math.max(1, Math.min(Math.ceil(used / AIMED), sum(({ awake }) => awake) + 1))
  return used > BUSY * hosts.length ? needed : Math.min(needed, hosts.length)
}

/** A host with one worker that fills it would look cheap beside hosts with many, so busy ones come last. */
export function cheapestHost<Host extends HostLoad>(hosts: readonly Host[]): Host | undefined {
  const scale = scaleOf(hosts.map(vectorOf))
  const cost = (host: Host): number => machineCost(vectorOf(host), N_MACHINES, scale)
  const rank = (host: Host): number => Number(isBusy(host)) + Number(host.loop > LOOP_FULL)
  return hosts.toSorted((a, b) => rank(a) - rank(b) || cost(a) - cost(b))[0]
}

function vectorOf({ loop, heap, awake }: HostLoad): LoadVector {
  const limits = {
    cpuCapacity: 1,
    requestsMax: REQUESTS_PER_CORE,
    connectionsMax: CONNECTIONS_PER_LOOP,
  }
  return { ...NO_DEMAND, ...limits, ...heap, loop, workers: awake, classes: [], lagMs: 0 }
}

/** Workers that move together. */
interface Group extends Movable {
  readonly members: readonly HostedWorker[]
}

/** `workersOf`: those that may move. */
export function proposeHostMoves<Host extends HostLoad>(
  hosts: readonly Host[],
  workersOf: (host: Host) => readonly HostedWorker[],
  { random, hysteresis }: { readonly random: Random; readonly hysteresis: number },
): HostMove[] {
  // Idle workers are not evened out by their number: they move within seconds when they become busy.
  const loads = new Map(hosts.map((host) => [host.id, { ...vectorOf(host), workers: 0 }]))
  const peerOf = (id: number): Peer => {
    const doubt = { ...NO_DEMAND, loop: LOOP_NOISE }
    return { id: String(id), load: loads.get(id)!, loadAgeMs: 0, doubt }
  }
  const moves = new Map<string, HostMove>()
  for (const host of hosts.toSorted((a, b) => b.loop - a.loop)) {
    // Two workers that call each other must not change places.
    const workers = workersOf(host).filter(
      ({ partners }) => !partners.some(({ id }) => moves.has(id)),
    )
    const groups = new Map(offered(host, workers, random).map((group) => [group.id, group]))
    const send = ({ id, members, demand }: Group, to: number): void => {
      groups.delete(id)
      loads.set(host.id, withDemand(loads.get(host.id)!, demand, -1))
      loads.set(to, withDemand(loads.get(to)!, demand))
      for (const { id: worker } of members) moves.set(worker, { worker, from: host.id, to })
    }
    // That leaves the same loads as moving all its neighbours.
    const filling = [...groups.values()].find(({ demand }) => demand.loop! > LOOP_FULL)
    const empty = hosts.find(({ id, awake, loop }) => awake === 0 && loads.get(id)!.loop === loop)
    if (filling && empty && filling.members.length < host.awake) send(filling, empty.id)
    for (let pass = 0; pass < PASSES && groups.size > 0; pass++) {
      const peers = hosts.filter((other) => other !== host).map(({ id }) => peerOf(id))
      const own = (): Group[] => [...groups.values()]
      const options = { random, hysteresis, nMachines: N_MACHINES }
      const { proposals } = proposeRound(peerOf(host.id), peers, { all: own, some: own }, options)
      for (const { worker, to } of proposals) send(groups.get(worker)!, Number(to))
    }
  }
  return [...moves.values()]
}

/** The groups that the host would give away: if it is not busy, only to their partners. */
function offered(host: HostLoad, workers: readonly HostedWorker[], random: Random): Group[] {
  const groups = boundTogether(workers)
    .filter(
      (members) =>
        isBusy(host) ||
        members.some(({ partners }) => partners.some((one) => one.host !== host.id)),
    )
    .map((members) => groupOf(host, members))
    .filter(({ ageMs }) => ageMs >= RESIDENCY_MS_MIN)
  const sizeOf = ({ demand }: Group): number =>
    demand.loop! + demand.memoryBytes / host.heap.memoryBytesMax
  groups.sort((a, b) => sizeOf(b) - sizeOf(a))
  return [...groups.slice(0, MOVES_MAX), ...sample(random, groups.slice(MOVES_MAX), MOVES_MAX)]
}

/** One of two workers that mostly call each other would never leave a full host alone. */
function boundTogether(workers: readonly HostedWorker[]): HostedWorker[][] {
  const left = new Map(workers.map((worker) => [worker.id, worker]))
  const groups: HostedWorker[][] = []
  for (const first of left.values()) {
    const members = [first]
    left.delete(first.id)
    for (const { loop, partners } of members) {
      for (const { id, messagesPerSecond } of partners) {
        const partner = left.get(id)
        const callsLoop = messagesPerSecond * LOCAL_CALL.seconds
        if (!partner || callsLoop < BOUND_PART * Math.max(loop, partner.loop)) continue
        members.push(partner)
        left.delete(id)
      }
    }
    groups.push(members)
  }
  return groups
}

function groupOf(host: HostLoad, members: readonly HostedWorker[]): Group {
  const names = new Set(members.map(({ id }) => id))
  const partners = members.flatMap((one) => one.partners.filter(({ id }) => !names.has(id)))
  const traffic = partners.map((one) => ({
    nodes: [String(one.host)],
    messagesPerSecond: one.messagesPerSecond * LOCAL_CALL.part,
    bytesPerSecond: 0,
  }))
  const allowed = [host.id, ...partners.map((one) => one.host)].map(String)
  const whyNot = (to: string): string | undefined =>
    isBusy(host) || allowed.includes(to) ? undefined : 'no partner'
  // With its memory, a light worker would count as a user of memory, and stay in a full event loop.
  const countsMemory = (bytes: number): boolean =>
    fullness(host.heap) > BUSY || bytes > host.heap.memoryBytesMax / MOVES_MAX
  const demands = members.map(({ loop, memoryBytes }) => ({
    ...NO_DEMAND,
    loop,
    memoryBytes: countsMemory(memoryBytes) ? memoryBytes : 0,
  }))
  return {
    id: members[0]!.id,
    members,
    demand: totalDemand(demands),
    stateBytes: members.reduce((sum, { stateBytes }) => sum + stateBytes, 0),
    ageMs: members.reduce((least, { ageMs }) => Math.min(least, ageMs), Number.POSITIVE_INFINITY),
    affinity: { traffic, whyNot },
  }
}
