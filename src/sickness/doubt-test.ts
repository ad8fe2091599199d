/**
 * A node whose workers are slow gets no others, so nothing would ever show that those workers are slow on any node.
 * It therefore asks for one further worker now and then. `Newcomers` judges these workers.
 */
import type { Doubt } from './compare.ts'

/** The first test begins after this time, and a worker has as long to show how it fares. */
const STEP_MS = 5_000
/** After a worker has confirmed the doubt, the next test waits for as long as the doubt has lasted, within these bounds. */
const [PAUSE_MS_MIN, PAUSE_MS_MAX] = [60_000, 600_000]

type Phase =
  | { readonly name: 'pausing'; readonly untilMs: number }
  | { readonly name: 'asking'; readonly askedMs: number; readonly workersMax: number }
  | { readonly name: 'watching'; readonly askedMs: number; readonly untilMs: number }

/** It lasts as long as one doubt does. */
export class DoubtTest {
  readonly #sinceMs: number
  #phase: Phase

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
    this.#phase = { name: 'pausing', untilMs: nowMs + STEP_MS }
  }

  /** `workers`: those of the node. Returns the doubt as the peers are to hear it. */
  round({ confirmedAgoMs, ...doubt }: Doubt, workers: number, nowMs: number): Doubt {
    const phase = this.#next(nowMs - (confirmedAgoMs ?? Number.POSITIVE_INFINITY), workers, nowMs)
    this.#phase = phase
    return phase.name === 'asking' ? { ...doubt, workersMax: phase.workersMax } : doubt
  }

  #next(confirmedMs: number, workers: number, nowMs: number): Phase {
    const phase = this.#phase
    if (phase.name === 'asking') {
      if (workers < phase.workersMax) return { ...phase, workersMax: workers + 1 }
      return { name: 'watching', askedMs: phase.askedMs, untilMs: nowMs + STEP_MS }
    }
    if (nowMs < phase.untilMs) return phase
    if (phase.name === 'watching' && confirmedMs >= phase.askedMs) {
      const pauseMs = Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, nowMs - this.#sinceMs))
      return { name: 'pausing', untilMs: nowMs + pauseMs }
    }
    return { name: 'asking', askedMs: nowMs, workersMax: workers + 1 }
  }
}
