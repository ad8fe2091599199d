/** Runs the gates of a latency target before simulated servers, in virtual time. */
import assert from 'node:assert'
import { Server } from '../../../loadtest/balance/server.ts'
import {
  normal,
  type ServerKind,
  type Situation,
  type Trouble,
} from '../../../loadtest/balance/situation.ts'
import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, seededRandom, type TimerHandle } from '../../../src/base/world.ts'
import type { GateEntry } from '../../../src/front/overload/gate-entry.ts'
import { LatencyGate } from '../../../src/front/overload/latency-gate.ts'
import { kindsOfPath } from '../../../src/front/overload/request-kinds.ts'
import type { Priority } from '../../../src/route/step.ts'
import { OpenGateCheck } from './open-gate.ts'
import { Slots } from './slots.ts'

export const TARGET_MS = 1_000

/** Visits that begin at random times. By default, a visit is one request. */
export interface Flow {
  readonly fromMs: number
  readonly toMs: number
  readonly perSecond: number
  /** So many more begin at `fromMs`. */
  readonly count?: number
  readonly workMs: (random: Random) => number
  /** They take no slot of a server, as long polls and cached responses do. */
  readonly isIdle?: boolean
  /** How long a request that is sent at `sentMs` waits for a dependency after its work. That takes no slot. */
  readonly dependency?: { readonly msAt: (sentMs: number) => number; readonly sigma: number }
  /** Draws the number of a worker, which has its server. */
  readonly key?: (random: Random) => number
  /** The server that they need. Default: the one with the fewest requests. */
  readonly server?: number
  readonly priority?: Priority
  readonly path?: (random: Random) => string
  /** Default: all have one address. */
  readonly client?: (random: Random) => string
  /** A visit has so many steps with a pause between them, and ends at a failure. A step has `width` requests at once. */
  readonly steps?: number
  readonly width?: number
  readonly pauseMs?: number
  /** Failures do not end the visit, as with a crawler or a client that retries. It ends at this time, though. */
  readonly insistsUntilMs?: number
  /** A refused request is sent again so often, after a second. */
  readonly retries?: number
}

export interface Scene {
  readonly servers: readonly ServerKind[]
  readonly flows: readonly Flow[]
  readonly troubles?: readonly Trouble[]
  readonly fronts: number
  /** Clients leave after this time. */
  readonly patienceMs: number
  /** The machine of the fronts stands still. */
  readonly stall?: { readonly fromMs: number; readonly toMs: number } | undefined
  /** New processes replace the fronts, with what those had learned two seconds earlier. */
  readonly restartMs?: number
  /**
   * Aries sees the queues. `reports`: the servers are pools and workers, whose responses tell each wait. `capacity`: the
   * fronts divide the slots among them, and know at once when a request waits.
   */
  readonly sees?: 'reports' | 'capacity' | undefined
}

export interface Outcome {
  readonly flow: Flow
  readonly atMs: number
  readonly end: 'answered' | 'refused' | 'left'
  readonly ms: number
  /** Whether a server had a free slot at its end. */
  readonly hasIdleSlot: boolean
  /** Whether it completes a visit. */
  readonly isLast: boolean
}

const kindsByPath = new Map<string, readonly string[]>()

/** Cached, because it would take a tenth of the time. */
function kindsOf(path: string): readonly string[] {
  if (kindsByPath.size > 1_000) kindsByPath.clear()
  const name = path.replace(/\d+$/, '0')
  const kinds = kindsByPath.get(name) ?? [...kindsOfPath('GET', path, 'route'), 'route']
  kindsByPath.set(name, kinds)
  return kinds
}

/** Throws if a gate loses a request, decides twice, or is closed without evidence. `hasTarget`: false runs the same visits without gates. */
export function run(scene: Scene, seed: number, hasTarget = true): Outcome[] {
  const clock = new VirtualClock()
  const situation = { troubles: [], ...scene, kinds: [{ path: '/' }] } as unknown as Situation
  const servers = scene.servers.map((_, i) => new Server(clock, situation, i))
  const newGates = () =>
    Array.from({ length: scene.fronts }, () => new LatencyGate(clock, TARGET_MS))
  let gates = newGates()
  const outcomes: Outcome[] = []
  const checks = new Map<LatencyGate, OpenGateCheck>()
  /** The visible queues in which a request has waited. */
  const waited = new Set<string>()
  let lookMs = 0

  function look(): void {
    lookMs = clock.nowMs() + TARGET_MS / 20
    const hasQueue = servers.some(({ requests, slots }) => requests > slots)
    for (const check of checks.values()) check.look(clock.nowMs(), hasQueue)
  }

  const slots = new Map<string, Slots>()
  function slotsOf(name: string, count: number): Slots {
    if (!slots.has(name)) slots.set(name, new Slots(count))
    return slots.get(name)!
  }

  /** The queue that a request meets before its server. `number`: that server, if the request needs a certain server. */
  function visibleQueue(front: number, key: number | undefined, number: number | undefined) {
    if (key !== undefined) return { own: slotsOf(`key ${key}`, 1), number }
    const numbers = number === undefined ? [...servers.keys()] : [number % servers.length]
    if (scene.sees === 'capacity') {
      const count = numbers.reduce((sum, i) => sum + Math.ceil(servers[i]!.slots / scene.fronts), 0)
      return { own: slotsOf(`${front} ${numbers.join()}`, count), number }
    }
    const pools = numbers.map((i) => ({ own: slotsOf(`${i}`, servers[i]!.slots), number: i }))
    return pools.reduce((a, b) => (b.own.requests < a.own.requests ? b : a))
  }

  function atFront(act: () => void): void {
    const { fromMs = 0, toMs = 0 } = scene.stall ?? {}
    if (clock.nowMs() >= fromMs && clock.nowMs() < toMs) clock.after(toMs - clock.nowMs(), act)
    else act()
  }

  function ask(flow: Flow, client: string, random: Random, done: (one: Outcome) => void): void {
    const atMs = clock.nowMs()
    const workMs = flow.workMs(random)
    const front = Math.floor((client.includes('.') ? Number(client) : random.next()) * gates.length)
    const gate = gates[front]!
    const key = flow.key?.(random)
    const path = flow.path?.(random) ?? (flow.isIdle ? '/idle' : '/work')
    const kinds = kindsOf(path)
    const luck = flow.dependency ? Math.exp(flow.dependency.sigma * normal(random)) : 0
    const check = checks.get(gate) ?? new OpenGateCheck(gate)
    checks.set(gate, check)
    const queue = scene.sees && !flow.isIdle ? `${key} ${flow.server}` : undefined
    let entry: GateEntry | undefined
    let queuedMs: number | undefined
    let sentMs: number | undefined
    let isOver = false
    let patience: TimerHandle | undefined
    const finish = (end: Outcome['end']): void => {
      const isUnsent = sentMs === undefined && !isOver
      assert.ok(end !== 'refused' || isUnsent, 'a refused request was sent, or had ended')
      if (isOver) return
      isOver = true
      patience?.cancel()
      if (sentMs === undefined) check.waiting--
      else for (const each of checks.values()) each.onLeftServers(clock.nowMs() - sentMs)
      if (end === 'refused') check.onRefused(queue !== undefined && waited.has(queue))
      if (entry && end === 'answered')
        gate.answered(entry, clock.nowMs() - sentMs! - (queuedMs ?? 0), queuedMs)
      if (entry && end === 'left') gate.leave(entry, true)
      const hasIdleSlot = servers.some((server) => server.requests < server.slots)
      done({ flow, atMs, end, ms: clock.nowMs() - atMs, hasIdleSlot, isLast: false })
    }
    const send = (): void => {
      assert.ok(sentMs === undefined && !isOver, 'a request was sent twice, or after its end')
      sentMs = clock.nowMs()
      check.waiting--
      const waitMs = flow.isIdle ? workMs : luck * (flow.dependency?.msAt(sentMs) ?? 0)
      const serve = (number: number | undefined, onEnd?: () => void): void => {
        // A task that waits for a dependency leaves its thread. A request keeps its slot of a `capacity`.
        const keepsSlot = scene.sees === 'capacity'
        const head = (): void => {
          if (!keepsSlot && onEnd) clock.after(0, onEnd)
          clock.after(waitMs, () => {
            if (keepsSlot) onEnd?.()
            atFront(() => finish('answered'))
          })
        }
        const server =
          number !== undefined
            ? servers[number % servers.length]!
            : servers.reduce((a, b) => (b.requests < a.requests ? b : a))
        if (flow.isIdle) head()
        else server.serve({ kind: 0, workMs, luck: 1 }, { head, end() {} })
      }
      if (queue === undefined) {
        serve(key ?? flow.server)
        return
      }
      const { own, number } = visibleQueue(front, key, key ?? flow.server)
      const start = (): boolean => {
        queuedMs = clock.nowMs() - sentMs!
        if (!isOver) serve(number, () => own.release())
        return !isOver
      }
      const isAtFront = scene.sees === 'capacity' && key === undefined
      if (!own.take(start, isAtFront ? flow.priority : undefined)) return
      waited.add(queue)
      if (isAtFront && hasTarget) clock.after(0, () => gate.queued(entry!))
    }
    const onDecided = (isAdmitted: boolean) => (isAdmitted ? send() : finish('refused'))
    atFront(() => {
      const isOpen = gate.requests + 1 <= gate.allowance
      const request = {
        priority: flow.priority ?? 'normal',
        client,
        kinds,
        key: key?.toString(),
        queue,
        onDecided,
      }
      check.waiting++
      if (hasTarget) entry = gate.enter(request, isOpen)
      if (!hasTarget || isOpen) send()
      if (!isOver && !flow.isIdle) patience = clock.after(scene.patienceMs, () => finish('left'))
    })
  }

  function visit(flow: Flow, random: Random): void {
    const { steps = 1, width = 1, pauseMs = 0, insistsUntilMs = 0 } = flow
    const client = flow.client?.(random) ?? ''
    const step = (number: number): void => {
      let open = width
      let isWhole = true
      const request = (retries: number): void =>
        ask(flow, client, random, (one) => {
          const repeats = one.end === 'refused' && retries > 0
          if (repeats) clock.after(1_000, () => request(retries - 1))
          else {
            open--
            isWhole &&= one.end === 'answered'
          }
          outcomes.push({ ...one, isLast: open === 0 && isWhole && number === steps })
          if (open === 0 && ((isWhole && number < steps) || clock.nowMs() < insistsUntilMs))
            clock.after(pauseMs * (0.5 + random.next()), () => step(number + 1))
        })
      for (let i = 0; i < width; i++) request(flow.retries ?? 0)
    }
    step(1)
  }

  for (const [i, flow] of scene.flows.entries()) {
    // Each flow and visit draws by itself, so that a run without a target has the same ones.
    const random = seededRandom(seed * 1_000 + i)
    const begin = () => visit(flow, seededRandom(Math.floor(random.next() * 2 ** 31)))
    for (let n = 0; n < (flow.count ?? 0); n++) clock.after(flow.fromMs, begin)
    const next = (fromMs: number): void => {
      const atMs = fromMs - (Math.log(1 - random.next()) * 1_000) / flow.perSecond
      if (atMs >= flow.toMs) return
      clock.after(atMs - clock.nowMs(), () => {
        begin()
        next(atMs)
      })
    }
    next(flow.fromMs)
  }
  const replaced = gates
  if (scene.restartMs !== undefined) {
    clock.after(scene.restartMs - 2_000, () => {
      const successors = newGates()
      for (const [i, gate] of successors.entries()) gate.assume(gates[i]!.learned)
      clock.after(2_000, () => {
        gates = successors
      })
    })
  }
  while (clock.step()) if (hasTarget && !scene.sees && clock.nowMs() >= lookMs) look()
  assert.ok(
    [...replaced, ...gates].every(({ requests }) => requests === 0),
    'a gate has kept a request',
  )
  return outcomes
}
