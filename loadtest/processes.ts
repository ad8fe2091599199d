/** Memory and CPU of the processes of a cluster, from /proc (Linux). */
import { spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { NodeStatusInfo } from '../test/helpers/admin.ts'

/** Clock ticks of /proc/<pid>/stat in a second: USER_HZ, 100 on every Linux that Node runs on. */
const TICKS_PER_SECOND = 100

export type Role = 'hosts' | 'spares' | 'nodes' | 'pools' | 'fronts'

export interface Usage {
  /** Resident memory, in bytes. */
  readonly memory: number
  /** CPU time since the processes started, in seconds. */
  readonly cpu: number
}

/** The processes of each role, as the members report them. */
export function pidsByRole(members: readonly NodeStatusInfo[]): Map<Role, number[]> {
  const pids = new Map<Role, number[]>([
    ['hosts', []],
    ['spares', []],
    ['nodes', []],
    ['pools', []],
    ['fronts', []],
  ])
  for (const { role, pid, processes } of members) {
    pids.get(role === 'front' ? 'fronts' : 'nodes')!.push(pid)
    for (const child of processes) {
      if (child.role === 'host') pids.get('hosts')!.push(child.pid)
      if (child.role === 'spare') pids.get('spares')!.push(child.pid)
      if (child.role === 'pool') pids.get('pools')!.push(child.pid)
    }
  }
  return pids
}

/** The total of all these processes. */
export function usageOf(pids: readonly number[]): Usage {
  let memory = 0
  let cpu = 0
  for (const pid of pids) {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8')
    memory += Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1]) * 1_024
    // The name, in parentheses, may contain spaces, so the fields are counted from its end.
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
    cpu += (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND
  }
  return { memory, cpu }
}

/**
 * Begins to count the system calls of a process. The returned function ends that and returns their number.
 * Undefined without perf or the right to use it.
 */
export async function countCalls(pid: number): Promise<(() => Promise<number>) | undefined> {
  const perf = spawn('perf', ['stat', '-x,', '-e', 'raw_syscalls:sys_enter', '-p', `${pid}`], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let report = ''
  perf.stderr.on('data', (text) => (report += text))
  const ended = new Promise<void>((resolve) => {
    perf.once('error', () => resolve())
    perf.once('close', () => resolve())
  })
  // It reports nothing when it begins.
  await Promise.race([ended, setTimeout(500)])
  if (perf.pid === undefined || perf.exitCode !== null) return undefined
  return async () => {
    perf.kill('SIGINT')
    await ended
    return Number(/^(\d+),/m.exec(report)?.[1])
  }
}

/** The process and all of its descendants. */
export function treeOf(pid: number): number[] {
  const parents = new Map<number, number>()
  for (const name of readdirSync('/proc')) {
    if (!/^\d+$/.test(name)) continue
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'utf8')
      parents.set(Number(name), Number(stat.slice(stat.lastIndexOf(')') + 4).split(' ')[0]))
    } catch {
      // It has ended.
    }
  }
  const tree = [pid]
  for (const parent of tree) {
    for (const [child, its] of parents) if (its === parent) tree.push(child)
  }
  return tree
}

/** Proportional set size: shared pages count in parts. */
export function pssMb(pids: readonly number[]): number {
  let kb = 0
  for (const pid of pids) {
    try {
      kb += Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1])
    } catch {
      // It has ended.
    }
  }
  return kb / 1_024
}
