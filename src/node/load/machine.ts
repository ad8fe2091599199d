import { availableParallelism, totalmem } from 'node:os'
import { join } from 'node:path'
import { Cgroup, type MemoryShare } from '../../base/cgroup.ts'
import { sizeIn, systemText } from '../../base/system-files.ts'
import type { Clock } from '../../base/world.ts'

const SECTOR_BYTES = 512
/** Whole disks, by their kernel names. Other devices are partitions or are built from these. */
const DISK = /^(?:sd[a-z]+|hd[a-z]+|vd[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)$/

/** The resources of the machine, or of the container, and their use by all processes. */
export interface MachineFigures {
  readonly cores: number
  /** Cores in use. Undefined where the system does not report it. */
  readonly cpu: number | undefined
  /**
   * Fraction of the time in which a process waited for a core. Undefined where the system does not
   * report it, and under a quota, because not every system counts that as waiting.
   */
  readonly cpuPressure: number | undefined
  readonly memoryBytesMax: number
  /** Undefined where the system does not report it. */
  readonly memoryBytes: number | undefined
  /** Network (without loopback) and disk together. */
  readonly ioBytesPerSecond: number
}

interface Counters {
  readonly atMs: number
  readonly usedMs: number | undefined
  readonly waitedMs: number | undefined
  readonly networkBytes: number | undefined
  readonly diskBytes: number | undefined
}

/**
 * Reads the figures of the machine. Where the cgroup has a limit, they are those of all processes
 * in it. Otherwise they are those of the whole machine, on the cores that this process may use.
 */
export class Machine {
  readonly #clock: Clock
  readonly #root: string
  readonly #cgroup: Cgroup
  /** Undefined: all cores. */
  readonly #cores: ReadonlySet<number> | undefined
  #before: Counters | undefined

  /** `root`: the root of the file system. */
  constructor(deps: { clock: Clock }, init: { root: string } = { root: '/' }) {
    this.#clock = deps.clock
    this.#root = init.root
    this.#cgroup = new Cgroup(init.root)
    this.#cores = allowedCores(this.#text('proc/self/status') ?? '')
  }

  /** Rates are means since the last call. */
  sample(): MachineFigures {
    const quota = this.#cgroup.cpu
    const machine = cpuOf(this.#text('proc/stat') ?? '', this.#cores)
    const cores = machine?.cores ?? availableParallelism()
    const memory = this.#cgroup.memory
    const isContained = quota !== undefined || memory !== undefined
    const now: Counters = {
      atMs: this.#clock.nowMs(),
      usedMs: quota?.usedMs ?? machine?.usedMs,
      waitedMs: quota ? undefined : waitedMs(this.#text('proc/pressure/cpu') ?? ''),
      networkBytes: this.#counter('proc/self/net/dev', networkBytes),
      diskBytes:
        (isContained ? this.#cgroup.diskBytes : undefined) ??
        this.#counter('proc/diskstats', diskBytes),
    }
    const before = this.#before
    this.#before = now
    const elapsedMs = before ? Math.max(1, now.atMs - before.atMs) : Number.POSITIVE_INFINITY
    const grown = (from: number | undefined, to: number | undefined): number =>
      from === undefined || to === undefined ? 0 : Math.max(0, to - from) / elapsedMs
    return {
      cores: Math.min(cores, quota?.cores ?? cores),
      cpu: now.usedMs === undefined ? undefined : grown(before?.usedMs, now.usedMs),
      cpuPressure:
        now.waitedMs === undefined ? undefined : Math.min(1, grown(before?.waitedMs, now.waitedMs)),
      ...this.#memory(memory),
      ioBytesPerSecond:
        1_000 *
        (grown(before?.networkBytes, now.networkBytes) + grown(before?.diskBytes, now.diskBytes)),
    }
  }

  /** `os.freemem()` is no substitute for /proc: on macOS it leaves out all caches, so a healthy machine looks full. */
  #memory(group: MemoryShare | undefined): Pick<MachineFigures, 'memoryBytes' | 'memoryBytesMax'> {
    const limit = group?.bytesMax ?? Number.POSITIVE_INFINITY
    const memoryBytesMax = Math.min(totalmem(), limit)
    const meminfo = this.#text('proc/meminfo')
    const total = sizeIn(meminfo, 'MemTotal')
    const available = sizeIn(meminfo, 'MemAvailable')
    if (!total || available === undefined) return { memoryBytesMax, memoryBytes: group?.bytes }
    const free = available + zfsCacheBytes(this.#text('proc/spl/kstat/zfs/arcstats') ?? '')
    // A cgroup cannot have the rest of its limit when the machine has less.
    return {
      memoryBytesMax,
      memoryBytes: Math.max(group?.bytes ?? 0, Math.min(total, limit) - free),
    }
  }

  /** Undefined, and not 0, while no descriptor is free: the next sample would take all bytes since the boot for new. */
  #counter(file: string, parse: (text: string) => number): number | undefined {
    const text = this.#text(file)
    return text === undefined ? undefined : parse(text)
  }

  #text(file: string): string | undefined {
    return systemText(join(this.#root, file))
  }
}

/** The cores that a process may run on, from its /proc/…/status. */
function allowedCores(status: string): ReadonlySet<number> | undefined {
  const [, list] = /^Cpus_allowed_list:\s*(\S+)$/m.exec(status) ?? []
  if (list === undefined) return undefined
  const cores = new Set<number>()
  for (const range of list.split(',')) {
    const [first, last = first] = range.split('-').map(Number)
    for (let core = first!; core <= last!; core++) cores.add(core)
  }
  return cores
}

/**
 * The number of cores among `allowed`, and the CPU time that was used on them since boot, from /proc/stat
 * (proc_stat(5)). Time stolen by a hypervisor counts as used.
 */
function cpuOf(
  stat: string,
  allowed: ReadonlySet<number> | undefined,
): { cores: number; usedMs: number } | undefined {
  let cores = 0
  let usedTicks = 0
  for (const [, core, figures] of stat.matchAll(/^cpu(\d+) (.*)$/gm)) {
    if (allowed && !allowed.has(Number(core))) continue
    const [user, nice, system, , , irq, softirq, steal = 0] = figures!.split(' ').map(Number)
    usedTicks += user! + nice! + system! + irq! + softirq! + steal
    cores++
  }
  // A tick is a hundredth of a second in all figures that Linux reports to programs.
  return cores === 0 ? undefined : { cores, usedMs: usedTicks * 10 }
}

/** From /proc/pressure/cpu (Linux, Documentation/accounting/psi.rst). */
function waitedMs(pressure: string): number | undefined {
  const [, total] = /^some .* total=(\d+)$/m.exec(pressure) ?? []
  return total === undefined ? undefined : Number(total) / 1e3
}

/** What ZFS gives back of its cache when memory is needed. `MemAvailable` does not include it. */
function zfsCacheBytes(arcstats: string): number {
  const bytes = (name: string): number =>
    Number(new RegExp(`^${name} +\\d+ +(\\d+)$`, 'm').exec(arcstats)?.[1] ?? 0)
  return Math.max(0, bytes('size') - bytes('c_min'))
}

/** Bytes received and sent by all interfaces except loopback, from /proc/net/dev. */
function networkBytes(dev: string): number {
  let sum = 0
  for (const [, name, figures] of dev.matchAll(/^\s*([^\s:]+):\s*(.*)$/gm)) {
    if (name === 'lo') continue
    const fields = figures!.trim().split(/\s+/)
    sum += Number(fields[0]) + Number(fields[8])
  }
  return sum
}

/** Bytes read from and written to whole disks, from /proc/diskstats (iostats.rst). */
function diskBytes(diskstats: string): number {
  let sum = 0
  for (const line of diskstats.split('\n')) {
    const [, , name, , , read, , , , written] = line.trim().split(/\s+/)
    if (name !== undefined && DISK.test(name))
      sum += (Number(read) + Number(written)) * SECTOR_BYTES
  }
  return sum
}
