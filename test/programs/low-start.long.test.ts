/** Real processes get their priority back. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { getPriority } from 'node:os'
import { basename } from 'node:path'
import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { Supervisor } from '../../src/node/processes/supervisor.ts'
import { lowStartMs } from '../../src/programs/low-start.ts'
import { runningProcesses } from '../../src/programs/processes.ts'
import { Program } from '../../src/programs/program.ts'
import { until } from '../helpers/until.ts'

process.env['ARIES_WARM_UP'] = 'on'
const lowMs = lowStartMs()
const skip = lowMs === 0 && 'this user may not raise a priority'

/** As gunicorn, it forks its workers one after another. Its page tables make each fork slow, and need little memory. */
const MASTER = `
import mmap, os, time
application = mmap.mmap(-1, 2 << 30, mmap.MAP_PRIVATE)
application.madvise(mmap.MADV_NOHUGEPAGE)
application[0] = 1
application[::4096]
for i in range(6):
    if i == 1: print('ready', flush=True)
    if os.fork() == 0: time.sleep(60); os._exit(0)
print('complete', flush=True)
time.sleep(60)`

const lacksPython = spawnSync('python3', ['--version']).status !== 0 && 'python3 is not installed'
const forks = { skip: skip || lacksPython }

t.test('a process that is forked during the raise gets its priority back', forks, async (t) => {
  const lines = new EventTarget()
  const start = { argv: ['python3', '-c', MASTER], cwd: '/', env: process.env, lowMs }
  const program = await Program.start(start, async (_, chunks) => {
    for await (const chunk of chunks)
      for (const word of chunk.toString().split(/\s/)) lines.dispatchEvent(new Event(word))
  })
  t.teardown(() => program.end().then(() => program.closeOutput()))
  const priorities = (): number[] =>
    runningProcesses()
      .filter(({ session }) => session === program.pid)
      .flatMap(({ pid }) => globSync(`/proc/${pid}/task/*`))
      .map((thread) => getPriority(Number(basename(thread))))
  t.equal(getPriority(program.pid), getPriority() + 10)
  const complete = once(lines, 'complete')
  await once(lines, 'ready')
  program.lowStart.end()
  await complete
  await until('all have the usual priority', () => priorities().every((n) => n === getPriority()))
})

/** Its processes never end, and a spare never gets ready. */
class Supervised extends Supervisor<never, never> {
  readonly started: { isLow: boolean; retiring?: boolean }[] = []
  protected override get keepsSpare(): boolean {
    return true
  }
  protected create(): never {
    const process = {
      isLow: false,
      isUsable: true,
      lowStart: { end: () => (process.isLow = false) },
      start: async (ms: number): Promise<void> => {
        process.isLow = ms > 0
        if (this.started.push(process) > 1) await new Promise(() => {})
      },
    }
    return process as never
  }
  protected preload(): undefined {}
  protected onCurrent(): void {}
  /** Only the spare can replace it. */
  retireCurrent(): void {
    Object.assign(this.current!, { retiring: true, isUsable: false })
    this.replaceRetiring()
  }
}

t.test('no process has a low priority while workers wait for it', { skip }, async (t) => {
  const clock = new VirtualClock()
  const kind = { onPortsChanged: () => {} }
  const hosts = new Supervised({ world: { clock } } as never, kind as never)
  const areLow = (): boolean[] => hosts.started.map(({ isLow }) => isLow)
  const started = hosts.start()
  t.same(areLow(), [false], 'there is no other one')
  await started
  await until('the spare starts', () => clock.step() && hosts.started.length === 2)
  t.same(areLow(), [false, true])
  hosts.retireCurrent()
  t.same(areLow(), [false, false])
})
