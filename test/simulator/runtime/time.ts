/**
 * Virtual time and seeded randomness for all code of this thread. They replace timers,
 * `performance.now`, `Date.now` and `Math.random`. A timer belongs to the process that set it: it
 * waits while the process is paused, and never fires when it is dead.
 */

import { createRequire, syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import perfHooks from 'node:perf_hooks'
import timers from 'node:timers'
import timersPromises from 'node:timers/promises'
import type { VirtualClock } from '../../../src/base/virtual-clock.ts'
import type { Random, TimerHandle } from '../../../src/base/world.ts'
import { currentProcess } from './process.ts'

const realSetImmediate = setImmediate
let immediates = 0

/** The time and randomness of the current seed, as used by the patched functions. */
let world: { readonly clock: VirtualClock; readonly random: Random } | undefined

/** Selects the clock and randomness of a seed. */
export function useWorld(next: { clock: VirtualClock; random: Random }): void {
  world = next
}

/** Resolves when all pending promises, ticks and immediates have run. */
export async function settle(): Promise<void> {
  do {
    await new Promise<void>((resolve) => void realSetImmediate(resolve))
  } while (immediates > 0)
}

/**
 * The object that `setTimeout` returns. A timer that becomes due while its process is paused fires
 * when the process resumes. It can still be cancelled until then.
 */
class VirtualTimeout {
  #handle: TimerHandle | undefined
  #turn = 0
  readonly #arm: (isDue: () => boolean) => TimerHandle

  constructor(arm: (isDue: () => boolean) => TimerHandle) {
    this.#arm = arm
    this.#set()
  }

  #set(): void {
    const turn = this.#turn
    this.#handle = this.#arm(() => this.#turn === turn)
  }

  cancel(): void {
    this.#turn++
    this.#handle?.cancel()
    this.#handle = undefined
  }

  close(): this {
    this.cancel()
    return this
  }

  refresh(): this {
    this.cancel()
    this.#set()
    return this
  }

  ref(): this {
    return this
  }

  unref(): this {
    return this
  }

  hasRef(): boolean {
    return false
  }
}

type Callback = (...args: unknown[]) => void

function virtualTimeout(fire: Callback, delayMs = 0, ...args: unknown[]): VirtualTimeout {
  const owner = currentProcess()
  return new VirtualTimeout((isDue) =>
    world!.clock.after(Number(delayMs) || 0, () => {
      const run = (): void => {
        if (isDue()) fire(...args)
      }
      if (owner) owner.run(run)
      else run()
    }),
  )
}

function virtualInterval(fire: Callback, everyMs = 1, ...args: unknown[]): VirtualTimeout {
  const timer: VirtualTimeout = virtualTimeout(() => {
    timer.refresh()
    fire(...args)
  }, everyMs)
  return timer
}

function clear(timer: unknown): void {
  if (timer instanceof VirtualTimeout) timer.cancel()
}

function countedImmediate(run: Callback, ...args: unknown[]): NodeJS.Immediate {
  immediates++
  return realSetImmediate(() => {
    immediates--
    run(...args)
  })
}

/** A machine with constant CPU usage. */
const CPU = { user: 0, system: 0 }
const MEMORY_BYTES = 100_000_000
const CORES = 4

/** Must be called once per thread, before the simulated code is loaded. */
export function installTime(): void {
  const now = (): number => world!.clock.nowMs()
  const own = {
    setTimeout: virtualTimeout,
    setInterval: virtualInterval,
    setImmediate: countedImmediate,
    clearTimeout: clear,
    clearInterval: clear,
  }
  Object.assign(globalThis, own)
  Object.assign(timers, own)
  Object.defineProperty(performance, 'now', { value: now })
  Object.defineProperty(performance, 'eventLoopUtilization', { value: () => ({ utilization: 0 }) })
  Date.now = () => world!.clock.wallMs()
  Math.random = () => world!.random.next()
  process.hrtime.bigint = () => BigInt(Math.round(now() * 1e6))
  process.cpuUsage = () => CPU
  process.memoryUsage.rss = () => MEMORY_BYTES
  AbortSignal.timeout = (ms) => {
    const abort = new AbortController()
    const message = 'The operation was aborted due to timeout'
    virtualTimeout(() => abort.abort(new DOMException(message, 'TimeoutError')), ms)
    return abort.signal
  }
  const sleep = (ms?: number, _?: unknown, options?: { signal?: AbortSignal }): Promise<void> =>
    new Promise((resolve, reject) => {
      virtualTimeout(() => resolve(), ms)
      options?.signal?.addEventListener('abort', () => reject(options.signal!.reason))
    })
  const immediate = (): Promise<void> => new Promise((resolve) => countedImmediate(() => resolve()))
  Object.assign(timersPromises, { setTimeout: sleep, setImmediate: immediate })
  Object.assign(os, { availableParallelism: () => CORES, uptime: () => now() / 1e3 })
  const quietLoop = { enable: () => true, disable: () => true, reset: () => undefined }
  Object.assign(perfHooks, {
    monitorEventLoopDelay: () => ({ ...quietLoop, percentile: () => 10e6 }),
  })
  syncBuiltinESMExports()
  // undici shares one timer between all its clients, across simulated processes and seeds.
  Object.assign(createRequire(import.meta.url)('undici/lib/util/timers.js') as object, {
    setTimeout: virtualTimeout,
    setFastTimeout: virtualTimeout,
    clearTimeout: clear,
    clearFastTimeout: clear,
  })
}
