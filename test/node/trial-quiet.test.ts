/** Trials of the default length on sites with a request in five seconds, and of copies that leak. */
import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { Course } from '../../src/node/deploy/course.ts'
import {
  EMPTY_REPORT,
  isAtLeast,
  type NodeReport,
  noTurns,
  type Side,
  type Tally,
  type TrialInfo,
  type TrialOrder,
} from '../../src/wire/trial.ts'

const NAME = 'web'
const WORKER = 'web/a'
const MEBIBYTE = 2 ** 20
const SEEDS = Array.from({ length: 50 }, (_, i) => i + 1)
const PROGRAMS = ['command', 'stop-first command', 'task', 'worker'] as const

interface Story {
  readonly program: (typeof PROGRAMS)[number]
  readonly fails?: (at: { side: Side; nowMs: number; chance: number }) => boolean
  /** How long a request takes to fail, if that is more than a second. */
  readonly failureMs?: number
  readonly memoryMiB?: (nowMs: number) => number
}

/** The part of the requests that the new code gets. */
function shareOf({ program }: Story, order: TrialOrder): number {
  const { stage } = order.info
  if (program === 'worker')
    return Number(
      stage !== 'starting' && (!order.onOld.includes(WORKER) || order.onNew.includes(WORKER)),
    )
  if (!isAtLeast(stage, 'task-share')) return 0
  if (program === 'stop-first command') return 1
  if (stage === 'task-share') return 0.05
  return [...order.compared, ...(order.comparedCommands ?? [])].includes(NAME) ? 0.5 : 1
}

function run(seed: number, story: Story): TrialInfo & { readonly endMs: number } {
  const { program, fails, failureMs, memoryMiB } = story
  const random = seededRandom(seed)
  const kind = program === 'worker' ? 'request' : program === 'task' ? 'task' : 'command'
  const command = { name: NAME, copies: 1, isAdded: false, stopsFirst: program !== 'command' }
  const release = {
    classes: kind === 'request' ? [NAME] : [],
    tasks: kind === 'task' ? [NAME] : [],
    commands: kind === 'command' ? [command] : [],
    oneWay: [],
    migrated: [],
    added: [],
    applications: [],
  }
  const course = new Course({
    id: 'a',
    leader: 'n1',
    term: 1,
    nodes: ['n1'],
    lostNodes: [],
    generation: 2,
    durationMs: 30_000,
    stage: 'starting',
    isOver: false,
    leftMs: 0,
    comparisons: [],
    unseen: [],
    migrated: [],
    staying: EMPTY_REPORT.staying,
  })
  let order = course.round([], [], 0)
  let nowMs = 0
  const later = new Map<number, Record<Side, Tally[]>>()
  const talliesAt = (ms: number) => later.getOrInsert(ms, { old: [], new: [] })
  for (; !order.info.isOver; nowMs += 500) {
    const tallies = talliesAt(nowMs)
    // Nodes report the last minutes of a command with `stop-first` at once.
    const past = nowMs === 0 && program === 'stop-first command' ? 60 : 0
    for (let i = past + Number((nowMs / 500 + seed) % 10 === 0); i > 0; i--) {
      const side = random.next() < shareOf(story, order) ? 'new' : 'old'
      const serverErrors = Number(fails?.({ side, nowMs, chance: random.next() }) ?? false)
      const worker = kind === 'request' && { worker: WORKER }
      const tally = { ...noTurns(), name: NAME, kind, turns: 1, ...worker } as const
      if (failureMs && serverErrors) {
        talliesAt(nowMs + 1_000)[side].push({ ...tally, overdue: 1 })
        talliesAt(nowMs + failureMs)[side].push({ ...tally, serverErrors, overdueEnded: 1 })
      } else tallies[side].push({ ...tally, serverErrors })
    }
    const use = (mebibytes = 70) => ({ bytes: mebibytes * MEBIBYTE, workers: 1 })
    const copyMemory = [{ command: NAME, old: use(), new: use(memoryMiB?.(nowMs)) }]
    const { info } = order
    const own = { node: 'n1', follows: info, reached: info.stage, release, tallies, copyMemory }
    const report: NodeReport = { ...EMPTY_REPORT, ...own }
    order = course.round([report], [], nowMs)
  }
  return { ...order.info, endMs: nowMs }
}

const undoneOf = (story: Story): number => SEEDS.filter((seed) => run(seed, story).finding).length

for (const program of PROGRAMS) {
  t.test(`a ${program} that fails every request is undone`, async (t) => {
    const ends = SEEDS.map((seed) => run(seed, { program, fails: ({ side }) => side === 'new' }))
    t.ok(ends.every(({ finding }) => finding))
    const medianMs = ends.map(({ endMs }) => endMs).sort((a, b) => a - b)[SEEDS.length / 2]!
    t.ok(medianMs < 60_000, `after ${medianMs} ms`)
  })

  t.test(`a ${program} whose requests all fail after a timeout is undone`, async (t) => {
    t.equal(undoneOf({ program, fails: ({ side }) => side === 'new', failureMs: 3_000 }), 50)
  })

  t.test(`a ${program} that has always failed some requests is accepted`, async (t) => {
    t.equal(undoneOf({ program, fails: ({ chance }) => chance < 0.2 }), 0)
    t.equal(undoneOf({ program, fails: () => true }), 0)
  })

  t.test(`a ${program} that answers is accepted in time`, async (t) => {
    t.ok(run(1, { program }).endMs < 40_000)
  })

  if (program === 'stop-first command') continue
  t.test(`a ${program} is accepted if a dependency fails as the new code begins`, async (t) => {
    for (const forMs of [10_000, 20_000, 200_000]) {
      const fromMs = program === 'worker' ? 3_000 : 18_000
      const fails = ({ nowMs }: { nowMs: number }) => nowMs > fromMs && nowMs < fromMs + forMs
      t.equal(undoneOf({ program, fails }), 0)
      t.equal(undoneOf({ program, fails, failureMs: 3_000 }), 0, 'also with timeouts')
    }
  })
}

t.test('a copy that keeps growing is undone, and one that grows at its start is not', async (t) => {
  const { finding } = run(1, { program: 'command', memoryMiB: (nowMs) => 70 + nowMs / 100 })
  t.match(finding?.reason, 'the memory of a new copy of the command web on n1 keeps growing')
  t.notOk(run(1, { program: 'command', memoryMiB: (nowMs) => (nowMs < 3_000 ? 70 : 400) }).finding)
})

t.test('a copy that needs more memory than the old one, and warms up, is accepted', async (t) => {
  const stories: Record<string, (nowMs: number) => number> = {
    'it is larger from its start': () => 400,
    'it loads a model at its first request': (nowMs) => (nowMs < 12_000 ? 70 : 400),
    'it starts a browser': (nowMs) => 70 + Math.min(330, Math.max(0, nowMs - 15_000) / 10),
  }
  for (const [story, mebibytesAt] of Object.entries(stories)) {
    const memoryMiB = (nowMs: number): number => mebibytesAt(nowMs) + nowMs / 1_000
    t.equal(run(1, { program: 'command', memoryMiB }).finding?.reason, undefined, story)
  }
})

t.test('a copy that leaks with each request is undone when it gets all of them', async (t) => {
  for (const perSecond of [15, 25, 200]) {
    const memoryMiB = (nowMs: number): number =>
      70 + (perSecond * (0.05 * nowMs + Math.max(0, nowMs - 18_000))) / 1_000
    t.match(run(1, { program: 'command', memoryMiB }).finding?.reason, 'keeps growing')
  }
})
