import type { LoadVector } from '../../gossip/types.ts'
import { REQUESTS_PER_CORE } from '../../placement/limits.ts'
import { LoadSmoother } from '../../placement/load-smoother.ts'

const MEMORY_BYTES = 1e9

interface ServerInit {
  readonly cores: number
  /** Workers share one event loop, which handles one request at a time whatever the number of cores. */
  readonly loop: boolean
}

/** A node that serves requests in order of arrival, several at a time, and measures its load. */
export class Server {
  workers = 0
  /** Requests being served or waiting. */
  requests = 0
  readonly threads: number
  readonly #init: ServerInit
  readonly #waiting: (() => void)[] = []
  readonly #load = new LoadSmoother()
  #first = 0
  #busyMs = 0
  #changedMs = 0
  #measuredMs = 0
  #localLoad: LoadVector | undefined

  constructor(init: ServerInit) {
    this.#init = init
    this.threads = init.loop ? 1 : init.cores
  }

  get isFull(): boolean {
    return this.requests >= this.#init.cores * REQUESTS_PER_CORE
  }

  /** Calls `serve` when the request starts. The caller must then call `done` when it ends. */
  arrive(nowMs: number, serve: () => void): void {
    this.#countBusyTime(nowMs)
    this.requests++
    if (this.requests <= this.threads) serve()
    else this.#waiting.push(serve)
  }

  done(nowMs: number): void {
    this.#countBusyTime(nowMs)
    this.requests--
    if (this.#first === this.#waiting.length) return
    const next = this.#waiting[this.#first++]!
    if (this.#first > 1_000 && this.#first * 2 > this.#waiting.length) {
      this.#waiting.splice(0, this.#first)
      this.#first = 0
    }
    next()
  }

  /** Takes a sample and returns the load that the node publishes. */
  measure(nowMs: number): LoadVector {
    this.#countBusyTime(nowMs)
    const elapsedMs = Math.max(1, nowMs - this.#measuredMs)
    const cpu = this.#busyMs / elapsedMs
    this.#busyMs = 0
    this.#measuredMs = nowMs
    const now = {
      cpu,
      loop: this.#init.loop ? cpu : 0,
      requests: this.requests,
      ioBytesPerSecond: 0,
    }
    const { reported, local } = this.#load.sample(now, elapsedMs)
    this.#localLoad = this.#vector(local)
    return this.#vector(reported)
  }

  /** The load that the node uses for its own decisions. */
  get localLoad(): LoadVector {
    return this.#localLoad ?? this.measure(this.#measuredMs)
  }

  /** A worker arrives that uses `cpu` cores. */
  arrived(cpu: number): void {
    this.workers++
    this.#load.workerArrived(cpu)
  }

  #countBusyTime(nowMs: number): void {
    this.#busyMs += (nowMs - this.#changedMs) * Math.min(this.requests, this.threads)
    this.#changedMs = nowMs
  }

  #vector(
    measured: Pick<LoadVector, 'cpu' | 'loop' | 'requests' | 'ioBytesPerSecond'>,
  ): LoadVector {
    const { cores } = this.#init
    return {
      ...measured,
      cpuCapacity: cores,
      memoryBytes: 0.2 * MEMORY_BYTES,
      memoryBytesMax: MEMORY_BYTES,
      requestsMax: cores * REQUESTS_PER_CORE,
      connections: 0,
      connectionsMax: 20_000,
      workers: this.workers,
      classes: [],
      lagMs: 0,
    }
  }
}
