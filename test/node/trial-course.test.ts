/** The rules of a trial that need no drawn traffic. */
import t from 'tap'
import { Course } from '../../src/node/deploy/course.ts'
import { firstShare } from '../../src/node/trial/first-share.ts'
import {
  CANCELLED,
  EMPTY_REPORT,
  type EventKind,
  type NodeReport,
  noTurns,
  type TrialInfo,
} from '../../src/wire/trial.ts'

const MEBIBYTE = 2 ** 20
const RELEASE = {
  fingerprint: 1,
  classes: ['room'],
  tasks: [],
  commands: [],
  oneWay: [],
  migrated: [],
  added: [],
  applications: [],
}

type Script = (at: { node: string; stage: string; nowMs: number }) => Partial<NodeReport> | false

/** Runs a trial of a minute on two nodes to its end. */
function run(script: Script): TrialInfo & { readonly endMs: number } {
  const nodes = ['n1', 'n2']
  let info: TrialInfo = {
    id: 'a',
    leader: 'n1',
    term: 1,
    nodes,
    lostNodes: [],
    generation: 2,
    durationMs: 60_000,
    stage: 'starting',
    isOver: false,
    leftMs: 0,
    comparisons: [],
    unseen: [],
    migrated: [],
    staying: EMPTY_REPORT.staying,
  }
  const course = new Course(info)
  let nowMs = 0
  for (; !info.isOver; nowMs += 500) {
    const { stage } = info
    const usual = { ...EMPTY_REPORT, follows: info, reached: stage, release: RELEASE }
    info = course.round(
      nodes.map((node) => ({ ...usual, node, ...script({ node, stage, nowMs }) })),
      [],
      nowMs,
    ).info
  }
  return { ...info, endMs: nowMs }
}

t.test('a quiet service is accepted at the end, with what was not seen', async (t) => {
  const { endMs, ...info } = run(() => false)
  t.match(info, { stage: 'accepted', unseen: ['no event for room'] })
  t.ok(endMs >= 60_000 && endMs < 66_000, `after ${endMs} ms`)
})

t.test('an outage of the store does not count as time on trial', async (t) => {
  t.ok(
    run(({ nowMs }) => nowMs > 10_000 && nowMs < 110_000 && { hasStoreTrouble: true }).endMs >
      160_000,
  )
})

t.test('a migration of a database keeps the first share for the whole time', async (t) => {
  let shareMs = 0
  run(({ node, stage }) => {
    if (node === 'n1' && stage === 'share') shareMs += 500
    return { release: { ...RELEASE, migrated: ['cloudflare-d1/shop'] } }
  })
  t.equal(shareMs, 60_000)
})

t.test(
  'a trial that is final ends with its code, and reports what would have undone it',
  async (t) => {
    const crashes = { old: [], new: ['a pool process has crashed'] }
    const info = run(({ stage }) => ({
      isFinal: stage !== 'starting' && stage !== 'share',
      ...(stage === 'task-share' && { crashes }),
      release: { ...RELEASE, tasks: ['hello'], oneWay: ['room'] },
    }))
    t.match(info, { stage: 'accepted', finding: undefined, lateFinding: { reason: 'has crashed' } })
  },
)

t.test('a final trial that is cancelled still waits for the workers of all nodes', async (t) => {
  const { endMs, ...info } = run(({ node, stage, nowMs }) => {
    if (stage !== 'workers') return false
    const isMoving = node === 'n2' && nowMs < 40_000
    return { isFinal: true, failure: CANCELLED, ...(isMoving && { reached: 'share' }) }
  })
  t.match(info, { stage: 'accepted', lateFinding: undefined })
  t.ok(endMs > 40_000 && endMs < 45_000, `after ${endMs} ms`)
})

t.test(
  'code that migrates states is accepted only when the fronts have had their trial',
  async (t) => {
    const endMsWith = (oneWay: string[]): number =>
      run(({ nowMs }) => ({ awaitsFronts: nowMs < 200_000, release: { ...RELEASE, oneWay } })).endMs
    t.ok(endMsWith(['room']) > 200_000)
    t.ok(endMsWith([]) < 66_000, 'other code can be taken back later')
  },
)

t.test('a stage goes on while the push holds it at any node', async (t) => {
  const stages = new Set<string>()
  const { stage } = run(({ node, stage, nowMs }) => {
    if (nowMs > 20_000 && nowMs < 200_000) stages.add(stage)
    return { isHeld: node === 'n2' && nowMs > 20_000 && nowMs < 200_000 }
  })
  t.same([...stages], ['share'])
  t.equal(stage, 'accepted')
})

t.test('different code on the disks ends the trial before it serves', async (t) => {
  const info = run(({ node, stage }) => {
    t.not(stage, 'share')
    return node === 'n2' && { release: { ...RELEASE, fingerprint: 2 } }
  })
  t.match(info, { stage: 'undone', finding: { reason: /^n2 has other code on its disk than n1/ } })
})

t.test('a crash convicts unless the old code crashes too', async (t) => {
  const crash =
    (old: string[]): Script =>
    ({ node, stage }) =>
      node === 'n2' && stage === 'workers' && { crashes: { old, new: ['it crashed'] } }
  t.match(run(crash([])), { stage: 'undone', finding: { reason: 'on n2, it crashed' } })
  t.match(run(crash(['it crashed'])), { stage: 'accepted' })
})

t.test('memory that keeps growing convicts, and a large cache at the start does not', async (t) => {
  const using =
    (mebibytes: (nowMs: number) => number): Script =>
    ({ nowMs }) => {
      const host = {
        old: { bytes: 20 * MEBIBYTE, workers: 9 },
        new: { bytes: mebibytes(nowMs) * MEBIBYTE, workers: 9 },
      }
      return { memory: { ...EMPTY_REPORT.memory, host } }
    }
  t.match(run(using((nowMs) => nowMs / 300)), {
    finding: { reason: /host process on n1 keeps growing/ },
  })
  t.match(run(using((nowMs) => (nowMs < 5_000 ? 0 : 500))), { stage: 'accepted' })
})

t.test('old code that fails after an undo is reported', async (t) => {
  const info = run(({ stage }) => {
    const failed = stage === 'checking' ? 5 : 0
    const tally = {
      name: 'room',
      kind: 'request',
      ...noTurns(),
      turns: 5,
      failed,
      error: 'no such field',
    } as const
    return {
      tallies: { old: [tally], new: [] },
      ...(stage === 'workers' && { failure: 'cancelled' }),
    }
  })
  t.match(info, {
    stage: 'undone',
    relapse: { reason: /have failed since the undo/, error: 'no such field' },
  })
})

t.test('the first share meets rare kinds of events, and avoids workers that fail', async (t) => {
  const kinds: Record<number, EventKind[]> = {
    3: ['alarm'],
    4: ['message'],
    5: ['alarm', 'message', 'call'],
  }
  const candidates = Array.from({ length: 60 }, (_, i) => ({
    name: `room/${i}`,
    kinds: new Set<EventKind>(kinds[i] ?? ['request']),
    isUnfit: i >= 5 && i < 59,
  }))
  const share = firstShare(candidates, 'a')
  t.equal(share.length, 3)
  t.same(share.filter((name) => /\/[345]$/.test(name)).sort(), ['room/3', 'room/4'])
})
