/**
 * Nodes join and leave a cluster of real processes while its workers are in use. Each node runs in a cgroup with a
 * quota of CPU, so a new node brings capacity although all are on one machine.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type Random, sample, seededRandom } from '../../src/base/world.ts'
import { Cgroup, mayMakeCgroups } from '../../test/helpers/cgroups.ts'
import { TestCluster } from '../../test/helpers/cluster.ts'
import { Client } from '../../test/helpers/load.ts'
import { progress } from '../report.ts'
import {
  DEADLINE_MS,
  type Move,
  type PhaseFigures,
  phaseFigures,
  type Recording,
  type Second,
  type Span,
  seriesOf,
} from './joins-figures.ts'

const WORKER = fileURLToPath(new URL('./joins-worker.ts', import.meta.url))
const NODES = ['n1', 'n2', 'n3', 'n4']
/** Four nodes leave room for the front and the clients on two cores. */
const QUOTA_CORES = 0.4
/** With their own overhead, two nodes are then at about three quarters of their quotas. */
const WORK_CORES = 0.4
const PER_SECOND = 80
const BUSY = 100
const IDLE = 200
/** The dearest worker costs 30 times as much as the cheapest. */
const SKEW = 0.74
/** Load is even while no node differs from the mean by more than this part of its quota. */
const EVEN = 0.1

export interface JoinsResult {
  /** The CPU of each node. Null: no cgroups may be made here, so the nodes shared the machine. */
  readonly quotaCores: number | null
  /** What was run, in a sentence. */
  readonly about: string
  readonly phases: readonly PhaseFigures[]
  readonly series: readonly Second[]
}

interface Unit {
  readonly name: string
  readonly cores: number
  readonly perSecond: number
}

/** Takes about two minutes; `quick`: less than one. */
export async function runJoins(options: { quick: boolean; seed: number }): Promise<JoinsResult> {
  const groups = mayMakeCgroups() ? NODES.map((id) => new Cgroup(id)) : []
  if (groups.length === 0) progress('no cgroups may be made here: the nodes share the machine')
  try {
    for (const group of groups) group.limitCores(QUOTA_CORES)
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      nodes: 2,
      spare: 2,
      on: (i) => groups[i]?.on ?? [],
      routes: [{ path: '/unit/:key', worker: WORKER }],
    })
    let keep = true
    try {
      const figures = await measure(cluster, options)
      keep = figures.phases.some(({ failed }) => failed > 0)
      const cpu =
        groups.length > 0 ? `each node has ${QUOTA_CORES} cores` : 'the nodes share the CPU'
      const about = `${BUSY} busy and ${IDLE} idle workers, ${WORK_CORES} cores of work in ${PER_SECOND} writes a second; ${cpu}`
      return { quotaCores: groups.length > 0 ? QUOTA_CORES : null, about, ...figures }
    } finally {
      if (keep) progress(`the logs stay in ${cluster.dir}`)
      await cluster.stop({ keep })
    }
  } finally {
    for (const group of groups) group.remove()
  }
}

async function measure(
  cluster: TestCluster,
  { quick, seed }: { quick: boolean; seed: number },
): Promise<Pick<JoinsResult, 'phases' | 'series'>> {
  const random = seededRandom(seed)
  const units = drawUnits(random)
  const client = new Client(cluster.url, 1_000)
  const over = new AbortController()
  try {
    const firstNodes = new Map<string, string>()
    for (const unit of units) firstNodes.set(unit.name, (await send(client, unit)).node!)
    const traffic = sendTraffic(client, units, random, over.signal)
    const spans = await changeNodes(cluster, quick ? 8_000 : 25_000)
    over.abort()
    const recording: Recording = {
      workers: new Map(units.map((u) => [u.name, { ...u, node: firstNodes.get(u.name)! }])),
      moves: NODES.flatMap((node) => movesOf(cluster, node)).sort((a, b) => a.atMs - b.atMs),
      requests: await traffic,
    }
    const startMs = spans[0]!.beganMs
    const how = { startMs, evenCores: EVEN * QUOTA_CORES }
    return {
      phases: spans.map((span) => phaseFigures(recording, span, how)),
      series: seriesOf(recording, startMs, spans.at(-1)!.endedMs),
    }
  } finally {
    over.abort()
    await client.close()
  }
}

/** A dearer worker has both more and longer requests. */
function drawUnits(random: Random): Unit[] {
  const weights = Array.from({ length: BUSY + IDLE }, (_, i) => (i < BUSY ? (i + 1) ** -SKEW : 0))
  const total = weights.reduce((sum, weight) => sum + weight, 0)
  const roots = weights.reduce((sum, weight) => sum + Math.sqrt(weight), 0)
  return sample(random, weights, weights.length).map((weight, i) => ({
    name: `joins-worker/u${i}`,
    cores: (WORK_CORES * weight) / total,
    perSecond: (PER_SECOND * Math.sqrt(weight)) / roots,
  }))
}

function send(client: Client, { name, cores, perSecond }: Unit): ReturnType<Client['send']> {
  const ms = perSecond === 0 ? 0 : (1_000 * cores) / perSecond
  return client.send('POST', `/unit/${name.split('/')[1]}?ms=${ms.toFixed(2)}`)
}

/** Sends requests at random times, whether or not earlier ones are answered. */
async function sendTraffic(
  client: Client,
  units: readonly Unit[],
  random: Random,
  over: AbortSignal,
): Promise<Recording['requests']> {
  const gapMs = ({ perSecond }: Unit): number => (-1_000 * Math.log(1 - random.next())) / perSecond
  const due = units.map((unit) => ({ unit, atMs: Date.now() + gapMs(unit) }))
  const sent: Promise<Recording['requests'][number]>[] = []
  const timed = async (unit: Unit, atMs: number) => {
    const late = sleep(DEADLINE_MS, undefined, { ref: false })
    const answer = await Promise.race([send(client, unit).catch(() => undefined), late])
    return { atMs, ms: answer?.status === 200 ? Math.round(Date.now() - atMs) : Infinity }
  }
  while (!over.aborted) {
    const next = due.reduce((a, b) => (b.atMs < a.atMs ? b : a))
    const waitMs = next.atMs - Date.now()
    if (waitMs > 0) await sleep(waitMs)
    sent.push(timed(next.unit, next.atMs))
    next.atMs += gapMs(next.unit)
  }
  return Promise.all(sent)
}

/** Each phase lasts for `phaseMs` after its change. */
async function changeNodes(cluster: TestCluster, phaseMs: number): Promise<Span[]> {
  const add = (id: string) => async (): Promise<void> => {
    cluster.declare(cluster.nodeIds.length + 1)
    cluster.startNode(id)
    await cluster.readyNode(id)
  }
  const changes: Record<string, () => void | Promise<void>> = {
    'two nodes': () => undefined,
    'a third joins': add('n3'),
    'a fourth joins': add('n4'),
    'the first leaves': () => cluster.undeclare('n1'),
  }
  const spans: Span[] = []
  for (const [name, change] of Object.entries(changes)) {
    progress(name)
    const beganMs = Date.now()
    await change()
    const readyMs = Date.now()
    await sleep(phaseMs)
    spans.push({ name, nodes: cluster.nodeIds, beganMs, readyMs, endedMs: Date.now() })
  }
  return spans
}

function movesOf(cluster: TestCluster, node: string): Move[] {
  const lines = readFileSync(join(cluster.dir, `${node}.log`), 'utf8').split('\n')
  return lines
    .filter((line) => line.endsWith('"msg":"moved"}'))
    .map((line) => JSON.parse(line) as { time: string; worker: string; to: string })
    .map(({ time, worker, to }) => ({ atMs: Date.parse(time), worker, from: node, to }))
}
