/** The measurements of `npm run bench -- peers`. Each starts a system without earlier state. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { quantile } from '../../test/helpers/load.ts'
import { until } from '../../test/helpers/until.ts'
import { fire } from '../cannon.ts'
import { type Cpu, meterCpu, pssMb, treeOf } from '../processes.ts'
import { killTree, type Running, type System } from './system.ts'

export const SOCKETS = 20
export const CONNECTIONS = 50
const OBJECTS = 1_000
const WARM_UP_MS = 3_000
/** After a start, until the processes that have nothing to do have ended. */
const REST_MS = 10_000
/** Until the processes have done what the last requests left them. */
const SETTLE_MS = 3_000
const TALK_PAUSE_MS = 100
const RETRY_MS = 20
/** A request can be lost with the process that had it, so another one follows. */
const PATIENCE_MS = 1_000
const ANSWER_MS_MAX = 60_000
/** Requests continue for this long before and after a move. */
const BESIDE_MOVE_MS = 200

export interface Figures {
  startMs?: number
  oneMb?: number
  manyMb?: number
  onePerSecond?: number
  manyPerSecond?: number
  /** CPU time of all processes for one of those writes. */
  userUs?: number
  kernelUs?: number
  againMs?: number
  killedSockets?: number
  gapMs?: number
  movedSockets?: number
}

const KEYS = Array.from({ length: SOCKETS }, (_, i) => `k${i}`)

async function withSystem(
  system: System,
  willGrow: boolean,
  use: (running: Running) => Promise<void>,
): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-peers-'))
  let running: Running | undefined
  try {
    running = system.start(folder, willGrow)
    await use(running)
  } finally {
    await Promise.all((running?.children ?? []).map(killTree))
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

async function isAnswered(url: string): Promise<boolean> {
  try {
    const response = await fetch(url, { method: 'POST' })
    await response.arrayBuffer()
    return response.status === 200
  } catch {
    return false
  }
}

/** Asks until there is an answer with status 200. Returns how long that took. */
async function answerMs(url: string): Promise<number> {
  const beganMs = performance.now()
  let tookMs: number | undefined
  while (tookMs === undefined) {
    const ms = performance.now() - beganMs
    if (ms > ANSWER_MS_MAX) throw new Error(`no answer within ${ANSWER_MS_MAX / 1_000} s`)
    const asked = isAnswered(url).then((isThere) => {
      if (isThere) tookMs ??= performance.now() - beganMs
      return isThere
    })
    const isThere = await Promise.race([asked, sleep(PATIENCE_MS, false)])
    if (!isThere) await sleep(RETRY_MS)
  }
  return tookMs
}

/** Start, memory and durable writes. */
export async function measureWrites(system: System, seconds: number, into: Figures): Promise<void> {
  await withSystem(system, false, async ({ url, children }) => {
    const memory = (): number => pssMb(treeOf(children.flatMap(({ pid }) => pid ?? [])))
    into.startMs = await answerMs(url('k0'))
    await sleep(REST_MS)
    into.oneMb = memory()
    into.onePerSecond = (await measureSpeed(url, 1, seconds)).perSecond
    await fireAll(url, OBJECTS, OBJECTS)
    await sleep(SETTLE_MS)
    into.manyMb = memory()
    const { perSecond, userUs, kernelUs } = await measureSpeed(url, OBJECTS, seconds)
    Object.assign(into, { manyPerSecond: perSecond, userUs, kernelUs } satisfies Figures)
  })
}

/** `amount` requests, to one object after the other. */
async function fireAll(url: Running['url'], objects: number, amount: number): Promise<number> {
  let next = 0
  const path = (): string => {
    const { pathname, search } = new URL(url(`k${next++ % objects}`))
    return pathname + search
  }
  const shot = { url: new URL(url('')).origin, method: 'POST' as const, connections: CONNECTIONS }
  const { perSecond, errors } = await fire({ ...shot, path, amount })
  if (errors > 0) throw new Error(`${errors} of ${amount} writes failed`)
  return perSecond
}

async function measureSpeed(
  url: Running['url'],
  objects: number,
  seconds: number,
): Promise<Cpu & { perSecond: number }> {
  const endMs = performance.now() + WARM_UP_MS
  let perSecond = await fireAll(url, objects, 4 * CONNECTIONS)
  const amount = (seconds: number): number =>
    Math.max(2 * CONNECTIONS, Math.round(perSecond * seconds))
  while (performance.now() < endMs) perSecond = await fireAll(url, objects, amount(0.5))
  const writes = amount(seconds)
  const cpuFor = meterCpu()
  return { perSecond: await fireAll(url, objects, writes), ...cpuFor(writes) }
}

/** Talks with an object until it is closed. */
class Talker {
  readonly #socket: WebSocket
  isOpen = false
  heard = 0

  constructor({ url, protocols }: ReturnType<Running['webSocket']>) {
    this.#socket = new WebSocket(url, [...protocols], { perMessageDeflate: false })
    this.#socket.on('open', () => {
      this.isOpen = true
      this.#socket.send('hello')
    })
    this.#socket.on('message', () => {
      this.heard++
      setTimeout(() => this.isOpen && this.#socket.send('hello'), TALK_PAUSE_MS)
    })
    this.#socket.on('error', () => undefined)
    this.#socket.on('close', () => {
      this.isOpen = false
    })
  }

  end(): void {
    this.#socket.terminate()
  }
}

/** Objects in one process, each with a client, and a second process that has none. */
async function withTalkers(
  system: System,
  use: (running: Running) => Promise<void>,
): Promise<number> {
  let closed = 0
  await withSystem(system, true, async (running) => {
    for (const key of KEYS) await answerMs(running.url(key))
    await running.grow?.()
    const talkers = KEYS.map((key) => new Talker(running.webSocket(key)))
    await sleep(SETTLE_MS)
    await until('all clients talk', () => talkers.every(({ heard }) => heard > 0))
    await use(running)
    // What was said before may still arrive.
    await sleep(PATIENCE_MS)
    closed = talkers.filter(({ isOpen }) => !isOpen).length
    for (const talker of talkers) talker.end()
  })
  return closed
}

export async function measureKill(system: System, into: Figures): Promise<void> {
  into.killedSockets = await withTalkers(system, async ({ url, kill }) => {
    const beganMs = performance.now()
    await kill()
    await Promise.all(KEYS.map((key) => answerMs(url(key))))
    into.againMs = performance.now() - beganMs
  })
}

/** Moves one object after the other while a client sends it a request after each answer. */
export async function measureMoves(system: System, into: Figures): Promise<void> {
  into.movedSockets = await withTalkers(system, async ({ url, move }) => {
    const gapsMs: number[] = []
    for (const key of KEYS) gapsMs.push(await longestGapMs(url(key), () => move!(key)))
    into.gapMs = quantile(gapsMs, 0.5)
  })
}

async function longestGapMs(url: string, move: () => Promise<void>): Promise<number> {
  let isMoving = true
  let gapMs = 0
  const ask = async (): Promise<void> => {
    while (isMoving) {
      const ms = await answerMs(url)
      gapMs = Math.max(gapMs, ms)
    }
  }
  const moveOnce = async (): Promise<void> => {
    try {
      await sleep(BESIDE_MOVE_MS)
      gapMs = 0
      await move()
      await sleep(BESIDE_MOVE_MS)
    } finally {
      isMoving = false
    }
  }
  await Promise.all([ask(), moveOnce()])
  return gapMs
}
