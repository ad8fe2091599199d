/** `copies: auto` on one node, with a relay, a front and a serial program that the test plays. */
import t, { type Test } from 'tap'
import { FINISH_TIMEOUT_MS, FinishTime } from '../../src/base/finish-time.ts'
import type { Logger } from '../../src/base/log.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { commandSchema } from '../../src/config/schema/command.ts'
import type { Config } from '../../src/config/schema.ts'
import { AutoCopies } from '../../src/node/commands/auto-copies.ts'
import { CommandRollout } from '../../src/node/commands/command-rollout.ts'
import { Copies } from '../../src/node/commands/copies.ts'
import type { CopyEvents, CopyStart } from '../../src/node/commands/relay/relay-ipc.ts'
import { noTurns } from '../../src/wire/trial.ts'

const MIB = 2 ** 20
const COPY_BYTES = 100 * MIB
const nothing = (): undefined => undefined
const log = { info: nothing, warn: nothing, error: nothing, child: () => log } as unknown as Logger

class TestNode {
  readonly clock = new VirtualClock()
  readonly running = new Map<string, CopyEvents>()
  readonly copies: Copies
  config: Config
  standing: 'good' | 'drained' = 'good'
  clients = 1
  isFrontOld = false
  isBroken = false
  memoryBytesMax = 8_000 * MIB
  usedCores = 0
  starts = 0
  /** The responses that each copy has been sending for long, and those that were cut. */
  downloads = 0
  cut = 0
  readonly #folder: string
  readonly #probeMs: number | undefined
  #version = 0
  #generation = 1

  /** `probeMs`: how long a connection waits until the program takes it. Without it, the program gets no probes. */
  constructor(t: Test, settings: object = { copies: 'auto' }, probeMs?: number) {
    this.#probeMs = probeMs
    const { clock, running } = this
    this.#folder = t.testdir()
    this.config = this.configOf(settings)
    const runner = {
      port: 0,
      usageOf: () => ({ cpu: 0.01, memoryBytes: COPY_BYTES }),
      kill: nothing,
      start: ({ id }: CopyStart, events: CopyEvents) => {
        this.starts++
        running.set(id, events)
        clock.after(100, () => (this.isBroken ? this.crash(id) : events.ready({ id, host: '' })))
      },
      stop: (id: string) => void clock.after(10, () => this.#end(id)),
    }
    const machine = () => ({
      cores: 2,
      cpu: this.usedCores,
      memoryBytes: running.size * COPY_BYTES,
      memoryBytesMax: this.memoryBytesMax,
    })
    const knock = () =>
      new Promise<'answered'>((resolve) => clock.after(probeMs!, () => resolve('answered')))
    this.copies = new Copies(
      {
        runner,
        auto: new AutoCopies({ machine, knock, clock, log }),
        untilAnswer: async () => {},
        finishTime: new FinishTime(clock, () => FINISH_TIMEOUT_MS),
        clock,
        log,
        onTurns: nothing,
        onCut: (count) => {
          this.cut += count
        },
      },
      { node: 'n1', isDev: false, config: () => this.config, standing: () => this.standing },
    )
    this.copies.start()
  }

  get ready(): number {
    return this.copies.infos.filter(({ state }) => state === 'ready').length
  }

  configOf(settings: object): Config {
    const web = { ...commandSchema.parse({ command: 'serve', ...settings }), name: 'web', cwd: '/' }
    const jobs = { output: `${this.#folder}/jobs` }
    return {
      commands: new Map([['web', web]]),
      routes: this.#probeMs === undefined ? [] : [{ path: '/*', upstreams: [], program: web }],
      front: { responseTimeoutMs: 60_000 },
      listeners: [],
      health: {},
      jobs,
    } as never
  }

  crash(id: string): void {
    this.running.get(id)?.failed({ id, end: { how: 'has ended', output: '', wasKilled: false } })
    this.#end(id)
  }

  #end(id: string): void {
    const events = this.running.get(id)
    this.running.delete(id)
    events?.gone({ id })
  }

  /** One client, and then more. */
  async load(clients: number, seconds = 40): Promise<void> {
    await this.pass(5)
    this.clients = clients
    await this.pass(seconds)
  }

  async pass(seconds: number): Promise<void> {
    for (let i = 0; i < 2 * seconds; i++) {
      const { clients } = this
      const perSecond = 50 * Math.max(1, Math.min(clients, this.ready))
      const fastestMs = (1_000 * clients) / perSecond
      const web = {
        perSecond,
        clusterPerSecond: perSecond,
        unanswered: clients,
        queued: 0,
        open: clients,
        fastestMs,
        copyFastestMs: fastestMs,
      }
      const each = { running: this.downloads, long: this.downloads, turns: noTurns() }
      const work = this.running.keys().map((id) => [id, each])
      const list = await this.copies.answer({
        front: 'f1',
        seen: this.#version,
        known: 0,
        work: Object.fromEntries(work),
        elsewhere: this.standing === 'drained' ? ['web'] : [],
        ...(!this.isFrontOld && { traffic: { web } }),
      })
      this.#version = list.version
      // The answer to a probe is a promise, which settles only between the steps.
      const stepMs = this.#probeMs === undefined ? 500 : 2
      for (let ms = 0; ms < 500; ms += stepMs)
        await Promise.resolve(this.clock.runUntil(this.clock.nowMs() + stepMs))
    }
  }

  beginDeploy(): CommandRollout {
    const rollout = new CommandRollout(this.copies, ++this.#generation, () => true)
    rollout.start(this.config).catch(nothing)
    return rollout
  }
}

await t.test('the number stays through a trial, its undo, a push and a drain', async (t) => {
  const node = new TestNode(t)
  await node.load(4)
  t.equal(node.ready, 4)
  for (const end of ['giveUp', 'accept'] as const) {
    node.clients = 1
    const rollout = node.beginDeploy()
    await node.pass(100)
    t.equal(node.ready, 8, 'both codes have it')
    node.clients = 4
    rollout[end]()
    await node.pass(3)
    t.equal(node.running.size, 4, end)
  }
  node.standing = 'drained'
  await node.pass(100)
  t.equal(node.running.size, 0)
  node.standing = 'good'
  await node.pass(1)
  t.equal(node.ready, 4)
})

await t.test('a program that is busy from its first answer on gets more copies', async (t) => {
  const node = new TestNode(t)
  node.clients = 4
  await node.pass(40)
  t.equal(node.ready, 4)
})

await t.test('a front of 0.9.0 makes no copy come or go', async (t) => {
  const node = new TestNode(t)
  await node.load(2)
  node.isFrontOld = true
  for (const clients of [8, 1]) {
    await node.load(clients, 100)
    t.equal(node.ready, 2)
  }
})

await t.test('copies leave the memory for a push', async (t) => {
  const node = new TestNode(t)
  node.memoryBytesMax = 1_000 * MIB
  await node.load(16, 100)
  t.equal(node.ready, 4)
  node.memoryBytesMax = 500 * MIB
  await node.pass(30)
  t.equal(node.ready, 2)
})

for (const [name, hurry] of [
  ['a push', (node: TestNode) => node.beginDeploy().accept()],
  ['a lack of memory', (node: TestNode) => (node.memoryBytesMax = 150 * MIB)],
] as const)
  await t.test(`an idle copy finishes a download of any length, until ${name}`, async (t) => {
    const node = new TestNode(t)
    await node.load(2)
    node.downloads = 1
    await node.load(1, 1_000)
    t.same([node.ready, node.running.size, node.cut], [1, 2, 0])
    hurry(node)
    await node.pass(FINISH_TIMEOUT_MS / 1_000 - 10)
    t.equal(node.cut, 0, 'its time begins then')
    await node.pass(20)
    t.equal(node.running.size, 1)
  })

await t.test('the copy that serves stays when the others no longer start', async (t) => {
  const node = new TestNode(t)
  await node.load(3)
  const [first, second, last] = node.running.keys()
  node.isBroken = true
  for (const id of [first!, second!]) node.crash(id)
  await node.pass(20)
  t.same([...node.running.keys()], [last])
})

await t.test('a full copy beside an idle core is reported, and `auto` keeps it', async (t) => {
  const node = new TestNode(t, { copies: 2 })
  const isFull = (): boolean => node.copies.infos.some((copy) => copy.isFull)
  await node.load(2)
  t.notOk(isFull())
  await node.load(8)
  t.ok(isFull())
  node.usedCores = 2
  t.notOk(isFull())
  node.config = node.configOf({ copies: 'auto', copiesMax: 3 })
  await node.pass(2)
  t.same([node.ready, node.starts], [2, 2])
})

await t.test(
  'a copy that has been full since its start is reported, if it has a queue',
  async (t) => {
    for (const probeMs of [0, 140]) {
      const node = new TestNode(t, { copies: 1 }, probeMs)
      node.clients = 8
      await node.pass(40)
      t.equal(node.copies.infos[0]!.isFull === true, probeMs > 0)
    }
  },
)

await t.test('a program that never closes a probe is not reported for that', async (t) => {
  const node = new TestNode(t, { copies: 1 }, 3_600_000)
  node.clients = 8
  await node.pass(40)
  t.notOk(node.copies.infos[0]!.isFull)
})
