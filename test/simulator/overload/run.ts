/** Runs the gates of a latency target before simulated servers, in virtual time. */
import assert from 'node:assert'
import { Server } from '../../../loadtest/balance/server.ts'
import type { ServerKind, Situation, Trouble } from '../../../loadtest/balance/situation.ts'
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import type { GatedRequest } from '../../../src/front/overload/latency-gate.ts'
import { RouteGates } from '../../../src/front/overload/route-gates.ts'
import { PRIORITIES, type Priority } from '../../../src/route/step.ts'

export const TARGET_MS = 1_000

/** Requests that arrive at random times. */
export interface Flow {
  readonly fromMs: number
  readonly toMs: number
  readonly perSecond: number
  readonly workMs: (random: Random) => number
  /** They take no slot of a server, as long polls and cached responses do. */
  readonly isIdle?: boolean
  /** Draws the number of a worker, which has its server. */
  readonly key?: (random: Random) => number
  readonly priority?: Priority
}

export interface Scene {
  readonly servers: readonly ServerKind[]
  readonly flows: readonly Flow[]
  readonly troubles?: readonly Trouble[]
  /** Shards of all fronts. */
  readonly shards: number
  /** Clients leave after this time. */
  readonly patienceMs: number
}

export interface Outcome {
  readonly flow: Flow
  readonly atMs: number
  readonly end: 'answered' | 'refused' | 'left'
  readonly ms: number
}

/** Throws if a gate loses a request or decides twice. `hasTarget`: false runs the same requests without gates. */
export function run(scene: Scene, seed: number, hasTarget = true): Outcome[] {
  const clock = new VirtualClock()
  const random = seededRandom(seed)
  const situation = { troubles: [], ...scene, kinds: [{ path: '/' }] } as unknown as Situation
  const servers = scene.servers.map((_, i) => new Server(clock, situation, i))
  const shards = Array.from({ length: scene.shards }, () => {
    const gates: RouteGates[] = PRIORITIES.map((priority, rank) => {
      const higher = () => gates.slice(0, rank).flatMap(({ all }) => all)
      return new RouteGates(clock, { targetMs: TARGET_MS, priority, higher })
    })
    return gates
  })
  const outcomes: Outcome[] = []

  function arrive(flow: Flow): void {
    const atMs = clock.nowMs()
    const workMs = flow.workMs(random)
    const shard = shards[Math.floor(random.next() * shards.length)]!
    const number = flow.key?.(random)
    const key = number?.toString()
    const gate = shard[PRIORITIES.indexOf(flow.priority ?? 'normal')]!.gateFor(key)
    let wasSent = false
    let isOver = false
    const finish = (end: Outcome['end']): void => {
      assert.ok(
        end !== 'refused' || !(wasSent || isOver),
        'a refused request was sent, or had ended',
      )
      if (isOver) return
      isOver = true
      outcomes.push({ flow, atMs, end, ms: clock.nowMs() - atMs })
      if (end === 'answered') gate.answered(request, clock.nowMs() - request.sinceMs)
      if (end === 'left') gate.leave(request, true)
    }
    const send = (): void => {
      assert.ok(!wasSent && !isOver, 'a request was sent twice, or after its end')
      wasSent = true
      const head = () => clock.after(flow.isIdle ? workMs : 0, () => finish('answered'))
      const server =
        number !== undefined
          ? servers[number % servers.length]!
          : servers.reduce((a, b) => (b.requests < a.requests ? b : a))
      if (flow.isIdle) head()
      else server.serve({ kind: 0, workMs, luck: 1 }, { head, end() {} })
    }
    const onDecided = (isAdmitted: boolean) => (isAdmitted ? send() : finish('refused'))
    const request: GatedRequest = {
      kind: flow.isIdle ? 'idle' : 'work',
      key,
      sinceMs: 0,
      inFlight: 0,
      onDecided,
    }
    const isAdmitted = !hasTarget || gate.enter(request)
    if (isAdmitted !== undefined) onDecided(isAdmitted)
    if (!isOver && !flow.isIdle) clock.after(scene.patienceMs, () => finish('left'))
  }

  for (const flow of scene.flows) {
    const next = (fromMs: number): void => {
      const atMs = fromMs - (Math.log(1 - random.next()) * 1_000) / flow.perSecond
      if (atMs >= flow.toMs) return
      clock.after(atMs - clock.nowMs(), () => {
        arrive(flow)
        next(atMs)
      })
    }
    next(flow.fromMs)
  }
  while (clock.step());
  const gates = shards.flat().flatMap(({ all }) => all)
  assert.ok(
    gates.every(({ requests }) => requests === 0),
    'a gate has kept a request',
  )
  return outcomes
}
