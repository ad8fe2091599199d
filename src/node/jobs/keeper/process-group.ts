/** Measures process groups. The figures come from `/proc/<pid>/stat` (proc(5)), so only Linux has them. */

import { readFileSync } from 'node:fs'
import { pageBytes } from '../../../base/resources.ts'
import { processIds, systemText } from '../../../base/system-files.ts'

/** `_SC_CLK_TCK`, which is the same for every Linux that Node runs on. */
const TICKS_PER_SECOND = 100

interface GroupTotals {
  /** CPU seconds since the group was started, including its ended children. */
  cpuSeconds: number
  memoryBytes: number
}

export interface GroupUsage {
  /** Cores in use. */
  readonly cpu: number
  readonly memoryBytes: number
}

/** The process groups of a session. A program such as `timeout` begins a group of its own. */
export function groupsIn(session: number): Set<number> {
  const own = processIds()
    .map(statOf)
    .filter((fields) => Number(fields[3]) === session)
  return new Set([session, ...own.map((fields) => Number(fields[2]))])
}

export class GroupMeter {
  readonly #pageBytes = pageBytes(auxiliary())
  #totals = new Map<number, GroupTotals>()
  #atMs = performance.now()

  /** The use of each group since the last call. */
  measure(groups: ReadonlySet<number>): Map<number, GroupUsage> {
    const nowMs = performance.now()
    const seconds = (nowMs - this.#atMs) / 1_000
    const before = this.#totals
    this.#totals = groups.size === 0 ? new Map() : this.#totalsOf(groups)
    this.#atMs = nowMs
    return new Map(
      Array.from(this.#totals, ([group, { cpuSeconds, memoryBytes }]) => {
        const cpu = Math.max(0, cpuSeconds - (before.get(group)?.cpuSeconds ?? 0)) / seconds
        return [group, { cpu, memoryBytes }]
      }),
    )
  }

  #totalsOf(groups: ReadonlySet<number>): Map<number, GroupTotals> {
    const all = new Map<number, GroupTotals>()
    for (const pid of processIds()) {
      const fields = statOf(pid)
      const group = Number(fields[2])
      if (!groups.has(group)) continue
      const totals = all.get(group) ?? { cpuSeconds: 0, memoryBytes: 0 }
      // utime, stime, and those of children that were waited for: fields 14 to 17 in proc(5).
      const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0)
      totals.cpuSeconds += ticks / TICKS_PER_SECOND
      totals.memoryBytes += Number(fields[21]) * this.#pageBytes
      all.set(group, totals)
    }
    return all
  }
}

/**
 * The processes of the group that still run. Where nobody waits for orphans, as in a container without an init, ended
 * processes stay in their group for ever. A process whose first thread has ended looks like those, but has more threads.
 */
export function runningIn(group: number, among = processIds()): number[] {
  return among.filter((pid) => {
    const fields = statOf(pid)
    return Number(fields[2]) === group && (fields[0] !== 'Z' || Number(fields[17]) > 1)
  })
}

/** When the process began, in ticks since the boot. Undefined: there is no such process. */
export function startTicksOf(pid: number): string | undefined {
  return statOf(pid)[19]
}

function auxiliary(): Uint8Array {
  try {
    return readFileSync('/proc/self/auxv')
  } catch {
    return new Uint8Array()
  }
}

/** The fields after the name, which may contain spaces and parentheses. The first is the state. */
function statOf(pid: number): string[] {
  const text = systemText(`/proc/${pid}/stat`)
  return text?.slice(text.lastIndexOf(')') + 2).split(' ') ?? []
}
