/** What a process tells Linux's OOM killer, and learns from it. Other systems have none. */
import { readFileSync, writeFileSync } from 'node:fs'
import { Cgroup } from './cgroup.ts'

const SCORE_FILE = '/proc/self/oom_score_adj'
const OOM_SCORE_MAX = '1000'

let cgroup: Cgroup | undefined

/** How many processes of this one's cgroup were killed for lack of memory. */
export function oomKills(): number {
  cgroup ??= new Cgroup()
  return cgroup.oomKills
}

/** When memory runs out, the kernel ends this process before the others. */
export function beKilledFirst(): void {
  unlessFailed(() => writeFileSync(SCORE_FILE, OOM_SCORE_MAX))
}

/** The same for the children that `spawn` starts. They inherit the score, so none of their own children can miss it. */
export function spawnKilledFirst<Child>(spawn: () => Child): Child {
  const own = unlessFailed(() => readFileSync(SCORE_FILE, 'latin1'))
  beKilledFirst()
  try {
    return spawn()
  } finally {
    if (own !== undefined) unlessFailed(() => writeFileSync(SCORE_FILE, own))
  }
}

/** Without the score, the kernel ends the largest process. */
function unlessFailed<Result>(act: () => Result): Result | undefined {
  try {
    return act()
  } catch {
    return undefined
  }
}
