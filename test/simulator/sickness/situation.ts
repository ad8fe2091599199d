/** Draws the machines and the service of a seed. */
import { type Random, randomInt } from '../../../src/base/world.ts'

export interface MachinePlan {
  readonly hasNode: boolean
  readonly hasFront: boolean
  /** Of its cores, beside the usual ones. */
  readonly speed: number
  readonly cores: number
  /** What its distance adds to each packet. */
  readonly farMs: number
}

export interface ClassPlan {
  readonly name: string
  /** 0: a task. */
  readonly keys: number
  /** Each request creates a worker, as for an order. Then `keys` is 0. */
  readonly isCreated?: boolean
  /** Of all requests. */
  readonly weight: number
  /** 1: all keys are used alike. Above that, the first keys get most requests. */
  readonly skew: number
  readonly writeShare: number
  readonly cpuMs: number
  /** The median time for which a turn waits, for example for a dependency. */
  readonly waitMs: number
}

export interface Situation {
  readonly machines: readonly MachinePlan[]
  readonly classes: readonly ClassPlan[]
  readonly perSecond: number
  /** Virtual IPs. 0: each front has clients of its own. */
  readonly addresses: number
  readonly commitMs: number
  /** Clients give up after this time. */
  readonly patienceMs: number
  /** The share of all datagrams that is lost. */
  readonly gossipLoss: number
}

/** Draws numbers and choices. */
export class Draw {
  readonly random: Random

  constructor(random: Random) {
    this.random = random
  }

  chance(share: number): boolean {
    return this.random.next() < share
  }

  between(least: number, most: number): number {
    return least + this.random.next() * (most - least)
  }

  /** Each order of magnitude is as likely as any other. */
  scale(least: number, most: number): number {
    return least * (most / least) ** this.random.next()
  }

  whole(least: number, most: number): number {
    return least + randomInt(this.random, most - least + 1)
  }

  one<T>(items: readonly T[]): T {
    return items[randomInt(this.random, items.length)]!
  }

  /** A time with this median and a long tail: one in a hundred is five times as long. */
  around(medianMs: number): number {
    const share = this.between(1e-4, 1 - 1e-4)
    return medianMs * (share / (1 - share)) ** 0.35
  }
}

/** Three equal machines with a front and a node each, and 150 requests a second for 60 keys and a task. */
export const SMALL_SITE: Situation = {
  machines: Array.from({ length: 3 }, () => {
    return { hasNode: true, hasFront: true, speed: 1, cores: 1, farMs: 0 }
  }),
  classes: [
    { name: 'room', keys: 60, weight: 90, skew: 1, writeShare: 0.7, cpuMs: 0.5, waitMs: 0 },
    { name: 'task', keys: 0, weight: 30, skew: 1, writeShare: 0, cpuMs: 0.5, waitMs: 0 },
  ],
  perSecond: 120,
  addresses: 3,
  commitMs: 2,
  patienceMs: 1_000,
  gossipLoss: 0,
}

export function drawSituation(draw: Draw, nodesMax: number, perSecondMin: number): Situation {
  const nodes = Math.round(draw.scale(2, nodesMax))
  const fronts = draw.whole(1, 4)
  const firstFront = draw.chance(0.6) ? 0 : nodes
  const areEqual = draw.chance(0.3)
  const machines = Array.from({ length: Math.max(nodes, firstFront + fronts) }, (_, i) => ({
    hasNode: i < nodes,
    hasFront: i >= firstFront && i < firstFront + fronts,
    speed: areEqual ? 1 : draw.scale(0.3, 2),
    cores: areEqual ? 2 : draw.one([0.5, 1, 2, 4, 8]),
    farMs: !areEqual && draw.chance(0.15) ? draw.scale(5, 50) : 0,
  }))
  const perSecond = draw.scale(perSecondMin, 500)
  const capacity = machines.slice(0, nodes).reduce((sum, each) => sum + each.speed * each.cores, 0)
  const cpuMs = Math.min(20, (draw.scale(0.01, 0.6) * capacity * 1_000) / perSecond)
  const classes = Array.from({ length: draw.whole(1, 3) }, (_, i) => ({
    name: `class${i}`,
    keys: i > 0 && draw.chance(0.5) ? 0 : Math.round(draw.scale(3, 2_000)),
    weight: draw.scale(1, 10),
    skew: draw.one([1, 1, 2, 4]),
    writeShare: draw.random.next(),
    cpuMs: cpuMs * draw.between(0.5, 1.5),
    waitMs: draw.chance(0.5) ? 0 : draw.scale(1, 150),
  }))
  return {
    machines,
    classes,
    perSecond,
    addresses: draw.one([0, 1, fronts, fronts]),
    commitMs: draw.scale(1, 20),
    patienceMs: draw.one([1_000, 5_000, 30_000]),
    gossipLoss: draw.one([0, 0, 0.02, 0.1]),
  }
}

export function describe({ machines, classes, perSecond }: Situation): string {
  const count = (role: 'hasNode' | 'hasFront'): number => machines.filter((m) => m[role]).length
  const keys = classes.map((each) => each.keys || 'task').join('+')
  return `${count('hasNode')} nodes, ${count('hasFront')} fronts, ${Math.round(perSecond)} requests a second, keys ${keys}`
}
