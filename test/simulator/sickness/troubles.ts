/** What happens to healthy clusters. No machine is at fault, so no member may leave. */
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Members } from './members.ts'
import type { ClassPlan, Draw, Situation } from './situation.ts'
import type { Request, Traffic } from './traffic.ts'

export interface Stage {
  readonly clock: VirtualClock
  readonly draw: Draw
  readonly situation: Situation
  readonly members: Members
  readonly traffic: Traffic
}

/** Nodes meet a trouble that is common to all up to this far apart. */
const SKEW_MS_MAX = 2_000

/** Each begins now. */
export const TROUBLES = {
  'hot key'({ draw, situation, traffic }) {
    const [hot, share] = [situation.classes[0]!, draw.between(0.3, 0.9)]
    traffic.chooseKey = (plan, key) => (plan === hot && draw.chance(share) ? 0 : key)
  },
  'bad first key': (stage) => harm(stage, ({ plan, key }) => plan.keys > 0 && key === 0),
  'bad keys'(stage) {
    const every = Math.round(stage.draw.scale(2, 50))
    harm(stage, ({ plan, key }) => plan.keys > 0 && key % every === 1)
  },
  /** Workers that call each other are on one node. If they were most of its workers, nothing would tell them from a sick node. */
  'bad neighbours'(stage) {
    const { draw, situation, members, traffic } = stage
    const bad = situation.classes[0]!
    const all = traffic.keysOn(bad, draw.one(members.nodes))
    const keys = all.slice(0, Math.min(draw.whole(2, 4), Math.floor(all.length / 3)))
    harm(stage, ({ plan, key }) => plan === bad && keys.includes(key))
  },
  'bad class'(stage) {
    const bad = anyClass(stage)
    harm(stage, ({ plan }) => plan === bad)
  },
  'bad client'(stage) {
    const share = stage.draw.between(0.05, 0.9)
    harm(stage, ({ address }) => address === 0 && stage.draw.chance(share))
  },
  'long polls'(stage) {
    const { draw, traffic } = stage
    const [polled, share, every] = [anyClass(stage), draw.between(0.05, 1), draw.one([1, 1, 3, 10])]
    const longestMs = draw.scale(1_000, 30_000)
    traffic.troubles.add((request) => {
      if (request.plan !== polled || request.key % every !== 0 || !draw.chance(share)) return
      request.isConcurrent = true
      request.waitMs += draw.between(0, longestMs)
    })
  },
  surge({ clock, draw, traffic }) {
    traffic.surge = draw.between(2, 6)
    clock.after(draw.between(3_000, 20_000), () => {
      traffic.surge = 1
    })
  },
  'slow store'(stage) {
    const ms = stage.draw.scale(100, 3_000)
    forAll(stage, (request, factor) => {
      request.commitMs += factor * ms * stage.draw.between(0.8, 1.2)
    })
  },
  'bad dependency'(stage) {
    const spoil = spoiler(stage)
    forAll(stage, spoil)
  },
  'short stall'({ clock, draw, members }) {
    draw.one(members.machines).stoppedUntilMs = clock.nowMs() + draw.between(300, 2_000)
  },
  /** It starts without workers. Its code is not compiled yet, and it has no connections. */
  'cold node'({ clock, draw, members, traffic }) {
    const node = draw.one(members.nodes)
    const others = members.nodes.filter((each) => each !== node)
    for (const worker of node.owned) members.give(worker, members.choose(others))
    members.start(node)
    const [firstMs, warmMs] = [draw.scale(200, 2_000), draw.between(500, 3_000)]
    traffic.troubles.add((request) => {
      const left = 1 - (clock.nowMs() - node.startedMs) / warmMs
      if (request.node === node && left > 0) request.waitMs += left * firstMs
    })
  },
} satisfies Record<string, (stage: Stage) => void>

function anyClass({ draw, situation }: Stage): ClassPlan {
  return draw.one(situation.classes)
}

/** Draws whether requests fail or are slow, and whether always. */
function spoiler({ draw }: Stage): (request: Request, factor?: number) => void {
  const share = draw.chance(0.5) ? 1 : draw.between(0.1, 0.9)
  const ms = draw.chance(0.5) ? 0 : draw.scale(300, 5_000)
  return (request, factor = 1) => {
    if (!draw.chance(share)) return
    request.fails ||= ms === 0
    request.waitMs += factor * ms
  }
}

function harm(stage: Stage, isHit: (request: Request) => boolean): void {
  const spoil = spoiler(stage)
  stage.traffic.troubles.add((request) => {
    if (isHit(request)) spoil(request)
  })
}

/** The trouble begins and ends at slightly different times for the nodes, and is not quite equally bad. */
function forAll(stage: Stage, spoil: (request: Request, factor: number) => void): void {
  const { clock, draw, members, traffic } = stage
  const [skewMs, lastsMs] = [draw.between(0, SKEW_MS_MAX), draw.between(5_000, 40_000)]
  for (const node of members.nodes) {
    const fromMs = clock.nowMs() + draw.between(0, skewMs)
    const untilMs = clock.nowMs() + lastsMs + draw.between(0, skewMs)
    const factor = draw.between(0.7, 1.4)
    traffic.troubles.add((request) => {
      const nowMs = clock.nowMs()
      if (request.node === node && nowMs >= fromMs && nowMs < untilMs) spoil(request, factor)
    })
  }
}
