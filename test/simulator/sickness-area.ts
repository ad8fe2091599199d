/** The production `Checkup` of all members on a model of traffic, queues and gossip (`sickness/`). */
import { seededRandom } from '../../src/base/world.ts'
import type { SeedResult, SimArea } from './area.ts'
import { ACCIDENTS, FAULTS, type FaultKind, spoil } from './sickness/faults.ts'
import type { BadLink, Machine } from './sickness/network.ts'
import { Run } from './sickness/run.ts'
import { Draw, describe, drawSituation, SMALL_SITE } from './sickness/situation.ts'
import { TROUBLES } from './sickness/troubles.ts'

const HEALTHY_MS = 60_000
/** In the area `hours`, a trouble lasts for this long, and then the next one begins. */
const EPISODE_MS = 300_000
const EPISODES = 12
const WARM_MS = 12_000
const FAULT_MS = 30_000
const FAILOVER_MS = 4_000
/** Long enough for a relapse, also if the probes prolong the first pause. */
const LONG_FAULT_MS = 170_000
const LASTING_FAULT_MS = 900_000
/** The third pause, prolonged by probes that fail, and the probation. */
const RETURN_MS_MAX = 610_000
/** A fault that does less harm to clients, in outage seconds of the machine's share, need not be found. */
const HARM_MIN = 2

function namesOf<T extends object>(table: T): (keyof T)[] {
  return Object.keys(table) as (keyof T)[]
}

export const healthyArea = {
  name: 'healthy',
  about: 'unequal clusters with bad keys, surges and slow stores, in which no member may leave',
  runSeed(seed: number): SeedResult {
    const draw = new Draw(seededRandom(seed))
    const run = new Run(draw, drawSituation(draw, 12, 3))
    run.say(describe(run.situation))
    for (let left = draw.whole(1, 3); left > 0; left--) {
      const name = draw.one(namesOf(TROUBLES))
      run.clock.after(draw.chance(0.25) ? 0 : draw.between(5_000, 30_000), () => {
        run.say(name)
        TROUBLES[name](run)
      })
    }
    const first = (sickness: string) => run.changes.find((change) => change.sickness === sickness)
    run.pass(HEALTHY_MS, () => first('out') !== undefined)
    const out = first('out')
    if (out) run.fail(`${out.member.id} has left`)
    return resultOf(run, {
      named: Number(first('sick') !== undefined),
      left: Number(out !== undefined),
      paths: run.paths.size,
    })
  },
} satisfies SimArea

export const hoursArea = {
  name: 'hours',
  about: 'an hour of a quiet, healthy cluster, whose troubles come and go; 168 seeds are a week',
  runSeed(seed: number): SeedResult {
    const draw = new Draw(seededRandom(seed))
    const run = new Run(draw, { ...drawSituation(draw, 4, 3), perSecond: draw.scale(0.3, 10) })
    const { traffic } = run
    const { chooseKey } = traffic
    run.say(describe(run.situation))
    const out = () => run.changes.find(({ sickness }) => sickness === 'out')
    for (let episode = 0; episode < EPISODES && !out(); episode++) {
      const name = draw.one(namesOf(TROUBLES))
      run.say(name)
      TROUBLES[name](run)
      run.pass(EPISODE_MS, () => out() !== undefined)
      traffic.troubles.clear()
      traffic.chooseKey = chooseKey
    }
    if (out()) run.fail(`${out()!.member.id} has left`)
    return resultOf(run, { left: Number(out() !== undefined) })
  },
} satisfies SimArea

export const sicknessArea = {
  name: 'sickness',
  about: 'slow, lossy and half broken machines, among crashes, drains and partitions',
  runSeed(seed: number): SeedResult {
    const draw = new Draw(seededRandom(seed))
    const run = new Run(draw, drawSituation(draw, 6, 40))
    run.say(describe(run.situation))
    run.pass(WARM_MS)
    const kind = draw.one(namesOf(FAULTS))
    const { machine } = draw.one(run.members.nodes)
    const repairs = [begin(run, machine, kind)]
    const isAlone = seed % 2 === 0
    const faultMs = seed % 8 < 2 ? LONG_FAULT_MS : FAULT_MS
    for (let left = isAlone ? 0 : draw.whole(1, 3); left > 0; left--) {
      const name = draw.one([...namesOf(ACCIDENTS), 'fault' as const])
      run.clock.after(draw.between(0, faultMs - 1), () => {
        run.say(name)
        if (name !== 'fault') ACCIDENTS[name](run, draw.scale(2_000, 60_000))
        else repairs.push(begin(run, draw.one(run.members.machines), draw.one(namesOf(FAULTS))))
      })
    }
    run.pass(faultMs)
    const times = isAlone ? timesOf(run, machine, kind) : {}
    run.say('repair')
    for (const repair of repairs) repair()
    // The return is the same for all, and most of the effort.
    if (seed % 4 < 2) awaitReturn(run)
    const left = run.changes.filter(({ sickness }) => sickness === 'out').length
    return {
      ...resultOf(run, { left, relapses: run.relapses, givenUp: run.members.givenUp }),
      times,
    }
  },
} satisfies SimArea

/**
 * One machine of a drawn cluster has the fault. All of that is drawn before the run, so that it does not depend on the
 * code under test. What never happens counts with the whole time of the fault.
 */
export function runFault(seed: number, kind: FaultKind) {
  const draw = new Draw(seededRandom(seed))
  const situation = drawSituation(draw, 6, 40)
  const size = draw.scale(FAULTS[kind].sizes[0], FAULTS[kind].sizes[1])
  const index = draw.whole(0, situation.machines.filter(({ hasNode }) => hasNode).length - 1)
  const run = new Run(draw, situation)
  const { machine } = run.members.nodes[index]!
  run.pass(WARM_MS)
  begin(run, machine, kind, size)
  run.pass(FAULT_MS)
  const until = (sickness: 'sick' | 'out'): number =>
    Math.max(0, Math.min(FAULT_MS / 1_000, secondsUntil(run, machine, sickness)))
  return {
    namedSeconds: until('sick'),
    leftSeconds: until('out'),
    haveOthersLeft: run.changes.some(
      (it) => it.sickness === 'out' && it.member.machine !== machine,
    ),
  }
}

/** All code fails on one machine of three, whose workers get so many requests in all. Returns the seconds until it leaves. */
export function runQuietSite(seed: number, perSecond: number): number {
  const situation = { ...SMALL_SITE, classes: SMALL_SITE.classes.slice(0, 1), perSecond }
  const run = new Run(new Draw(seededRandom(seed)), situation)
  const [machine] = run.members.machines
  run.pass(WARM_MS)
  begin(run, machine!, 'disk')
  run.pass(LONG_FAULT_MS, () => run.members.nodes[0]!.checkup.sickness === 'out')
  return secondsUntil(run, machine!, 'out')
}

/**
 * The machine of the store's primary has the fault. Mostly it also has members, which alone reach the store without that
 * link. Returns whether a node of another machine has become sick, and whether one has left.
 */
export function runStoreFault(seed: number, kind: FaultKind) {
  const draw = new Draw(seededRandom(seed))
  const drawn = drawSituation(draw, 6, 3)
  const hasMembers = draw.chance(0.75)
  const [first] = drawn.machines
  const more = { ...first!, hasNode: hasMembers, hasFront: hasMembers && draw.chance(0.5) }
  const run = new Run(draw, { ...drawn, machines: [...drawn.machines, more] })
  const { machines, network } = run.members
  const primary = machines.at(-1)!
  const size = draw.scale(FAULTS[kind].sizes[0], FAULTS[kind].sizes[1])
  network.store = { primary, ...(draw.chance(0.5) && { standby: machines[0]! }) }
  run.pass(WARM_MS)
  const repair = begin(run, primary, kind, size)
  run.pass(FAULT_MS)
  repair()
  run.pass(WARM_MS)
  const blamed = run.changes.filter(
    ({ member }) => member.role === 'node' && member.machine !== primary,
  )
  return {
    isNamed: blamed.length > 0,
    hasLeft: blamed.some(({ sickness }) => sickness === 'out'),
  }
}

/** The first machine of three has the fault and the store, which fails over. Returns the seconds until its node leaves. */
export function runStoreFailover(seed: number, kind: FaultKind, perSecondMax = 120): number {
  const draw = new Draw(seededRandom(seed))
  const run = new Run(draw, {
    ...SMALL_SITE,
    perSecond: draw.scale(6, perSecondMax),
    patienceMs: 30_000,
  })
  const { machines, nodes, network } = run.members
  const [primary, standby] = [machines[0]!, machines[1]!]
  const size = draw.scale(FAULTS[kind].sizes[0], FAULTS[kind].sizes[1])
  network.store = { primary, standby }
  run.pass(WARM_MS)
  begin(run, primary, kind, size)
  run.pass(FAILOVER_MS)
  network.store = { primary: standby }
  run.pass(2 * FAULT_MS, () => nodes[0]!.checkup.sickness === 'out')
  return (run.clock.nowMs() - WARM_MS) / 1_000
}

/**
 * One node of six has left for its bad link. Then the path from another node to the store becomes slow. Returns the
 * seconds until that node leaves.
 */
export function runSecondFault(seed: number): number {
  const plans = Array.from({ length: 6 }, (_, i) => ({
    ...SMALL_SITE.machines[0]!,
    hasFront: i === 1 || i === 2,
  }))
  const run = new Run(new Draw(seededRandom(seed)), {
    ...SMALL_SITE,
    addresses: 2,
    machines: plans,
  })
  const [first, second] = [run.members.nodes[0]!, run.members.nodes.at(-1)!]
  run.pass(WARM_MS)
  begin(run, first.machine, 'delay', 200)
  run.pass(2 * FAULT_MS)
  const beganMs = run.clock.nowMs()
  begin(run, second.machine, 'store-delay', 1_000)
  run.pass(FAULT_MS, () => second.checkup.sickness === 'out')
  return (run.clock.nowMs() - beganMs) / 1_000
}

/**
 * One machine of three has the fault for a quarter of an hour. Returns the probations of its members in that time, what
 * its node says at the end, and the seconds from the repair until they are well.
 */
export function runLastingFault(seed: number, kind: FaultKind, size: number) {
  const run = new Run(new Draw(seededRandom(seed)), { ...SMALL_SITE, perSecond: 30 })
  run.pass(WARM_MS)
  const repair = begin(run, run.members.machines[0]!, kind, size)
  run.pass(LASTING_FAULT_MS)
  const probations = run.changes.filter(({ sickness }) => sickness === 'returning').length
  const { id, checkup: own } = run.members.nodes[0]!
  const reason = own.reasonOf(id)
  repair()
  const repairedMs = run.clock.nowMs()
  run.pass(RETURN_MS_MAX, () => run.members.all.every(({ checkup }) => !checkup.sickness))
  return { probations, reason, returnSeconds: (run.clock.nowMs() - repairedMs) / 1_000 }
}

/** A node has left for its lossy link. An operator repairs the link, and undrains the node. Returns whether it gets sick again. */
export function runRepair(seed: number): boolean {
  const run = new Run(new Draw(seededRandom(seed)), SMALL_SITE)
  const { machine, checkup } = run.members.nodes.at(-1)!
  run.pass(WARM_MS)
  const repair = begin(run, machine, 'loss', 20)
  run.pass(FAULT_MS, () => checkup.sickness === 'out')
  // Towards the end of its pause, the node probes its peers again.
  run.pass(2 * FAULT_MS)
  repair()
  run.pass(1_000)
  checkup.reset()
  run.pass(WARM_MS, () => checkup.sickness !== undefined)
  return checkup.sickness !== undefined
}

/**
 * Each of two requests a second creates a worker. One machine loses that share of its packets, and has a node but no front.
 * Returns the seconds until that node leaves.
 */
export function runLossyOrders(seed: number, nodes: number, percent = 20): number {
  const [[plan], [room]] = [SMALL_SITE.machines, SMALL_SITE.classes]
  const run = new Run(new Draw(seededRandom(seed)), {
    ...SMALL_SITE,
    machines: Array.from({ length: nodes }, (_, i) => ({ ...plan!, hasFront: i < 2 })),
    classes: [{ ...room!, name: 'order', keys: 0, isCreated: true, writeShare: 1 }],
    perSecond: 2,
    addresses: 2,
    patienceMs: 30_000,
  })
  const { machine, checkup } = run.members.nodes.at(-1)!
  run.pass(WARM_MS)
  begin(run, machine, 'loss', percent)
  run.pass(LONG_FAULT_MS, () => checkup.sickness === 'out')
  return Math.min(LONG_FAULT_MS / 1_000, secondsUntil(run, machine, 'out'))
}

/** One machine of three has the fault. Returns the figures of `SeedResult.times`. */
export function runSmallSite(seed: number, kind: FaultKind, size: number): Record<string, number> {
  const run = new Run(new Draw(seededRandom(seed)), SMALL_SITE)
  const [machine] = run.members.machines
  run.pass(WARM_MS)
  begin(run, machine!, kind, size)
  run.pass(FAULT_MS, () => run.members.nodes[0]!.checkup.sickness === 'out')
  return { named: secondsUntil(run, machine!, 'sick'), left: secondsUntil(run, machine!, 'out') }
}

/**
 * The nodes of three machines have their front on a fourth. `to`: the machine to which the first one has the bad link.
 * Without it, all its paths are bad. Returns the seconds until each path is named.
 */
export function runBadPath(seed: number, link: BadLink, to?: number): Map<string, number> {
  const [plan] = SMALL_SITE.machines
  const machines = [true, true, true, false].map((hasNode) => {
    return { ...plan!, hasNode, hasFront: !hasNode }
  })
  const run = new Run(new Draw(seededRandom(seed)), { ...SMALL_SITE, machines, addresses: 0 })
  run.pass(WARM_MS)
  const all = run.members.machines
  spoil(all[0]!, to === undefined ? link : { ...link, onlyTo: all[to]! })
  run.pass(FAULT_MS)
  return new Map(Array.from(run.paths, ([path, atMs]) => [path, (atMs - WARM_MS) / 1_000]))
}

function begin(run: Run, machine: Machine, kind: FaultKind, size?: number): () => void {
  const fault = FAULTS[kind]
  const drawn = size ?? run.draw.scale(fault.sizes[0], fault.sizes[1])
  run.say(`${kind} ${Math.round(drawn)} on ${machine.name}`)
  return fault.begin(machine, drawn, run)
}

/** Also checks that only members of the sick machine have left. */
function timesOf(run: Run, machine: Machine, kind: FaultKind): Record<string, number> {
  const { members, changes, traffic } = run
  const wrong = changes.find((each) => each.sickness === 'out' && each.member.machine !== machine)
  if (wrong) run.fail(`${wrong.member.id} has left, but the fault is on ${machine.name}`)
  const seconds = traffic.seconds.slice(WARM_MS / 1_000, (WARM_MS + FAULT_MS) / 1_000)
  const harm = seconds.reduce((sum, { all, bad }) => sum + bad / Math.max(1, all), 0)
  const [named, left] = (['sick', 'out'] as const).map((each) => secondsUntil(run, machine, each))
  if (named === Number.POSITIVE_INFINITY && harm * members.nodes.length < HARM_MIN) return {}
  return { [`named: ${kind}`]: named!, 'named: all': named!, 'left: all': left! }
}

function secondsUntil({ changes }: Run, machine: Machine, sickness: 'sick' | 'out'): number {
  const change = changes.find(
    (each) =>
      each.member.machine === machine && (each.sickness === sickness || each.sickness === 'out'),
  )
  return ((change?.atMs ?? Number.POSITIVE_INFINITY) - WARM_MS) / 1_000
}

function awaitReturn(run: Run): void {
  const sick = () =>
    run.members.all.filter((each) => each.checkup.sickness && each.deadSinceMs === undefined)
  // The pauses are long, and requests are most of the effort.
  run.traffic.surge = 0.1
  run.pass(RETURN_MS_MAX, () => sick().length === 0)
  for (const { id } of sick()) run.fail(`${id} has not returned after the repair`)
}

function resultOf({ violations, trace }: Run, stats: SeedResult['stats']): SeedResult {
  if (violations.length === 0) trace.keep()
  return { violations, stats, traceHash: trace.hash(), trace: trace.kept }
}
