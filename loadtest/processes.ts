/** Memory and CPU of the processes of a cluster, from /proc (Linux). */
import { spawn } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { NodeStatusInfo } from '../test/helpers/admin.ts'
import type { TestCluster } from '../test/helpers/cluster.ts'

/** Clock ticks of /proc/<pid>/stat in a second: USER_HZ, 100 on every Linux that Node runs on. */
const TICKS_PER_SECOND = 100
const HAS_PROC = existsSync('/proc/self/stat')

export type Role = 'hosts' | 'spares' | 'nodes' | 'pools' | 'fronts'

export interface CpuSeconds {
  readonly userSeconds: number
  readonly kernelSeconds: number
}

/** CPU time for a unit of work: in all, in user space and in the kernel. */
export interface Cpu {
  readonly cpuUs: number
  readonly userUs: number
  readonly kernelUs: number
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

/** The resident memory of these processes, in bytes: now, or at its peak. */
export function memoryOf(pids: readonly number[], field: 'VmRSS' | 'VmHWM' = 'VmRSS'): number {
  const line = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm')
  return pids
    .map((pid) => Number(line.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1_024)
    .reduce((sum, bytes) => sum + bytes, 0)
}

/** The fields of /proc/<pid>/stat from the third on. Undefined if the process has ended. */
function statOf(pid: number): number[] | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    // The name, in parentheses, may contain spaces, so the fields are counted from its end.
    return stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .map(Number)
  } catch {
    return undefined
  }
}

/** CPU time since these processes started, with that of their children that have ended. NaN without /proc. */
export function cpuOf(pids: readonly number[]): CpuSeconds {
  const stats = pids.map(statOf)
  const seconds = (own: number, children: number): number =>
    stats.reduce(
      (sum, stat) => sum + (stat ? stat[own]! + stat[children]! : 0),
      HAS_PROC ? 0 : NaN,
    ) / TICKS_PER_SECOND
  return { userSeconds: seconds(11, 13), kernelSeconds: seconds(12, 14) }
}

/**
 * Begins to count the CPU time of processes and their descendants: by default, of all that this one has started. The
 * returned function divides the time since then by the units of work.
 */
export function meterCpu(
  roots: readonly number[] = childrenOf(process.pid),
): (units: number) => Cpu {
  const before = cpuOf(treeOf(roots))
  return (units) => cpuBetween(before, cpuOf(treeOf(roots)), units)
}

export function cpuBetween(before: CpuSeconds, after: CpuSeconds, units: number): Cpu {
  const userUs = ((after.userSeconds - before.userSeconds) * 1e6) / units
  const kernelUs = ((after.kernelSeconds - before.kernelSeconds) * 1e6) / units
  return { cpuUs: userUs + kernelUs, userUs, kernelUs }
}

/** The fronts and nodes, for `meterCpu`. */
export function membersOf(cluster: TestCluster): number[] {
  return [...cluster.frontIds, ...cluster.nodeIds].map((id) => cluster.pid(id))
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

function childrenByParent(): Map<number | undefined, number[]> {
  const pids = (HAS_PROC ? readdirSync('/proc') : []).map(Number).filter(Number.isInteger)
  return Map.groupBy(pids, (pid) => statOf(pid)?.[1])
}

export function childrenOf(pid: number): number[] {
  return childrenByParent().get(pid) ?? []
}

/** The processes and all of their descendants. */
export function treeOf(roots: readonly number[]): number[] {
  const children = childrenByParent()
  const tree = [...roots]
  for (const parent of tree) tree.push(...(children.get(parent) ?? []))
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
