import { Worker } from '../../src/worker/index.ts'

/** Computes for `?ms=` of CPU time, however long that takes under a quota, and writes its state. */
export default class Unit extends Worker<{ count: number }> {
  fetch(request: Request): Response {
    const ms = Number(new URL(request.url).searchParams.get('ms'))
    const before = process.threadCpuUsage()
    const usedMs = (): number => {
      const { user, system } = process.threadCpuUsage(before)
      return (user + system) / 1_000
    }
    while (usedMs() < ms);
    const count = (this.state.get('count') ?? 0) + 1
    this.state.set('count', count)
    return new Response(String(count))
  }
}
