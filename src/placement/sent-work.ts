/** The work that a drain has sent to each node. A drain is often over before the load reports show any of it. */
import type { LoadVector } from '../gossip/types.ts'
import type { Demand } from './types.ts'

export type Work = Pick<Demand, 'cpu' | 'loop'>

export class SentWork {
  /** By node: its work when the drain first looked at it, and what it has got since. */
  readonly #expected = new Map<string, { cpu: number; loop: number }>()

  /** The reported load of the node, with at least the work that it is expected to have. */
  expected(node: string, load: LoadVector): LoadVector {
    const work = this.#expected.get(node) ?? { cpu: load.cpu, loop: load.loop }
    this.#expected.set(node, work)
    return { ...load, cpu: Math.max(load.cpu, work.cpu), loop: Math.max(load.loop, work.loop) }
  }

  /** `times` is -1 for a move that has failed. */
  add(node: string, { cpu, loop = 0 }: Work, times: 1 | -1 = 1): void {
    const work = this.#expected.get(node)
    if (!work) return
    work.cpu += cpu * times
    work.loop += loop * times
  }
}
