/**
 * Limits the memory of task threads, on and off the heap.
 *
 * V8's own limit is not enough, because it ignores Buffers and ArrayBuffers. And if a single
 * allocation goes far beyond it (for example when a large Map doubles its table), V8 ends the whole
 * process with all other tasks. So V8 gets a much higher limit, and the real limit is enforced from
 * outside, by checking the threads several times a second.
 */

import type { Worker } from 'node:worker_threads'
import { ownFilesFlags } from '../../base/own-files.ts'

const MB = 1_048_576
/** The measured memory includes garbage, so a thread may be above the limit for some samples. */
const SAMPLES_ABOVE_MAX = 4
/** Reserve above the limit for the largest single allocation of V8. */
const HARD_EXTRA_MB = 1_024

/** What both kinds of task threads start with. */
export function threadOptions(taskMemoryMb: number) {
  return {
    // `installCodeHooks` expects the code image there.
    argv: process.argv.slice(2),
    execArgv: ownFilesFlags(),
    resourceLimits: { maxOldGenerationSizeMb: 2 * taskMemoryMb + HARD_EXTRA_MB },
  }
}

/** The memory of a thread while it runs certain tasks. */
export class ThreadMemory {
  readonly #limitMb: number
  #usedMb = 0
  #samplesAbove = 0
  #isAsked = false

  /** `limitMb`: `pool.taskMemoryMb`. */
  constructor(limitMb: number) {
    this.#limitMb = limitMb
  }

  /** What the thread used in the last sample, if that was above the limit. */
  get excess(): string | undefined {
    if (this.#samplesAbove === 0) return undefined
    return `${Math.round(this.#usedMb)} MB, more than ${this.#limitMb} MB (pool.taskMemoryMb)`
  }

  /** Takes a sample. Resolves with whether the thread has to be ended. */
  async check(thread: Worker): Promise<boolean> {
    // A long native call delays the answer.
    if (this.#isAsked) return false
    this.#isAsked = true
    // The thread may have ended, or not have started yet.
    const heap = await thread.getHeapStatistics().catch(() => undefined)
    this.#isAsked = false
    if (!heap) return false
    this.#usedMb = (heap.used_heap_size + heap.external_memory) / MB
    this.#samplesAbove = this.#usedMb > this.#limitMb ? this.#samplesAbove + 1 : 0
    return this.#samplesAbove >= SAMPLES_ABOVE_MAX || this.#usedMb > 2 * this.#limitMb
  }
}
