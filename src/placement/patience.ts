/**
 * Whether a difference between this node and its peers has lasted long enough for a move. Nobody knows how long it will go
 * on, and the best guess is about as long as it has. A move that outlives its reason is paid for twice, because it is undone.
 */
import type { LoadVector } from '../gossip/types.ts'
import { isOverloaded, loopsOf, type Resource, speedOf } from './cost.ts'
import { LASTING_MS } from './limits.ts'

/** A difference that has counted still does after a gap of this length. The figures are uncertain for a while after moves. */
const GAP_MS = 10_000
/** Other programs that fill the CPU for less than this time move nothing, even if the node is full meanwhile. */
const SHORT_JOB_MS = 7_000
/** The work that has piled up during such a job may take so many times as long as the job. */
const BACKLOG_TIMES = 2
/** The workers fill the CPU themselves if their use has risen by this part of what they can get, within about this time. */
const SURGE = { part: 0.15, ms: 10_000 }
/** A round that comes later says nothing about the time in between. */
const STEP_MS_MAX = 3_000

export class Patience {
  /** For how long the node has owed each resource, less the time in which it has not. */
  readonly #owedMs = new Map<Resource, number>()
  #nowMs: number | undefined
  #stepMs = 0
  /** The recent low of the CPU use of the workers. */
  #lowCpu = Number.POSITIVE_INFINITY
  /** For how long other programs have filled the CPU. */
  #crowdedMs = 0
  #shortJobUntilMs = Number.NEGATIVE_INFINITY

  /** Call it before each round, with the load that the node has measured last. */
  update(load: LoadVector, nowMs: number): void {
    this.#stepMs = Math.min(STEP_MS_MAX, nowMs - (this.#nowMs ?? nowMs))
    this.#nowMs = nowMs
    const isCrowded = !this.#isSurging(load) && isOverloaded(load)
    this.#crowdedMs = isCrowded ? this.#crowdedMs + this.#stepMs : 0
    if (!isCrowded) return
    const mayBeShort = this.#crowdedMs < SHORT_JOB_MS
    this.#shortJobUntilMs = mayBeShort ? nowMs + BACKLOG_TIMES * this.#crowdedMs : -Infinity
  }

  /** Whether the load of this node may be that of a short job of another program, or the backlog that it has left. */
  get suspectsShortJob(): boolean {
    return this.#nowMs !== undefined && this.#nowMs <= this.#shortJobUntilMs
  }

  /** Call it once a round for each resource. `urgent`: the gain is so large or so sure that it counts at once. */
  hasLasted(resource: Resource, debt: 'none' | 'usual' | 'urgent'): boolean {
    const most = LASTING_MS + GAP_MS
    // A difference that a node finds at its start has not just come, and will not pass.
    const before = this.#owedMs.get(resource) ?? most
    const after = { none: before - this.#stepMs, usual: before + this.#stepMs, urgent: most }[debt]
    this.#owedMs.set(resource, Math.min(most, Math.max(0, after)))
    return after >= LASTING_MS
  }

  #isSurging(load: LoadVector): boolean {
    const used = load.classes.reduce((sum, { workers, cpu }) => sum + workers * cpu, 0)
    const low = Math.min(used, this.#lowCpu)
    this.#lowCpu = low + ((used - low) * this.#stepMs) / SURGE.ms
    return used - low > SURGE.part * Math.min(load.cpuCapacity, loopsOf(load) * speedOf(load))
  }
}
