/** The copies of one node, with a relay that the test plays. */
import t from 'tap'
import { FINISH_TIMEOUT_MS, FinishTime } from '../../src/base/finish-time.ts'
import type { Logger } from '../../src/base/log.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { commandSchema } from '../../src/config/schema/command.ts'
import type { Config } from '../../src/config/schema.ts'
import { CommandRollout } from '../../src/node/commands/command-rollout.ts'
import { Copies } from '../../src/node/commands/copies.ts'
import type { CopyEvents, CopyStart } from '../../src/node/commands/relay/relay-ipc.ts'
import { GENERATIONS_MAX } from '../../src/node/running-work/old-processes.ts'
import { noTurns } from '../../src/wire/trial.ts'

const nothing = (): undefined => undefined
const log = { info: nothing, error: nothing, child: () => log } as unknown as Logger

function configOf(settings: object = {}): Config {
  const web = { ...commandSchema.parse({ command: 'serve', ...settings }), name: 'web', cwd: '/' }
  return {
    commands: new Map([['web', web]]),
    routes: [],
    listeners: [],
    health: {},
    jobs: { output: '/var/jobs' },
  } as unknown as Config
}

class TestNode {
  readonly clock = new VirtualClock()
  readonly started: (CopyStart & { events: CopyEvents })[] = []
  readonly signalled = new Set<string>()
  readonly copies: Copies
  config = configOf()
  #generation = 1

  constructor() {
    const { clock } = this
    const runner = {
      port: 0,
      usageOf: nothing,
      kill: nothing,
      start: (copy: CopyStart, events: CopyEvents) => void this.started.push({ ...copy, events }),
      stop: (id: string) => void this.signalled.add(id),
    }
    const finishTime = new FinishTime(clock, () => FINISH_TIMEOUT_MS)
    this.copies = new Copies(
      {
        runner,
        untilAnswer: async () => {},
        finishTime,
        clock,
        log,
        onTurns: nothing,
        onCut: nothing,
      },
      { node: 'n1', isDev: false, config: () => this.config, standing: () => 'good' },
    )
    this.copies.start()
    this.readyNewest()
  }

  readyNewest(): void {
    const { id, events } = this.started.at(-1)!
    events.ready({ id, host: '127.0.0.1' })
  }

  endNewest(end?: { wasKilled: boolean; isDone?: boolean }): void {
    const { id, events } = this.started.at(-1)!
    if (end) events.failed({ id, end: { how: 'has ended', output: '', ...end } })
    events.gone({ id })
  }

  /** A front says that each copy has a long response. */
  reportResponses(): void {
    const work = this.started.map(({ id }) => [id, { running: 1, long: 1, turns: noTurns() }])
    const question = { front: 'f1', seen: 0, known: 0, elsewhere: [] }
    void this.copies.answer({ ...question, work: Object.fromEntries(work) })
  }

  async pass(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += 50) {
      this.clock.runUntil(this.clock.nowMs() + 50)
      await new Promise(setImmediate)
    }
  }

  beginDeploy(settings?: object): CommandRollout {
    const rollout = new CommandRollout(this.copies, ++this.#generation, () => true)
    rollout.start(configOf(settings)).catch(nothing)
    return rollout
  }
}

await t.test('a kill counts as a crash of new code when the copy has ended before', async (t) => {
  for (const isReadyAgain of [true, false]) {
    const node = new TestNode()
    const rollout = node.beginDeploy()
    node.readyNewest()
    node.endNewest({ wasKilled: true })
    t.same(rollout.crashes.new, [], 'one kill may be an accident')
    await node.pass(1_000)
    if (isReadyAgain) node.readyNewest()
    node.endNewest({ wasKilled: isReadyAgain })
    t.equal(rollout.crashes.new.length, 1, isReadyAgain ? 'a second kill' : 'a failed start')
  }
})

await t.test('an end with code 0 is a crash only if it comes early', async (t) => {
  const node = new TestNode()
  const rollout = node.beginDeploy()
  for (const [ms, crashes] of [
    [30_000, 0],
    [10_000, 1],
  ] as const) {
    node.readyNewest()
    await node.pass(ms)
    const { length } = node.started
    node.endNewest({ wasKilled: false, isDone: true })
    await node.pass(1_000)
    t.equal(node.started.length, length + 1, 'the copy starts again')
    t.equal(rollout.crashes.new.length, crashes)
    t.equal(node.copies.restarts.get('web')?.all ?? 0, crashes)
  }
})

await t.test('a node that must end hurries the copies of all generations', async (t) => {
  const node = new TestNode()
  for (let i = 0; i <= GENERATIONS_MAX; i++) {
    node.reportResponses()
    const rollout = node.beginDeploy()
    node.readyNewest()
    rollout.accept()
  }
  t.equal(node.signalled.size, 0)
  void node.copies.end(true)
  await node.pass(4_000)
  t.equal(node.signalled.size, node.started.length)
})

await t.test('a copy that starts again lacks the variable of a new key', async (t) => {
  const node = new TestNode()
  process.env['NEXT_KEY'] = 'the next key'
  node.config = { ...node.config, secretVariables: ['NEXT_KEY'] }
  node.endNewest({ wasKilled: true })
  await node.pass(1_000)
  t.equal(node.started.length, 2)
  t.equal(node.started[1]!.env['NEXT_KEY'], undefined)
})

await t.test('an undone change to `stop-first` ends when the old code serves again', async (t) => {
  const node = new TestNode()
  const rollout = node.beginDeploy({ lifecycle: 'stop-first' })
  const switched = rollout.switchOver(() => true)
  await node.pass(200)
  node.endNewest()
  node.readyNewest()
  await node.pass(200)
  await switched
  rollout.giveUp()
  let isSettled = false
  void rollout.settle().then(() => {
    isSettled = true
  })
  await node.pass(200)
  node.endNewest()
  await node.pass(1_000)
  t.equal(node.started.length, 3)
  t.notOk(isSettled)
  node.readyNewest()
  await node.pass(200)
  t.ok(isSettled)
})

await t.test('a copy that has served starts again at once, however often', async (t) => {
  const node = new TestNode()
  for (let starts = 2; starts < 10; starts++) {
    node.reportResponses()
    node.endNewest({ wasKilled: false })
    await node.pass(200)
    t.equal(node.started.length, starts)
    node.readyNewest()
  }
})
