/** Real processes get their priority back. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import t, { type Test } from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { Supervisor } from '../../src/node/processes/supervisor.ts'
import { lowStartMs } from '../../src/programs/low-start.ts'
import { processEntry, runningProcesses } from '../../src/programs/processes.ts'
import { Program } from '../../src/programs/program.ts'
import { lowerSession } from '../../src/releases/shared/low-priority.ts'
import { isAlive } from '../helpers/exit.ts'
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

const source = (path: string): string => new URL(`../../src/${path}`, import.meta.url).href
const nodeWith = (code: string): string[] => [process.execPath, '--input-type=module', '-e', code]

/** A node whose host starts a program, and is then blocked or ends. */
async function nodeWithHost(t: Test, then: 'is blocked' | 'ends', startsLowMs: number) {
  const host = `import { spawn } from 'node:child_process'
const { pid } = spawn('sleep', ['60'], { stdio: 'ignore' })
process.send({ pids: [process.pid, pid] }, () =>
  ${then === 'ends' ? 'process.exit()' : 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60_000)'})`
  const entry = pathToFileURL(join(t.testdir({ 'host.mjs': host }), 'host.mjs'))
  const [file, ...args] =
    nodeWith(`import { VirtualClock } from '${source('base/virtual-clock.ts')}'
import { Child } from '${source('node/processes/child.ts')}'
const init = { role: 'host', entry: new URL('${entry}'), setup: {}, onExit: () => {} }
const child = new Child({ log: console, world: { clock: new VirtualClock() } }, init)
child.ipc.receive = async ({ pids }) => {
  ${then === 'ends' ? 'await child.ended' : ''}
  process.send(pids)
}
child.start(${startsLowMs}).catch(() => {})
process.on('SIGINT', () => process.exit()).on('disconnect', () => process.exit())`)
  const node = spawn(file!, args, { detached: true, stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  const [pids] = (await once(node, 'message')) as [[host: number, program: number]]
  t.teardown(() => {
    node.kill('SIGKILL')
    for (const pid of pids.filter(isAlive)) process.kill(pid, 'SIGKILL')
  })
  return { group: -node.pid!, pids }
}

t.test('the first host has its own session, and is killed with its node', { skip }, async (t) => {
  const { group, pids } = await nodeWithHost(t, 'is blocked', 0)
  t.equal(processEntry(pids[0])?.session, pids[0])
  process.kill(group, 'SIGKILL')
  await until('the host and its program end', () => !pids.some(isAlive), 20_000)
})

t.test('the program of a low host outlives that host, but not Ctrl-C', { skip }, async (t) => {
  const { group, pids } = await nodeWithHost(t, 'ends', 60_000)
  t.ok(isAlive(pids[1]))
  process.kill(group, 'SIGINT')
  await until('the program ends', () => !isAlive(pids[1]), 20_000)
})

const hasAutogroups = existsSync('/proc/self/autogroup')

t.test('the session of a writer is low only for a while', { skip: !hasAutogroups }, async (t) => {
  for (const forMs of [600_000, 1]) {
    const child = spawn('sleep', ['60'], { detached: true, stdio: 'ignore' })
    t.teardown(() => void child.kill())
    lowerSession(child, forMs)
    const nice = forMs === 1 ? 0 : 10
    await until(`its nice value is ${nice}`, () =>
      readFileSync(`/proc/${child.pid}/autogroup`, 'utf8').endsWith(`nice ${nice}\n`),
    )
  }
})

const mayLead = spawnSync('nice', ['-n', '-5', 'nice'], { encoding: 'utf8' }).stdout === '-5\n'
const leads = {
  skip: !(mayLead && hasAutogroups) && 'this needs autogroups, and the right to a raised priority',
}

t.test('the child of a raised node starts low, and serves at the usual priority', leads, (t) => {
  const node = nodeWith(`import { spawn } from 'node:child_process'
import { getPriority } from 'node:os'
import { LowStart, lowStartMs } from '${source('programs/low-start.ts')}'
const { pid } = spawn('cat')
const start = new LowStart(pid, lowStartMs())
const low = getPriority(pid)
start.end()
console.log(getPriority(), low, getPriority(pid))
process.exit()`)
  const unit = ['-n', '-5', 'chrt', '--reset-on-fork', '--other', '0', ...node]
  t.equal(spawnSync('nice', unit, { encoding: 'utf8' }).stdout, '-5 10 0\n')
  t.end()
})

t.test('a member passes a raised priority on only to a session of its own', leads, (t) => {
  const member = nodeWith(`import { readFileSync } from 'node:fs'
import { raiseOwnSession } from '${source('programs/session-priority.ts')}'
raiseOwnSession(process.pid)
process.on('exit', () => console.log(readFileSync('/proc/self/autogroup', 'utf8')))`)
  const sessionOf = (...command: string[]): string =>
    spawnSync('setsid', ['--wait', ...command, ...member], { encoding: 'utf8' }).stdout
  t.match(sessionOf('nice', '-n', '-5'), /nice -5$/m)
  t.match(sessionOf('nice', '-n', '5'), /nice 0$/m)
  t.match(sessionOf('sh', '-c', 'nice -n -5 "$@"; true', 'sh'), /nice 0$/m, 'that of a shell')
  t.end()
})
