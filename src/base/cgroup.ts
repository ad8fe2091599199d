/**
 * The cgroup of this process, version 1 or 2: its limits and its use. The limits of parent groups
 * apply as well, so each figure is that of the tightest group up to the root.
 *
 * Sources: Linux, Documentation/admin-guide/cgroup-v2.rst, cgroup-v1/{memory,blkio-controller}.rst,
 * scheduler/sched-bwc.rst.
 */
import { join, posix } from 'node:path'
import { sizeIn, systemText } from './system-files.ts'

interface CpuShare {
  readonly cores: number
  readonly usedMs: number
}

/** The allowed memory and the memory in use, without caches that the kernel can drop. */
export interface MemoryShare {
  readonly bytesMax: number
  readonly bytes: number
}

/** Version 1 reports "no limit" as a number larger than any real memory. */
const NO_LIMIT = 2 ** 60

/** The folder of each group, from the process's own up to the root. */
type Groups = readonly string[]

interface Hierarchies {
  /** Version 2, or undefined. */
  readonly unified: Groups | undefined
  /** Version 1, by controller. */
  readonly v1: ReadonlyMap<string, Groups>
}

export class Cgroup {
  readonly #hierarchies: Hierarchies
  readonly #meminfoFile: string

  /** `root`: the root of the file system. */
  constructor(root = '/') {
    this.#hierarchies = hierarchiesOf(root)
    this.#meminfoFile = join(root, 'proc/meminfo')
  }

  /** Undefined when the CPU is not limited. */
  get cpu(): CpuShare | undefined {
    const { unified = [], v1 } = this.#hierarchies
    const shares = [
      ...unified.map((group) => share(quota2(group), () => usedMs2(group))),
      // Both controllers have the same groups in the same order.
      ...(v1.get('cpu') ?? []).map((group, i) =>
        share(quota1(group), () => usedMs1(v1.get('cpuacct')?.[i])),
      ),
    ]
    return least(shares, ({ cores }) => cores)
  }

  /** Limit and use of the group that has the least memory left. Undefined when memory is not limited. */
  get memory(): MemoryShare | undefined {
    return least(this.#memories, ({ bytesMax, bytes }) => bytesMax - bytes)
  }

  /** What the sockets of this group have buffered. Version 1 does not count that towards the limit. */
  get socketBytes(): number {
    const group = this.#hierarchies.unified?.[0]
    return sumOf(
      ((group && systemText(join(group, 'memory.stat'))) ?? '').matchAll(/^sock (\d+)$/gm),
    )
  }

  /** The smallest limit. Undefined when memory is not limited. */
  get memoryBytesMax(): number | undefined {
    return least(this.#memories, ({ bytesMax }) => bytesMax)?.bytesMax
  }

  get #memories(): (MemoryShare | undefined)[] {
    const { unified = [], v1 } = this.#hierarchies
    return [
      ...unified.map((group) => memory2(group)),
      ...(v1.get('memory') ?? []).map((group) => memory1(group, this.#meminfoFile)),
    ]
  }

  /** Like `memory`, for the limit at which the kernel kills all processes together. Undefined: it kills single ones. */
  get fatalMemory(): MemoryShare | undefined {
    const { unified = [] } = this.#hierarchies
    const first = unified.findIndex((group) => number(join(group, 'memory.oom.group')) === 1)
    if (first < 0) return undefined
    const shares = unified.slice(first).map((group) => memory2(group, ['memory.max']))
    const tightest = least(shares, ({ bytesMax, bytes }) => bytesMax - bytes)
    // The kernel swaps before it kills.
    const swapBytes = Math.min(
      sizeIn(systemText(this.#meminfoFile), 'SwapFree') ?? 0,
      ...unified.map(swapLeft2),
    )
    return tightest && { ...tightest, bytesMax: tightest.bytesMax + swapBytes }
  }

  /** Processes of this group that the kernel has killed for lack of memory. */
  get oomKills(): number {
    const { unified, v1 } = this.#hierarchies
    const [group, file] = v1.has('memory')
      ? [v1.get('memory')?.[0], 'memory.oom_control']
      : [unified?.[0], 'memory.events']
    const events = group && systemText(join(group, file))
    return sumOf((events ?? '').matchAll(/^oom_kill (\d+)$/gm))
  }

  /** Bytes that this group has read from and written to disks since its creation. Undefined: not counted. */
  get diskBytes(): number | undefined {
    const { unified, v1 } = this.#hierarchies
    const stat = unified?.[0] === undefined ? undefined : systemText(join(unified[0], 'io.stat'))
    if (stat !== undefined) return sumOf(stat.matchAll(/\b[rw]bytes=(\d+)/g))
    const group = v1.get('blkio')?.[0]
    const served = group && systemText(join(group, 'blkio.throttle.io_service_bytes_recursive'))
    return served === undefined ? undefined : sumOf(served.matchAll(/^Total (\d+)$/gm))
  }
}

/** Reads the use only where there is a limit, because this runs several times a second. */
function share(cores: number | undefined, used: () => number | undefined): CpuShare | undefined {
  const usedMs = cores === undefined ? undefined : used()
  return cores === undefined || usedMs === undefined ? undefined : { cores, usedMs }
}

function quota2(group: string): number | undefined {
  const [, quota, period] = /^(\d+) (\d+)/.exec(systemText(join(group, 'cpu.max')) ?? '') ?? []
  return quota === undefined ? undefined : Number(quota) / Number(period)
}

function usedMs2(group: string): number | undefined {
  const [, usec] = /^usage_usec (\d+)$/m.exec(systemText(join(group, 'cpu.stat')) ?? '') ?? []
  return usec === undefined ? undefined : Number(usec) / 1e3
}

function quota1(group: string): number | undefined {
  const quota = number(join(group, 'cpu.cfs_quota_us'))
  if (quota === undefined || quota <= 0) return undefined
  const period = number(join(group, 'cpu.cfs_period_us'))
  return period === undefined ? undefined : quota / period
}

function usedMs1(group: string | undefined): number | undefined {
  const ns = group === undefined ? undefined : number(join(group, 'cpuacct.usage'))
  return ns === undefined ? undefined : ns / 1e6
}

/** `memory.high` counts as a limit, too: above it, the kernel slows the whole group down. */
function memory2(group: string, limits = ['memory.max', 'memory.high']): MemoryShare | undefined {
  return memory(
    group,
    limits,
    'memory.current',
    /^(?:(?:in)?active_file|slab_reclaimable) (\d+)$/gm,
  )
}

function swapLeft2(group: string): number {
  const bytesMax = number(join(group, 'memory.swap.max')) ?? NO_LIMIT
  return Math.max(0, bytesMax - (number(join(group, 'memory.swap.current')) ?? 0))
}

function memory1(group: string, meminfoFile: string): MemoryShare | undefined {
  const limits = ['memory.limit_in_bytes']
  const found = memory(group, limits, 'memory.usage_in_bytes', /^total_(?:in)?active_file (\d+)$/gm)
  if (!found) return undefined
  // Version 1 does not say how much of its kernel memory is cache. What exceeds the machine's unreclaimable part is.
  const meminfo = systemText(meminfoFile)
  let cached = number(join(group, 'memory.kmem.usage_in_bytes')) ?? 0
  for (const name of ['SUnreclaim', 'PageTables', 'KernelStack'])
    cached -= sizeIn(meminfo, name) ?? 0
  return { ...found, bytes: Math.max(0, found.bytes - Math.max(0, cached)) }
}

function memory(
  group: string,
  limits: readonly string[],
  usage: string,
  caches: RegExp,
): MemoryShare | undefined {
  const bytesMax = Math.min(...limits.map((file) => number(join(group, file)) ?? NO_LIMIT))
  if (bytesMax >= NO_LIMIT) return undefined
  const used = number(join(group, usage))
  if (used === undefined) return undefined
  // Also the active part: a large store file fills all free memory with it.
  const cached = sumOf((systemText(join(group, 'memory.stat')) ?? '').matchAll(caches))
  return { bytesMax, bytes: Math.max(0, used - cached) }
}

function hierarchiesOf(root: string): Hierarchies {
  const mounts = (systemText(join(root, 'proc/self/mountinfo')) ?? '').split('\n').map(mountOf)
  const v1 = new Map<string, Groups>()
  let unified: Groups | undefined
  for (const line of (systemText(join(root, 'proc/self/cgroup')) ?? '').split('\n')) {
    const [, id, controllers, path] = /^(\d+):([^:]*):(\/.*)$/.exec(line) ?? []
    if (path === undefined) continue
    const names = controllers!.split(',')
    const mount = mounts.find((each) =>
      id === '0' ? each?.type === 'cgroup2' : each?.options.includes(names[0]!),
    )
    if (!mount) continue
    const groups = groupsOf(join(root, mount.at), relative(mount.root, path))
    if (id === '0') unified = groups
    else for (const name of names) v1.set(name, groups)
  }
  return { unified, v1 }
}

interface Mount {
  readonly type: string
  /** The group that the mount point shows, and the path of the mount point. */
  readonly root: string
  readonly at: string
  readonly options: readonly string[]
}

/** A line of /proc/self/mountinfo about cgroups; see proc_pid_mountinfo(5). */
function mountOf(line: string): Mount | undefined {
  const [place = '', about = ''] = line.split(' - ')
  const [, , , root, at] = place.split(' ')
  const [type, , options = ''] = about.split(' ')
  if (root === undefined || at === undefined) return undefined
  if (type !== 'cgroup' && type !== 'cgroup2') return undefined
  return { type, root, at, options: options.split(',') }
}

/** A container sees its own group as the root of the mount, but the full path in /proc. */
function relative(root: string, path: string): string {
  if (root === '/') return path
  // Outside of the mounted part: the group at the mount point.
  return path === root || path.startsWith(`${root}/`) ? path.slice(root.length) || '/' : '/'
}

function groupsOf(mount: string, path: string): Groups {
  const groups: string[] = []
  for (let at = path; ; at = posix.dirname(at)) {
    groups.push(join(mount, at))
    if (at === '/') return groups
  }
}

function least<T>(all: readonly (T | undefined)[], of: (one: T) => number): T | undefined {
  let found: T | undefined
  for (const one of all) {
    if (one !== undefined && (found === undefined || of(one) < of(found))) found = one
  }
  return found
}

function sumOf(matches: Iterable<RegExpMatchArray>): number {
  let sum = 0
  for (const [, figure] of matches) sum += Number(figure)
  return sum
}

/** Reads a file with a single number. Undefined for "max". */
function number(file: string): number | undefined {
  const found = systemText(file)?.trim()
  const value = Number(found)
  return found === undefined || found === '' || !Number.isFinite(value) ? undefined : value
}
