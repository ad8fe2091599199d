import { Worker } from '../../src/worker/index.ts'
import compute from '../quotas/compute.ts'

/** Computes for `?ms=` of CPU time, however long that takes under a quota, and writes its state. */
export default class Unit extends Worker<{ count: number }> {
  fetch(request: Request): Response {
    compute(request)
    const count = (this.state.get('count') ?? 0) + 1
    this.state.set('count', count)
    return new Response(String(count))
  }
}
