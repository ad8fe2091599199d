import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { HostWork, WorkerMeter } from '../../src/host/worker/turns/meter.ts'

/** A second in which two workers had `turns` turns of `ms` each, and the process used `cpuMs`. */
function shares(turns: [number, number], ms: [number, number], cpuMs: number): [number, number] {
  const clock = new VirtualClock()
  const work = new HostWork()
  const meters = [new WorkerMeter({ clock, work }), new WorkerMeter({ clock, work })]
  for (const [i, meter] of meters.entries()) {
    for (let turn = 0; turn < turns[i]!; turn++) {
      const startedMs = clock.nowMs()
      clock.runUntil(startedMs + ms[i]!)
      meter.ran(startedMs)
    }
  }
  clock.runUntil(1_000)
  const rates = work.rates(cpuMs)
  for (const meter of meters) meter.sample(rates)
  return [meters[0]!.cpuShare, meters[1]!.cpuShare]
}

t.test('divides the CPU time of the process among its workers', async (t) => {
  t.strictSame(shares([10, 10], [20, 10], 300), [0.2, 0.1], 'the event loop alone')
  t.strictSame(shares([10, 30], [20, 0], 400), [0.25, 0.15], 'what else there is, by turns')
  t.strictSame(shares([10, 10], [20, 20], 100), [0.05, 0.05], 'the system ran others meanwhile')
  t.strictSame(shares([0, 0], [0, 0], 50), [0, 0], 'nothing of idle ones')
})

t.test('a worker that opened a moment ago is not busier than it is', async (t) => {
  const clock = new VirtualClock()
  const meter = new WorkerMeter({ clock, work: new HostWork() })
  clock.runUntil(1)
  meter.ran(0)
  meter.sample({ perBusyMs: 1, perTurnMs: 1 })
  t.match(meter, { requestsPerSecond: 1, cpuShare: 0.002 })
})

t.test('bytes count as a mean, and settle', async (t) => {
  const clock = new VirtualClock()
  const meter = new WorkerMeter({ clock, work: new HostWork() })
  meter.ioBytes = 4_000
  clock.runUntil(2_000)
  const rates = { perBusyMs: 1, perTurnMs: 0 }
  meter.sample(rates)
  t.equal(meter.ioBytesPerSecond, 2_000)
  clock.runUntil(2_500)
  meter.sample(rates)
  t.ok(meter.ioBytesPerSecond < 2_000 && meter.ioBytesPerSecond > 1_500)
  meter.settle(rates)
  t.equal(meter.ioBytesPerSecond, 0)
})

t.test('the first event of a worker counts, although it follows its start at once', async (t) => {
  const clock = new VirtualClock()
  const work = new HostWork()
  let heap = 0
  work.heapBytes = () => heap
  for (const atMs of [100, 100, 200]) {
    const meter = new WorkerMeter({ clock, work })
    for (const bytes of [10, 5_000]) {
      meter.begins(atMs)
      heap += bytes
      meter.ran(clock.nowMs())
    }
    t.equal(meter.allocatedBytes, 5_010)
  }
})

t.test('estimates allocations from a sample of turns', async (t) => {
  const clock = new VirtualClock()
  const work = new HostWork()
  let heap = 1_000_000
  work.heapBytes = () => heap
  const [much, little] = [new WorkerMeter({ clock, work }), new WorkerMeter({ clock, work })]
  for (let turn = 0; turn < 3_200; turn++) {
    // Not in step with the turns that are looked at.
    const [meter, bytes] = turn % 3 === 0 ? [little, 100] : [much, 1_000]
    meter.begins(0)
    heap += bytes
    // Sometimes the heap is collected in the middle of a turn.
    if (turn % 50 === 49) heap = 1_000_000
    meter.ran(clock.nowMs())
  }
  const part = much.allocatedBytes / (much.allocatedBytes + little.allocatedBytes)
  t.ok(part > 0.93 && part < 0.97, `${part}: 20 of 21`)
  const before = much.allocatedBytes
  t.ok(before > 1_700_000 && before < 2_500_000, `${before} of 2.1 million`)
  clock.runUntil(300_000)
  much.sample({ perBusyMs: 1, perTurnMs: 0 })
  t.ok(much.allocatedBytes < 0.4 * before, 'long ago is mostly free again')
})

t.test('a worker has brought trouble until its turns have been good for a while', async (t) => {
  const meterOf = () => new WorkerMeter({ clock: new VirtualClock(), work: new HostWork() })
  const movedFrom = ({ badShare }: WorkerMeter): WorkerMeter => {
    const meter = meterOf()
    meter.onArrived({ heapBytes: 0, badShare })
    return meter
  }
  const source = meterOf()
  source.onTurnEnded(false)
  t.notOk(movedFrom(source).hasBroughtTrouble)
  source.onTurnEnded(true)
  t.notOk(movedFrom(source).hasBroughtTrouble, 'a single failure')
  for (let turn = 0; turn < 2; turn++) source.onTurnEnded(true)
  t.notOk(source.hasBroughtTrouble, 'it began here')
  const target = movedFrom(source)
  t.ok(target.hasBroughtTrouble)
  target.onTurnEnded(false)
  const woken = meterOf()
  woken.onWoken(target.trouble!)
  t.ok(woken.hasBroughtTrouble, 'also after a sleep')
  for (let turn = 0; turn < 8; turn++) woken.onTurnEnded(false)
  woken.onTurnEnded(true)
  t.notOk(woken.hasBroughtTrouble, 'new trouble counts for the node')
})

/** Returns a function that runs the turns of one report, and says whether most workers have blocked in it. */
function blockingReports() {
  const clock = new VirtualClock()
  const work = new HostWork()
  const meters = new Map<string, WorkerMeter>()
  return (turnsMsByWorker: Partial<Record<string, number[]>>): boolean => {
    for (const [worker, turnsMs = []] of Object.entries(turnsMsByWorker)) {
      const meter = meters.get(worker) ?? new WorkerMeter({ clock, work })
      meters.set(worker, meter)
      for (const ms of turnsMs) {
        const startedMs = clock.nowMs()
        clock.runUntil(startedMs + ms)
        meter.ran(startedMs)
      }
    }
    return work.blocking.take()
  }
}

t.test('one long turn is not most workers, although the others wait for it', async (t) => {
  const report = blockingReports()
  const oneWorker = [{ a: [1], b: [1] }, { c: [900] }, { a: [1, 1] }, {}, { c: [900] }]
  t.same(oneWorker.map(report), [false, false, false, false, false])
  const slowDisk = [{ a: [1], b: [1], c: [1] }, { a: [900] }, { b: [900] }, { c: [900] }]
  t.same(slowDisk.map(report), [false, false, true, true])
})

t.test('each worker has one vote on whether most workers block', async (t) => {
  t.notOk(blockingReports()({ busy: [90, 90, 90, 90], a: [1], b: [1] }), 'a busy worker blocks')
  const alone = [{ a: [1], b: [1] }, { c: [900] }, { c: [900] }, { c: [900] }]
  t.same(alone.map(blockingReports()), [false, false, false, false], 'in report after report')
  t.ok(blockingReports()({ busy: [1, 1, 1, 1], a: [90], b: [90] }), 'a busy worker needs no disk')
})
