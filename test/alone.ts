/** Finds the test files that run with nothing beside them. */
import { textsOf } from './modules.ts'

/** Such clusters and the store's watcher take half a second of silence for a failure, or act on the load of the whole machine. */
const MARK =
  /times: 'production'|gossip: \{ preset: 'local'|heuristics: '(rebalancing|sickness|all)'|\.enableWatcher\(/

/** Whether the file starts such a cluster, or a module of the tests or benchmarks that it names. */
export function runsAlone(file: string): boolean {
  // Simulated clusters have a clock and a load of their own.
  if (file.startsWith('test/sim/')) return false
  return textsOf(file).some((text) => MARK.test(text))
}
