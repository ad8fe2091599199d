/** Finds the test files that run with nothing beside them. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** Such clusters take half a second of silence for a failure, or act on the load of the whole machine. */
const MARK =
  /times: 'production'|gossip: \{ preset: 'local'|heuristics: '(rebalancing|sickness|all)'/
/** A module that a file imports, or starts as a program. */
const MODULE = /'(\.\.?\/[\w./-]+\.ts)'/g

/** Whether the file starts such a cluster, or a module of the tests or benchmarks that it names. */
export function runsAlone(file: string): boolean {
  const files = new Set([file])
  // The loop also visits files that are added during it.
  for (const each of files) {
    const text = readFileSync(each, 'utf8')
    if (MARK.test(text)) return true
    for (const [, path] of text.matchAll(MODULE)) {
      const named = join(dirname(each), path!)
      if (!named.startsWith('src/') && existsSync(named)) files.add(named)
    }
  }
  return false
}
