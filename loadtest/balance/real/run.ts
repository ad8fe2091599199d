/**
 * One run of a situation with real sockets. All contenders run at the same time, each before its
 * own servers, so that the noise of the machine hits all alike.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePort } from '../../../test/helpers/ports.ts'
import { type Cpu, childrenOf, meterCpu } from '../../processes.ts'
import { counts, type PlannedRequest, planRequests, type Situation } from '../situation.ts'
import { SITUATIONS } from '../situations.ts'
import { Clients, type Outcome } from './client.ts'
import { PacedClock } from './clock.ts'
import { CLUSTER, startCluster } from './cluster.ts'
import { type Contender, type Stage, startBalancer } from './contenders.ts'
import { Listener } from './listener.ts'

/** Shorter than in the simulator, so that all situations take about ten minutes. */
const END_MS = 20_000

const SHARDS: Situation = {
  ...SITUATIONS.find(({ name }) => name === 'one-slot')!,
  name: 'shards',
  title: '8 servers of one slot at 80 %; heavy tail, σ = 1.3; 4 shards',
  kinds: [{ path: '/items/', weight: 1, workMs: 30, sigma: 1.3 }],
  load: 0.8,
  shards: 4,
}

export const ALL: readonly Situation[] = [...SITUATIONS, SHARDS, CLUSTER].map((situation) => ({
  ...situation,
  endMs: END_MS,
}))

/** A request that counts, as its client saw it. */
export interface Sample {
  readonly atMs: number
  /** From the time when the request was due. */
  readonly latencyMs: number
  /** `left`: the client left at the deadline. */
  readonly outcome: Outcome | 'left'
}

export interface Settings {
  readonly seed: number
  readonly shards: number
}

export interface Run {
  /** For each contender. */
  readonly samples: readonly (readonly Sample[])[]
  /** How much later than due each request was sent. The servers are as late: they share the clock. */
  readonly lateMs: readonly number[]
  /** For each contender: the CPU time of its processes for a request, with those of the warm-up. */
  readonly cpu: readonly Cpu[]
}

export async function run(
  situation: Situation,
  contenders: readonly Contender[],
  { seed, shards }: Settings,
): Promise<Run> {
  const requests = planRequests(situation, seed)
  const start = situation.name === CLUSTER.name ? startCluster : startBalancer
  const clock = new PacedClock()
  const stops: (() => unknown)[] = []
  const stage: Stage = {
    folder: mkdtempSync(join(tmpdir(), 'aries-balance-')),
    shards,
    ports: portsOfRun(),
    defer: (stop) => stops.push(stop),
  }
  try {
    const fronts: number[][] = []
    const processes: number[][] = []
    for (const contender of contenders) {
      const earlier = childrenOf(process.pid)
      const servers = await stage.ports(situation.servers.length)
      for (const [index, port] of servers.entries()) {
        const listener = new Listener({ clock, situation, requests, index, port })
        stage.defer(() => listener.close())
        await listener.listen()
      }
      const ports: number[] = []
      while (ports.length < (situation.fronts ?? 1)) {
        ports.push(await start(contender, servers, stage))
      }
      fronts.push(ports)
      processes.push(childrenOf(process.pid).filter((pid) => !earlier.includes(pid)))
    }
    const clients = fronts.map((ports) => ports.map((port) => new Clients(port)))
    for (const one of clients.flat()) stage.defer(() => one.close())
    const meters = processes.map((roots) => meterCpu(roots))
    const sent = await send(situation, requests, clients, clock)
    return { ...sent, cpu: meters.map((cpuFor) => cpuFor(requests.length)) }
  } finally {
    clock.stop()
    // Clients first and servers last, so that nothing sees a failure.
    for (const stop of stops.toReversed()) await stop()
    rmSync(stage.folder, { recursive: true, force: true })
  }
}

/** A port looks free until its program has started, and while its server is down. */
function portsOfRun(): Stage['ports'] {
  const taken = new Set<number>()
  return async (count) => {
    const ports: number[] = []
    while (ports.length < count) {
      const port = await freePort()
      if (!taken.has(port)) ports.push(port)
      taken.add(port)
    }
    return ports
  }
}

/** Sends each request to all contenders when it is due, whatever has become of earlier ones. */
function send(
  situation: Situation,
  requests: readonly PlannedRequest[],
  clients: readonly (readonly Clients[])[],
  clock: PacedClock,
): Promise<Omit<Run, 'cpu'>> {
  const { promise, resolve } = Promise.withResolvers<Omit<Run, 'cpu'>>()
  const samples = clients.map((): Sample[] => [])
  const lateMs: number[] = []
  let open = requests.length * clients.length
  const ask = (contender: number, request: PlannedRequest, path: string): void => {
    const { atMs, front } = request
    const end = (outcome: Sample['outcome']): void => {
      deadline.cancel()
      const latencyMs = clock.realMs - atMs
      if (counts(situation, request)) samples[contender]!.push({ atMs, latencyMs, outcome })
      if (--open === 0) resolve({ samples, lateMs })
    }
    const leave = clients[contender]![front]!.get(path, end)
    const deadline = clock.after(situation.deadlineMs, () => {
      leave()
      end('left')
    })
  }
  for (const [index, request] of requests.entries()) {
    clock.after(request.atMs, () => {
      const path = situation.kinds[request.kind]!.path + index
      // Each contender is the first in turn.
      for (let i = 0; i < clients.length; i++) ask((index + i) % clients.length, request, path)
      if (counts(situation, request)) lateMs.push(clock.realMs - request.atMs)
    })
  }
  clock.start()
  return promise
}
