import type { Clock } from '../../../base/world.ts'
import { BROUGHT_SHARE, nextBadShare } from '../../../sickness/brought-trouble.ts'
import { Sampler } from '../../../sickness/sampler.ts'
import type { WorkerTraffic } from '../../../wire/rpc.ts'
import { TurnCounts } from '../../authors/turn-counts.ts'
import { Blocking, BlockingVote } from './blocking.ts'
import { LoopRound } from './mailbox.ts'

/** How many peers of a worker are tracked, and how many of them are reported. */
const PEERS_MAX = 16
const REPORTED_MAX = 4
/** Minimum messages per second. Less traffic does not influence placement. */
const REPORTED_MIN = 1
/** Averages over about this time, so that placement follows lasting traffic and not a burst. */
const TRAFFIC_MEAN_MS = 10_000

/** The other side of an exchange: another worker, the tasks of a node, or fronts. */
export type TrafficPeer = Pick<WorkerTraffic, 'with' | 'node' | 'address'>

interface PeerTraffic {
  peer: TrafficPeer
  messages: number
  bytes: number
  messagesPerSecond: number
  bytesPerSecond: number
}

/** Counts the traffic of a worker with its peers. Placement moves it close to those it talks to most. */
export class Traffic {
  readonly #peers = new Map<string, PeerTraffic>()

  /** Counts a request with its response, or a message of a session. */
  note(peer: TrafficPeer, bytes: number): void {
    const name = peer.with ?? peer.node ?? peer.address ?? ''
    let counted = this.#peers.get(name)
    if (!counted) {
      if (this.#peers.size >= PEERS_MAX) this.#forgetLeast()
      counted = { peer, messages: 0, bytes: 0, messagesPerSecond: 0, bytesPerSecond: 0 }
      this.#peers.set(name, counted)
    }
    // The peer may have moved since the last message.
    counted.peer = peer
    counted.messages++
    counted.bytes += bytes
  }

  sample(elapsedMs: number): void {
    const weight = 1 - Math.exp(-elapsedMs / TRAFFIC_MEAN_MS)
    for (const [name, counted] of this.#peers) {
      const perSecond = 1_000 / elapsedMs
      const { messages, bytes } = counted
      counted.messagesPerSecond += (messages * perSecond - counted.messagesPerSecond) * weight
      counted.bytesPerSecond += (bytes * perSecond - counted.bytesPerSecond) * weight
      counted.messages = 0
      counted.bytes = 0
      if (counted.messagesPerSecond < REPORTED_MIN / 10) this.#peers.delete(name)
    }
  }

  /** The peers with the most messages, in descending order. */
  busiest(): WorkerTraffic[] {
    return Array.from(this.#peers.values())
      .filter(({ messagesPerSecond }) => messagesPerSecond >= REPORTED_MIN)
      .sort((a, b) => b.messagesPerSecond - a.messagesPerSecond)
      .slice(0, REPORTED_MAX)
      .map(({ peer, messagesPerSecond, bytesPerSecond }) => ({
        ...peer,
        messagesPerSecond,
        bytesPerSecond,
      }))
  }

  #forgetLeast(): void {
    let leastActive: string | undefined
    let fewest = Number.POSITIVE_INFINITY
    for (const [name, { messages, messagesPerSecond }] of this.#peers) {
      if (messages + messagesPerSecond >= fewest) continue
      leastActive = name
      fewest = messages + messagesPerSecond
    }
    if (leastActive !== undefined) this.#peers.delete(leastActive)
  }
}

/** Averages over about this time, so that one burst per second reads as steady load. */
const MEAN_MS = 3_000
/** Minimum age in the first sample. One request in the first millisecond is not 1,000 per second. */
const FIRST_MS = 1_000
/** Older allocations count less, because most of that memory has been freed. */
const ALLOCATED_MS = 300_000
/** The heap is measured for one in this many turns. One measurement takes a microsecond. */
const MEASURED_EVERY = 32
/** It is also measured after this time, so that few turns give exact shares. */
const MEASURED_AFTER_MS = 2
/** And for the start of a worker and its first event, which follow each other at once, and load what it keeps. */
const MEASURED_FIRST = 2

/** What the last host of a worker knew about it, and the next one would have to learn again. */
export interface Past {
  /** The estimate of its heap. */
  readonly heapBytes: number
  /** See `WorkerMeter.badShare`. */
  readonly badShare: number
}

/** The trouble of a worker, which outlasts its sleep. */
export interface Trouble {
  readonly badShare: number
  readonly isBrought: boolean
}

/** The turns of all workers of a host, and the event loop time of their synchronous parts. */
export class HostWork {
  turns = 0
  busyMs = 0
  /** Bytes in use on the heap. Undefined: heap use is not measured. */
  heapBytes: (() => number) | undefined
  /** Turns since the heap was measured for one. */
  notMeasured = 0
  measuredMs = 0
  readonly round = new LoopRound()
  readonly sampler = new Sampler()
  readonly counts = new TurnCounts()
  #lastTurns = 0
  #lastBusyMs = 0
  readonly blocking = new Blocking()

  /**
   * Divides the process's CPU time since the last call among the workers. What the event loop did not spend in turns
   * (parsing, commits, garbage collection) is divided equally among these.
   */
  rates(cpuMs: number, loopMs = 0): CpuRates {
    const turns = this.turns - this.#lastTurns
    const busyMs = this.busyMs - this.#lastBusyMs
    this.#lastTurns = this.turns
    this.#lastBusyMs = this.busyMs
    const perBusyMs = busyMs > 0 ? Math.min(1, cpuMs / busyMs) : 1
    const restMs = Math.max(0, cpuMs - busyMs)
    const loopPerTurnMs = turns > 0 ? Math.max(0, loopMs - busyMs) / turns : 0
    return { perBusyMs, perTurnMs: turns > 0 ? restMs / turns : 0, loopPerTurnMs }
  }
}

/**
 * Workers that were active recently, with the time when their figures were reported, oldest first. 0: they have changed
 * since. Sweeps and reports look only at these, so idle workers cost nothing.
 */
export class ActiveWorkers extends Map<string, number> {
  /** The worker is active, or its figures have changed. */
  note(name: string): void {
    this.set(name, 0)
  }
}

/** CPU milliseconds per millisecond on the event loop, and in addition per turn. */
export interface CpuRates {
  readonly perBusyMs: number
  readonly perTurnMs: number
  /** The same addition in time of the event loop, which also passes while the thread is blocked. */
  readonly loopPerTurnMs?: number
}

/** The resource use of one worker: turns, CPU, bytes in and out. */
export class WorkerMeter {
  turns = 0
  /** Bytes of requests, responses and messages since the worker was opened. */
  ioBytes = 0
  requestsPerSecond = 0
  ioBytesPerSecond = 0
  /** Share of one core. */
  cpuShare = 0
  /** Share of the event loop. */
  loopShare = 0
  /** Bytes that its turns allocated in the last minutes. An estimate from a sample of the turns. */
  allocatedBytes = 0
  /** The estimate of its heap that came with its move. It fades as `allocatedBytes` does. */
  broughtBytes = 0
  /** It has slept in this host. */
  hasWoken = false
  #badShare = 0
  #hasBroughtTrouble = false
  #heapBefore: number | undefined
  /** The number of turns that the running measurement stands for. */
  #measuredTurns = 0
  readonly openedMs: number
  readonly #clock: Clock
  readonly #work: HostWork
  readonly #vote = new BlockingVote()
  #traffic: Traffic | undefined
  #busyMs = 0
  #last = { turns: 0, ioBytes: 0, busyMs: 0 }
  #lastMs: number
  #sampled = false

  constructor(deps: { clock: Clock; work: HostWork }) {
    this.#clock = deps.clock
    this.#work = deps.work
    this.openedMs = this.#clock.nowMs()
    this.#lastMs = this.openedMs
  }

  /** The moving share of its turns that failed. */
  get badShare(): number {
    return this.#badShare
  }

  /** Most of its turns failed before it moved here, and some have since. They then say nothing about this node. */
  get hasBroughtTrouble(): boolean {
    return this.#hasBroughtTrouble
  }

  /** Undefined: it has none. */
  get trouble(): Trouble | undefined {
    if (this.#badShare === 0) return undefined
    return { badShare: this.#badShare, isBrought: this.#hasBroughtTrouble }
  }

  /** The worker has moved here. */
  onArrived({ heapBytes, badShare }: Past): void {
    this.broughtBytes = heapBytes
    this.#badShare = badShare
    this.#hasBroughtTrouble = badShare > BROUGHT_SHARE
  }

  /** The worker has woken, and had this trouble when it fell asleep. */
  onWoken({ badShare, isBrought }: Trouble): void {
    this.#badShare = badShare
    this.#hasBroughtTrouble = isBrought
  }

  /** Call it for each turn other than `start`. `isBad`: it failed. */
  onTurnEnded(isBad: boolean): void {
    this.#badShare = nextBadShare(this.#badShare, isBad)
    if (this.#badShare === 0) this.#hasBroughtTrouble = false
  }

  /** Call it when a turn begins. */
  begins(nowMs: number): void {
    const work = this.#work
    if (work.heapBytes === undefined) return
    if (this.turns < MEASURED_FIRST) this.#measuredTurns = 1
    else {
      if (++work.notMeasured < MEASURED_EVERY && nowMs - work.measuredMs < MEASURED_AFTER_MS) return
      this.#measuredTurns = work.notMeasured
      work.notMeasured = 0
      work.measuredMs = nowMs
    }
    this.#heapBefore = work.heapBytes()
  }

  /** Call it when the synchronous part of a turn that began at `startedMs` has ended. */
  ran(startedMs: number): void {
    const ms = this.#clock.nowMs() - startedMs
    this.turns++
    this.#busyMs += ms
    this.#work.turns++
    this.#work.busyMs += ms
    this.#work.blocking.count(this.#vote, ms)
    if (this.#heapBefore === undefined) return
    // A negative difference means that the garbage collector ran during the turn.
    const grown = this.#work.heapBytes!() - this.#heapBefore
    this.allocatedBytes += this.#measuredTurns * Math.max(0, grown)
    this.#heapBefore = undefined
  }

  exchanged(peer: TrafficPeer, bytes: number): void {
    this.#traffic ??= new Traffic()
    this.#traffic.note(peer, bytes)
  }

  get traffic(): readonly WorkerTraffic[] {
    return this.#traffic?.busiest() ?? []
  }

  /** Updates the figures with the activity since the last call. */
  sample(rates: CpuRates): void {
    const nowMs = this.#clock.nowMs()
    const keptPart = Math.exp((this.#lastMs - nowMs) / ALLOCATED_MS)
    this.allocatedBytes *= keptPart
    this.broughtBytes *= keptPart
    // After a long idle time, the activity is spread over the averaging time at most.
    const leastMs = this.#sampled ? 1 : FIRST_MS
    const elapsedMs = Math.min(MEAN_MS, Math.max(leastMs, nowMs - this.#lastMs))
    this.#lastMs = nowMs
    // The first sample has full weight, because there is no earlier average.
    const weight = this.#sampled ? 1 - Math.exp(-elapsedMs / MEAN_MS) : 1
    this.#sampled = true
    const turns = this.turns - this.#last.turns
    const busyMs = this.#busyMs - this.#last.busyMs
    const loopMs = busyMs + turns * (rates.loopPerTurnMs ?? 0)
    const cpuMs = busyMs * rates.perBusyMs + turns * rates.perTurnMs
    const ioBytes = this.ioBytes - this.#last.ioBytes
    this.#last = { turns: this.turns, ioBytes: this.ioBytes, busyMs: this.#busyMs }
    this.requestsPerSecond += ((turns * 1_000) / elapsedMs - this.requestsPerSecond) * weight
    this.ioBytesPerSecond += ((ioBytes * 1_000) / elapsedMs - this.ioBytesPerSecond) * weight
    this.cpuShare += (cpuMs / elapsedMs - this.cpuShare) * weight
    this.loopShare += (loopMs / elapsedMs - this.loopShare) * weight
    this.#traffic?.sample(elapsedMs)
  }

  /** Resets the rates. Call it when the worker has been idle for longer than the averaging time. */
  settle(rates: CpuRates): void {
    this.sample(rates)
    this.requestsPerSecond = 0
    this.ioBytesPerSecond = 0
    this.cpuShare = 0
    this.loopShare = 0
    this.#traffic = undefined
  }
}
