/**
 * Whether a difference between this node and its peers has lasted long enough for a move. Nobody knows how long it will go
 * on, and the best guess is about as long as it has. A move that outlives its reason is paid for twice, because it is undone.
 */
import type { LoadVector } from '../gossip/types.ts'
import { isOverloaded, loopsOf, type Resource, speedOf } from './cost.ts'

/** A difference that is not urgent must have lasted so long. */
const LASTING_MS = 15_000
/** The time without a difference counts so many times against it, so one that comes and goes never adds up. */
const GAP_TIMES = 2
/** A difference that has counted still does after a gap of this length. The figures are uncertain for a while after moves. */
const GAP_MS = 10_000
/** A node that other programs fill is in no hurry until it has seen them for so long. */
const SHORT_JOB_MS = 7_000
/** A job has begun or ended if the CPU load differs so many times from its mean over this time. */
const JUMP = { times: 1.5, ms: 3_000 }
/** The work that has piled up during such a job may take so many times as long as the job. */
const BACKLOG_TIMES = 2
/** The workers fill the CPU themselves if their use has risen by one part of what they can get to over another, within about this time. */
const SURGE = { by: 0.15, to: 0.6, ms: 10_000 }
/** A round that comes later says nothing about the time in between. */
const STEP_MS_MAX = 3_000

/** What a node owes of a resource in one round. `urgent`: the gain is so large or so sure that it counts at once. */
export type Debt = 'none' | 'usual' | 'urgent'

export class Patience {
  /** For how long the node has owed each resource, less the time in which it has not. */
  readonly #owedMs = new Map<Resource, number>()
  #nowMs: number | undefined
  #stepMs = 0
  /** The recent low of the CPU use of the workers. */
  #lowCpu = Number.POSITIVE_INFINITY
  #meanCpu: number | undefined
  /** Since when other programs fill the CPU. */
  #crowdedSinceMs: number | undefined
  #shortJobUntilMs = Number.NEGATIVE_INFINITY

  /** Call it before each round, with the load that the node has measured last. */
  update(load: LoadVector, nowMs: number): void {
    this.#stepMs = Math.min(STEP_MS_MAX, nowMs - (this.#nowMs ?? nowMs))
    this.#nowMs = nowMs
    const { cpu } = load
    const before = this.#meanCpu ?? cpu
    this.#meanCpu = before + ((cpu - before) * this.#stepMs) / JUMP.ms
    // The figure takes seconds to fall below the capacity, and under a small quota it may never do so.
    const isCrowded = !this.#isSurging(load) && isOverloaded(load) && cpu * JUMP.times >= before
    if (!isCrowded) {
      this.#crowdedSinceMs = undefined
      return
    }
    this.#crowdedSinceMs ??= nowMs
    if (this.hasLongJob && cpu > JUMP.times * before) this.#crowdedSinceMs = nowMs
    const untilMs = nowMs + BACKLOG_TIMES * (nowMs - this.#crowdedSinceMs)
    this.#shortJobUntilMs = this.hasLongJob
      ? Number.NEGATIVE_INFINITY
      : Math.max(this.#shortJobUntilMs, untilMs)
  }

  /** Whether other programs have filled the CPU for longer than a short job does. */
  get hasLongJob(): boolean {
    return this.#crowdedSinceMs !== undefined && this.#nowMs! - this.#crowdedSinceMs >= SHORT_JOB_MS
  }

  /** Whether the load of this node may be that of a short job of another program, or the backlog that it has left. */
  get suspectsShortJob(): boolean {
    return this.#nowMs !== undefined && this.#nowMs <= this.#shortJobUntilMs
  }

  /** Call it once a round for each resource. */
  hasLasted(resource: Resource, debt: Debt): boolean {
    // A difference that a node finds in its first round has not just come.
    const before = this.#owedMs.get(resource) ?? (debt === 'none' ? 0 : LASTING_MS)
    const after = before + (debt === 'none' ? -GAP_TIMES : 1) * this.#stepMs
    const counts = debt === 'urgent' || (debt === 'usual' && after >= LASTING_MS)
    this.#owedMs.set(resource, counts ? LASTING_MS + GAP_TIMES * GAP_MS : Math.max(0, after))
    return counts || after > LASTING_MS
  }

  #isSurging(load: LoadVector): boolean {
    const used = load.classes.reduce((sum, { workers, cpu }) => sum + workers * cpu, 0)
    const low = Math.min(used, this.#lowCpu)
    this.#lowCpu = low + ((used - low) * this.#stepMs) / SURGE.ms
    const most = Math.min(load.cpuCapacity, loopsOf(load) * speedOf(load))
    return used - low > SURGE.by * most && used > SURGE.to * most
  }
}
