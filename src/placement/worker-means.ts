/**
 * The work of this node's workers over a longer time than their host averages. A worker with a request every few
 * seconds looks idle in one round and twice as busy as it is in the next. A choice of the largest or the lightest
 * would pick just those that are wrong.
 */
import { CPU_STRETCH_MAX } from './limits.ts'
import type { Movable } from './types.ts'

const MEAN_MS = 15_000
/** A mean below this part of a core is forgotten. */
const LOOP_MIN = 1e-6

interface Work {
  cpu: number
  loop: number
}

export class WorkerMeans {
  /** Only of workers that do work, because a node may have a million idle ones. */
  readonly #means = new Map<string, Work>()
  #lastMs: number | undefined

  /** Takes the workers of a round, with all busy ones, and returns them with their usual work. `loop`: of the node. */
  update(workers: readonly Movable[], loop: number, nowMs: number): Movable[] {
    const elapsedMs = nowMs - (this.#lastMs ?? nowMs - MEAN_MS)
    this.#lastMs = nowMs
    const weightOf = (ageMs: number): number =>
      Math.min(1, elapsedMs / Math.min(MEAN_MS, Math.max(1, ageMs)))
    const listed = new Set<string>()
    for (const { id, demand, ageMs } of workers) {
      listed.add(id)
      this.#add(id, { cpu: demand.cpu, loop: demand.loop ?? 0 }, weightOf(ageMs))
    }
    let used = 0
    for (const [id, mean] of this.#means) {
      if (!listed.has(id)) this.#add(id, { cpu: 0, loop: 0 }, weightOf(MEAN_MS))
      used += mean.loop
    }
    // An event loop is also busy while it waits for a core, so a worker takes more of it along than its CPU time.
    const stretch = used > 0 ? Math.min(CPU_STRETCH_MAX, Math.max(1, loop / used)) : 1
    return workers.map((worker) => {
      const { demand } = worker
      const mean = this.#means.get(worker.id) ?? { cpu: 0, loop: 0 }
      // A worker that has just become busy must not pass for a light one.
      const cpu = Math.max(mean.cpu, demand.cpu / 2)
      const part = Math.max(mean.loop, (demand.loop ?? 0) / 2)
      return { ...worker, demand: { ...demand, cpu, loop: part * stretch } }
    })
  }

  forget(worker: string): void {
    this.#means.delete(worker)
  }

  #add(id: string, now: Work, weight: number): void {
    const mean = this.#means.get(id) ?? { cpu: 0, loop: 0 }
    mean.cpu += (now.cpu - mean.cpu) * weight
    mean.loop += (now.loop - mean.loop) * weight
    if (mean.loop < LOOP_MIN) this.#means.delete(id)
    else this.#means.set(id, mean)
  }
}
