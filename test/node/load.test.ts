/** What a node measures of its machine and its workers. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import t, { type Test } from 'tap'
import { memoryBytesMax } from '../../src/base/resources.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { realWorld, seededRandom } from '../../src/base/world.ts'
import type { WorkerFigures } from '../../src/host/control/child-ipc.ts'
import { CpuWait } from '../../src/node/load/cpu-wait.ts'
import { Machine, type MachineFigures } from '../../src/node/load/machine.ts'
import { SpeedGauge } from '../../src/node/load/speed-gauge.ts'
import { type ProcessMemory, WorkerView } from '../../src/node/processes/worker-view.ts'
import { until } from '../helpers/until.ts'

const GB = 1_073_741_824
const MEMINFO = `MemTotal: ${(8 * GB) / 1024} kB\nMemFree: 1 kB\nMemAvailable: ${(6 * GB) / 1024} kB\n`
/** Ticks of user, nice, system, idle, iowait, irq, softirq, steal. */
const stat = (cpu0: number, cpu1: number): string =>
  `cpu  1 1 1 1 1 1 1 1 0 0\ncpu0 ${cpu0} 0 0 500 90 0 0 0 0 0\ncpu1 0 0 ${cpu1} 700 9 0 0 5 0 0\n`
const dev = (bytes: number): string =>
  `Inter-|   Receive\n face |bytes packets\n    lo: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0\n  eth0: ${bytes} 1 0 0 0 0 0 0 ${bytes} 1 0 0 0 0 0 0\n`
const disks = (sectors: number): string =>
  `   8 0 sda 1 2 ${sectors} 4 5 6 ${sectors} 8 0 0 0\n   8 1 sda1 1 2 ${sectors} 4 5 6 ${sectors} 8 0 0 0\n   7 0 loop0 1 2 777 4 5 6 777 8 0 0 0\n`

const psi = (us: number): string =>
  `some avg10=12.03 avg60=13.00 avg300=11.86 total=${us}\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=9\n`

type Files = Record<string, string>

/** What a machine with such files tells, a second after those of `first`, when they are as in `then`. */
function figuresOf(t: Test, files: Files, first: Files = {}, then: Files = {}): MachineFigures {
  const root = mkdtempSync(join(tmpdir(), 'aries-machine-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const write = (changed: Files): void => {
    for (const [file, text] of Object.entries(changed)) {
      mkdirSync(dirname(join(root, file)), { recursive: true })
      writeFileSync(join(root, file), text)
    }
  }
  write({ ...files, ...first })
  const clock = new VirtualClock()
  const machine = new Machine({ clock }, { root })
  machine.sample()
  write(then)
  clock.runUntil(clock.nowMs() + 1_000)
  return machine.sample()
}

t.test('a whole machine: all that runs on it counts', async (t) => {
  const files = { 'proc/meminfo': MEMINFO }
  const first = {
    'proc/stat': stat(100, 100),
    'proc/self/net/dev': dev(1_000),
    'proc/diskstats': disks(10),
    'proc/pressure/cpu': psi(5_000_000),
  }
  const figures = figuresOf(t, files, first, {
    'proc/stat': stat(150, 125),
    'proc/self/net/dev': dev(3_000),
    'proc/diskstats': disks(12),
    'proc/pressure/cpu': psi(5_250_000),
  })
  t.strictSame(figures, {
    cores: 2,
    cpu: 0.75,
    cpuPressure: 0.25,
    memoryBytesMax: figures.memoryBytesMax,
    memoryBytes: 2 * GB,
    ioBytesPerSecond: 2 * 2_000 + 2 * 2 * 512,
  })
})

t.test('counters that could not be read once do not count from the boot', async (t) => {
  const then = { 'proc/self/net/dev': dev(1e12), 'proc/diskstats': disks(1e9) }
  t.equal(figuresOf(t, {}, {}, then).ioBytesPerSecond, 0)
})

t.test('counts only cores that the process may use', async (t) => {
  const status = 'Name:\tnode\nCpus_allowed_list:\t1\n'
  const files = { 'proc/meminfo': MEMINFO, 'proc/self/status': status }
  const figures = figuresOf(t, files, { 'proc/stat': stat(0, 0) }, { 'proc/stat': stat(100, 20) })
  t.match(figures, { cores: 1, cpu: 0.2 })
})

t.test('cgroup v2: uses the tightest limit of all parent groups', async (t) => {
  const files = {
    'proc/meminfo': MEMINFO,
    'proc/stat': stat(0, 0),
    'proc/self/cgroup': '0::/web/n1\n',
    'proc/pressure/cpu': psi(5),
    'proc/self/mountinfo':
      '31 23 0:28 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n',
    'sys/fs/cgroup/web/n1/cpu.max': 'max 100000\n',
    'sys/fs/cgroup/web/n1/memory.max': `${2 * GB}\n`,
    'sys/fs/cgroup/web/n1/memory.current': `${GB}\n`,
    'sys/fs/cgroup/web/n1/memory.stat': `anon 5\ninactive_file ${GB / 8}\nactive_file ${GB / 8}\n`,
    'sys/fs/cgroup/web/cpu.max': '150000 100000\n',
    'sys/fs/cgroup/web/memory.max': 'max\n',
    'sys/fs/cgroup/web/memory.current': `${3 * GB}\n`,
  }
  const at = (usec: number, bytes: number): Files => ({
    'sys/fs/cgroup/web/cpu.stat': `usage_usec ${usec}\nuser_usec 1\n`,
    'sys/fs/cgroup/web/n1/io.stat': `8:0 rbytes=${bytes} wbytes=${bytes} rios=1 wios=1\n8:16 rbytes=0 wbytes=0 rios=0 wios=0\n`,
    'proc/diskstats': disks(bytes),
  })
  t.match(figuresOf(t, files, at(1_000_000, 0), at(2_200_000, 500)), {
    cores: 1.5,
    cpu: 1.2,
    cpuPressure: undefined,
    memoryBytesMax: 2 * GB,
    memoryBytes: 0.75 * GB,
    ioBytesPerSecond: 1_000,
  })
})

t.test('cgroup v2: memory.high is a limit, too', async (t) => {
  const files = {
    'proc/meminfo': MEMINFO,
    'proc/self/cgroup': '0::/n1\n',
    'proc/self/mountinfo': '31 23 0:28 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n',
    'sys/fs/cgroup/n1/memory.max': 'max\n',
    'sys/fs/cgroup/n1/memory.high': `${GB}\n`,
    'sys/fs/cgroup/n1/memory.current': `${GB / 2}\n`,
  }
  t.match(figuresOf(t, files), { memoryBytesMax: GB, memoryBytes: GB / 2 })
})

t.test('cgroup v1, in a container: its own group is the root of each mount', async (t) => {
  const mount = (name: string): string =>
    `40 31 0:30 /docker/abc /sys/fs/cgroup/${name} ro - cgroup cgroup rw,${name}\n`
  const files = {
    'proc/meminfo': MEMINFO,
    'proc/stat': stat(0, 0),
    'proc/self/cgroup': '5:cpu,cpuacct:/docker/abc\n4:memory:/docker/abc\n3:blkio:/docker/abc\n',
    'proc/self/mountinfo': `${mount('cpu,cpuacct')}${mount('memory')}${mount('blkio')}`,
    'sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us': '50000\n',
    'sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us': '100000\n',
    'sys/fs/cgroup/memory/memory.limit_in_bytes': `${GB}\n`,
    'sys/fs/cgroup/memory/memory.usage_in_bytes': `${GB / 2}\n`,
    'sys/fs/cgroup/memory/memory.stat': `inactive_file 3\ntotal_inactive_file ${GB / 8}\n`,
  }
  const at = (ns: number, bytes: number): Files => ({
    'sys/fs/cgroup/cpu,cpuacct/cpuacct.usage': `${ns}\n`,
    'sys/fs/cgroup/blkio/blkio.throttle.io_service_bytes_recursive': `8:0 Read 1\n8:0 Total 1\nTotal ${bytes}\n`,
  })
  t.match(figuresOf(t, files, at(7e9, 100), at(7.4e9, 350)), {
    cores: 0.5,
    cpu: 0.4,
    memoryBytesMax: GB,
    memoryBytes: 0.375 * GB,
    ioBytesPerSecond: 250,
  })
})

t.test('goes by the memory that can be had', async (t) => {
  const used = (files: Files) => figuresOf(t, { 'proc/meminfo': MEMINFO, ...files }).memoryBytes
  const v2 = {
    'proc/self/cgroup': '0::/\n',
    'proc/self/mountinfo': '31 23 0:28 / /g rw - cgroup2 cgroup2 rw\n',
    'g/memory.max': `${2 * GB}\n`,
    'g/memory.current': `${GB}\n`,
  }
  const slab = `slab_reclaimable ${GB / 2}\nslab_unreclaimable 4096\n`
  t.equal(used({ ...v2, 'g/memory.stat': slab }), GB / 2, 'reclaimable slab')
  const v1 = {
    'proc/meminfo': `${MEMINFO}SUnreclaim: ${GB / 4 / 1024} kB\n`,
    'proc/self/cgroup': '4:memory:/\n',
    'proc/self/mountinfo': '31 23 0:28 / /g rw - cgroup cgroup rw,memory\n',
    'g/memory.limit_in_bytes': `${2 * GB}\n`,
    'g/memory.usage_in_bytes': `${GB}\n`,
    'g/memory.kmem.usage_in_bytes': `${0.75 * GB}\n`,
  }
  t.equal(used(v1), GB / 2, 'also in version 1')
  const arc = `c_min    4    ${GB / 2}\nsize     4    ${1.5 * GB}\ndata_size 4 7\n`
  t.equal(used({ 'proc/spl/kstat/zfs/arcstats': arc }), GB, 'the cache of ZFS')
  const total = `MemTotal: ${(8 * GB) / 1024} kB\n`
  const full = `${total}MemAvailable: ${GB / 4 / 1024} kB\n`
  t.equal(used({ ...v2, 'proc/meminfo': full }), 1.75 * GB, 'a cgroup on a full machine')
  t.equal(used({ 'proc/meminfo': total }), undefined, 'a system that does not tell')
})

t.test('ignores missing limits and malformed files', async (t) => {
  const files = {
    'proc/meminfo': MEMINFO,
    'proc/stat': stat(0, 0),
    'proc/self/cgroup': 'nonsense\n1:cpu\n4:memory:/a\n0::/b\n',
    'proc/self/mountinfo': '\n1 2 3\n - cgroup\n4 5 6 / /m rw - cgroup cgroup rw,memory\n',
    'm/a/memory.limit_in_bytes': '9223372036854771712\n',
    'm/a/memory.usage_in_bytes': '5\n',
    'm/memory.limit_in_bytes': 'max\n',
  }
  t.match(figuresOf(t, files), { cores: 2, cpu: 0, memoryBytes: 2 * GB, ioBytesPerSecond: 0 })
  const empty = figuresOf(t, {})
  t.match(empty, { cpu: undefined, memoryBytes: undefined, ioBytesPerSecond: 0 })
  t.ok(empty.cores >= 1)
})

t.test(
  'this machine tells of itself',
  { skip: process.platform !== 'linux' && 'needs /proc' },
  async (t) => {
    // The measured time begins before the first figures are read, so that it includes a pause after that.
    const began = [performance.now()]
    const nowMs = (): number => began.pop() ?? performance.now()
    const machine = new Machine({ clock: { ...realWorld.clock, nowMs } })
    machine.sample()
    const before = process.cpuUsage()
    while (process.cpuUsage(before).user < 100_000);
    const { cores, cpu, memoryBytes, memoryBytesMax: bytesMax } = machine.sample()
    t.ok(cores > 0 && cpu !== undefined && cpu > 0.3 && cpu < cores * 1.5, `${cpu} of ${cores}`)
    t.ok(memoryBytes !== undefined && memoryBytes > 10e6 && memoryBytes < bytesMax)
    t.equal(bytesMax, memoryBytesMax())
  },
)

t.test('measures how long processes wait for a core', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'aries-wait-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  const clock = new VirtualClock()
  const wait = new CpuWait({ clock }, { root })
  /** A second later, when the processes 1 and 2 have run and waited so many milliseconds. */
  const later = (...times: [run: number, waited: number][]): number => {
    for (const [i, [run, waited]] of times.entries()) {
      mkdirSync(join(root, `proc/${i + 1}`), { recursive: true })
      writeFileSync(join(root, `proc/${i + 1}/schedstat`), `${run * 1e6} ${waited * 1e6} 7\n`)
    }
    clock.runUntil(clock.nowMs() + 1_000)
    return wait.sample([1, 2, 3])
  }
  t.equal(later([1_000, 9_000], [1_000, 9_000]), 1, 'what was before does not count')
  t.equal(later([1_100, 9_000], [1_100, 9_000]), 1)
  const waiting = later([1_200, 9_400], [1_200, 9_400])
  t.ok(waiting > 2 && waiting < 5, `${waiting}: half of the mean`)
  for (let n = 1; n <= 20; n++) later([1_200 + n * 10, 9_400 + n * 1_000], [1_200, 9_400])
  t.equal(later([1_410, 40_000], [1_200, 9_400]), 8, 'no more than that')
  for (let n = 1; n <= 40; n++) later([1_410 + n * 100, 40_000], [1_200, 9_400])
  t.ok(later([5_600, 40_000], [1_200, 9_400]) < 1.1, 'it is forgotten')
  t.ok(later([10, 0], [1_200, 9_400]) < 1.1, 'another process under that number')
  rmSync(join(root, 'proc'), { recursive: true })
  t.ok(Number.isFinite(later()), 'all have ended')
  writeFileSync(join(root, 'proc'), '')
  t.equal(new CpuWait({ clock }, { root }).sample([1]), 1, 'a system that does not count')
})

/** Pieces take so long, whatever the machine. */
function gauge(given?: number) {
  const state = { ms: 0.35, pieces: 0, atRest: true, told: [] as number[] }
  const clock = new VirtualClock()
  const work = (): number => {
    // Others get in between: only the fastest counts.
    return state.pieces++ % 10 === 3 ? state.ms : 40 * state.ms
  }
  const made = new SpeedGauge(
    { world: { clock, random: seededRandom(1) }, work },
    { given, isIdle: () => state.atRest },
    (speed) => state.told.push(speed),
  )
  return { made, clock, state }
}

t.test('uses the fastest measurement, in steps', async (t) => {
  const { made, state } = gauge()
  t.equal(made.speed, 1, 'before it is measured')
  state.ms = 0.35 / 1.98
  await made.measure()
  t.equal(made.speed, 2)
  state.ms = 0.35 / 2.06
  await made.measure()
  t.equal(made.speed, 2, 'chance is no change')
  state.ms = 0.35 / 400
  await made.measure()
  t.equal(made.speed, 10, 'bounded')
  t.same(state.told, [2, 10])
})

t.test('measured soon after the start and again at rest; the best of an hour counts', async (t) => {
  const { made, clock, state } = gauge()
  state.ms = 0.7
  made.start()
  t.equal(state.pieces, 0, 'the start has other things to do')
  await until('it has measured', () => {
    clock.runUntil(clock.nowMs() + 1_000)
    return made.speed === 0.5
  })
  state.ms = 0.35
  state.atRest = false
  await until('and soon again, also on a busy machine', () => {
    clock.runUntil(clock.nowMs() + 1_000)
    return made.speed === 1
  })
  await until('three times', () => {
    clock.runUntil(clock.nowMs() + 1_000)
    return state.pieces === 300
  })
  state.ms = 3.5
  for (let i = 0; i < 50; i++) {
    clock.runUntil(clock.nowMs() + 100_000)
    await new Promise((resolve) => setImmediate(resolve))
  }
  t.equal(state.pieces, 300, 'not any more while the machine is busy')
  state.atRest = true
  await until('at rest it is', () => {
    clock.runUntil(clock.nowMs() + 1_000)
    return state.pieces > 300
  })
  await until('and that is over', () => state.pieces === 400)
  for (let i = 0; i < 3; i++) await made.measure()
  t.equal(made.speed, 1, 'a busy hour is no slow machine')
  for (let i = 0; i < 2; i++) await made.measure()
  t.equal(made.speed, 0.1, 'but who is slow for longer is')
  made.stop()
})

function figures(key: string, more: Partial<WorkerFigures> = {}): WorkerFigures {
  return {
    class: 'counter',
    key,
    epoch: 1,
    seq: 1,
    stateBytes: 8,
    sections: 1,
    requestsPerSecond: 0,
    cpuShare: 0,
    ioBytesPerSecond: 0,
    allocatedBytes: 0,
    ageMs: 100,
    sessions: 0,
    queued: 0,
    asleep: false,
    ...more,
  }
}

const NONE = (): ProcessMemory => ({ heapBytes: 0 })

t.test('a sample contains all busy workers, and the others in turns', async (t) => {
  const picture = new WorkerView(() => 0, NONE)
  const keys = Array.from({ length: 100 }, (_, i) => `k${i}`)
  picture.update(keys.map((key) => figures(key)))
  picture.update([figures('k7', { cpuShare: 0.1 }), figures('k8', { sessions: 1 })])
  const seen = new Set<string>()
  for (let round = 0; round < 12; round++) {
    const sample = picture.sample(10).map(({ key }) => key)
    t.equal(new Set(sample).size, 12)
    t.same(sample.slice(0, 2), ['k7', 'k8'])
    for (const key of sample) seen.add(key)
  }
  t.equal(seen.size, 100)
  picture.update([figures('k7'), figures('k8')])
  t.equal(picture.sample(10).length, 10)
  t.equal(picture.sample(1_000).length, 100, 'none twice')
  picture.clear()
  t.same(picture.sample(10), [])
})

t.test('a state on disk does not count as memory', async (t) => {
  const picture = new WorkerView(
    () => 0,
    () => ({ heapBytes: 3_000 }),
  )
  picture.update([figures('a', { stateBytes: 1_000_000, diskBytes: 999_000 })])
  t.match(picture.get('counter/a'), { stateBytes: 1_000_000, memoryBytes: 3_000 })
  t.match(picture.classes.get('counter'), { stateBytes: 1_000 })
})
