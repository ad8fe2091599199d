/**
 * The scenarios of the simulated cluster, with the invariants during and after each. The limits
 * leave a margin above the results of a thousand seeds. `test/sim/placement-bugs.ts` has changes to
 * the core that each scenario detects.
 */
import { USHER } from '../../src/placement/limits.ts'
import { ROUND_MS } from './placement-cluster.ts'
import { MEMORY_BYTES_MAX, type SimNode } from './placement-node.ts'
import type { PlacementRun } from './placement-run.ts'

export interface Scene {
  readonly name: string
  readonly run: (run: PlacementRun) => void
}

/** Time until all nodes know each other. Before that, the few known nodes receive all workers. */
const COLD_MS = 2_000
const SETTLE_MS = 20_000
/**
 * With a reliable network, all nodes know of an event after this time, and running moves have
 * ended.
 */
const KNOWN_MS = 3_000
const CALM_MS = 20_000
/**
 * Fractions of the mean: the least number of workers that a node must have in the end, and the most
 * it may have.
 */
const FAIR_MIN = 0.75
const CROWDED = 1.3
/** No node is filled beyond this fraction of its memory while load reports are recent. */
const FILLED_MAX = USHER.below + 0.03
/**
 * When many workers start at once: the most that one node may receive, as a fraction of the mean.
 */
const BURST_MAX = 1.6

/** A node joins. It must soon carry its share, without being flooded on the way. */
const join: Scene = {
  name: 'join',
  run(run) {
    run.addNodes(run.between(2, 11))
    run.arrive(run.between(300, run.quick ? 500 : 1_000))
    watchCrowds(run, SETTLE_MS)
    const newcomer = run.addNode('new')
    watchCrowds(run, 10_000 * run.patience)
    checkShare(run, newcomer)
    watchCrowds(run, 10_000 * run.patience)
    checkCalm(run)
    run.checkPingPong(run.isStormy ? 8 : 6)
  },
}

/** All workers are on one node. They must spread within a few rounds, with about one move each. */
const skew: Scene = {
  name: 'skew',
  run(run) {
    const nodes = run.addNodes(run.between(3, 10))
    const count = run.between(200, run.quick ? 400 : 800)
    for (let i = 0; i < count; i++) {
      const { cpu, stateBytes } = run.drawWorker()
      run.cluster.addWorker(nodes[0]!, cpu, stateBytes)
    }
    const rounds = (15 + count / 40) * run.patience
    run.watch(rounds * ROUND_MS)
    for (const node of run.nodes) checkShare(run, node)
    const most = Math.max(...run.nodes.map(({ workers }) => workers.size))
    run.note('skewCrowd', most / crowd(run))
    if (most > crowd(run)) run.violate(`${most} workers are still on one node (mean ${run.mean})`)
    const moves = run.movesSince(0) / count
    run.note('skewMovesPerWorker', moves)
    if (moves > 1.8) run.violate(`${moves.toFixed(2)} moves for each worker`)
    checkCalm(run)
    run.checkPingPong(run.isStormy ? 8 : 6)
  },
}

/**
 * Another process takes most of one machine's CPU, and then of another's. Only as many workers as
 * needed must leave.
 */
const antagonist: Scene = {
  name: 'antagonist',
  run(run) {
    const nodes = run.addNodes(run.between(3, 8))
    for (let i = 0; i < nodes.length * 20; i++) {
      run.cluster.placeWorker(0.005 + 0.03 * run.random.next(), 100_000)
    }
    run.watch(SETTLE_MS)
    const beganMs = run.clock.nowMs()
    const hops = run.between(2, 5)
    for (let hop = 0; hop < hops; hop++) {
      const node = nodes[run.between(0, nodes.length - 1)]!
      const before = node.workersCpu
      node.machine.otherCpu = run.between(10, 20)
      const isLong = run.random.next() < 0.5
      run.watch(isLong ? 12_000 * run.patience : 500 + 2_500 * run.random.next())
      const left = node.workersCpu / before
      if (isLong) {
        run.note('leftAtAntagonist', left)
        if (left > 0.7) run.violate(`${node.id} keeps ${left.toFixed(2)} of its work`)
      }
      node.machine.otherCpu = 0
      if (isLong) run.watch(15_000 * run.patience)
    }
    run.watch(SETTLE_MS * run.patience)
    const mean = nodes.reduce((sum, node) => sum + node.workersCpu, 0) / nodes.length
    for (const node of nodes) {
      run.note('unfilled', 1 - node.workersCpu / mean)
      if (node.workersCpu < 0.5 * mean) run.violate(`${node.id} is not filled again`)
    }
    // Workers move away and back, some of them twice, and other workers make room.
    const moves = run.movesSince(beganMs) / (hops * 20)
    run.note('movesPerHop', moves)
    if (moves > (run.isStormy ? 7 : 3))
      run.violate(`${moves.toFixed(2)} moves for each worker of a node and hop`)
    // All workers are busy, so noise and the last tenth of the difference still cause a few moves.
    checkCalm(run, 0.1)
    run.checkPingPong(2 * hops + 4, run.isStormy ? 0.3 : 0.05)
  },
}

/** A node runs out of memory while all other CPUs are busy. Workers must leave it nevertheless. */
const hog: Scene = {
  name: 'hog',
  run(run) {
    const nodes = run.addNodes(run.between(3, 8))
    for (let i = 0; i < nodes.length * 40; i++) {
      run.cluster.placeWorker(0.002, 1_000_000 * run.between(1, 15))
    }
    run.watch(SETTLE_MS)
    const [full, ...others] = nodes as [SimNode, ...SimNode[]]
    for (const node of others) node.machine.otherCpu = 3.6
    others[0]!.machine.otherBytes = 0.77 * MEMORY_BYTES_MAX - others[0]!.memoryBytes
    run.watch(5_000)
    // These workers take seconds to move. Those that are already leaving must not be counted as
    // staying.
    if (run.random.next() < 0.5) {
      run.cluster.addWorker(full, 0.002, 0.2 * MEMORY_BYTES_MAX)
      run.cluster.addWorker(full, 0.002, 0.28 * MEMORY_BYTES_MAX)
    }
    const workersBytes = full.memoryBytes - full.machine.otherBytes
    full.machine.otherBytes = 0.97 * MEMORY_BYTES_MAX - workersBytes
    const beganMs = run.clock.nowMs()
    const isFull = (): boolean => full.memoryBytes > USHER.above * MEMORY_BYTES_MAX
    let curedMs: number | undefined
    run.watch(20_000 * run.patience, () => {
      if (curedMs === undefined && !isFull()) curedMs = run.clock.nowMs() - beganMs
      // Some nodes still send workers because of old load reports. With an unreliable network this
      // lasts long.
      const isKnown = run.clock.nowMs() - beganMs > KNOWN_MS
      const isRelapse = curedMs !== undefined && isFull() && isKnown && !run.isStormy
      if (isRelapse) run.violate(`${full.id} is full again`)
      for (const node of others) {
        run.note('filledMost', node.memoryBytes / MEMORY_BYTES_MAX)
        if (node.memoryBytes > (run.isStormy ? USHER.above : FILLED_MAX) * MEMORY_BYTES_MAX)
          run.violate(`${node.id} was filled up`)
      }
    })
    run.note('curedMs', curedMs ?? 1e6)
    if (curedMs === undefined || isFull()) run.violate(`${full.id} is still full`)
    else if (curedMs > (run.isStormy ? 20_000 : 10_000))
      run.violate(`${full.id} was full for ${curedMs} ms`)
    const ushered = run.movesSince(beganMs, ({ why }) => why === 'usher')
    if (ushered === 0) run.violate('nobody was ushered')
    // One large worker that left may have made room for many small ones.
    const sent = run.movesSince(
      beganMs + KNOWN_MS,
      ({ to, filled }) => to === full && filled > FILLED_MAX,
    )
    run.note('sentToFull', sent)
    if (sent > 0.5 * ushered + 3)
      run.violate(`${sent} workers came to ${full.id}, which had no room, and ${ushered} went`)
    run.checkPingPong(run.isStormy ? 8 : 6)
  },
}

/**
 * Many workers start at once, before any load report. The nodes that place them must count their
 * own placements.
 */
const burst: Scene = {
  name: 'burst',
  run(run) {
    const nodes = run.addNodes(run.between(4, 12))
    for (let i = 0; i < nodes.length * 20; i++) run.cluster.placeWorker(0.001, 100_000)
    run.watch(SETTLE_MS)
    const before = new Map(nodes.map((node) => [node, node.workers.size]))
    const many = nodes.length * 30
    const isOne = run.random.next() < 0.5
    for (let i = 0; i < many; i++)
      run.cluster.placeWorker(0.001, 100_000, isOne ? nodes[0] : undefined)
    const mean = many / nodes.length
    for (const node of nodes) {
      const came = node.workers.size - before.get(node)!
      run.note('burstMost', came / mean)
      if (came > BURST_MAX * mean + 5) run.violate(`${came} of ${many} came to ${node.id}`)
    }
    run.watch(SETTLE_MS)
    checkCalm(run)
  },
}

export const SCENES: readonly Scene[] = [join, skew, antagonist, hog, burst]

/**
 * The most workers that a node may have without counting as flooded: a fraction of the mean, plus
 * random variation for small numbers.
 */
function crowd({ mean, isStormy }: PlacementRun): number {
  return CROWDED * mean + (isStormy ? 6 : 3) * Math.sqrt(mean) + (isStormy ? 15 : 5)
}

function watchCrowds(run: PlacementRun, forMs: number): void {
  // A node that had more workers at the start may take its time to lose them.
  const before = new Map(run.nodes.map((node) => [node, node.workers.size]))
  run.watch(forMs, () => {
    if (run.clock.nowMs() < COLD_MS) return
    for (const [node, had] of before) {
      const most = Math.max(had, crowd(run))
      run.note('crowdedMost', node.workers.size / crowd(run))
      if (node.workers.size > most) run.violate(`${node.id} has ${node.workers.size} workers`)
    }
  })
}

function checkShare(run: PlacementRun, { id, workers }: SimNode): void {
  run.note('missingShare', 1 - workers.size / run.mean)
  const least = FAIR_MIN * run.mean - (run.isStormy ? 2 * Math.sqrt(run.mean) : 0)
  if (workers.size < least) run.violate(`${id} has only ${workers.size} of ${run.mean.toFixed(0)}`)
}

/** `movedMax`: as a fraction of the workers. */
function checkCalm(run: PlacementRun, movedMax = 0.015): void {
  const sinceMs = run.clock.nowMs()
  run.watch(CALM_MS)
  const moves = run.movesSince(sinceMs)
  run.note('calmMovesPerThousand', (1_000 * moves) / run.cluster.workers.length)
  if (moves > movedMax * run.cluster.workers.length + 2) run.violate(`${moves} moves in the calm`)
}
