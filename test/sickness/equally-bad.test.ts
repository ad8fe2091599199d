/** Troubles that all nodes share, beside the same troubles of a single node. */
import t from 'tap'
import { Checkup, type Condition } from '../../src/sickness/checkup.ts'
import { COMMITS } from '../../src/sickness/sampler.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

const IDS = ['n1', 'n2', 'n3']
const IDLE: Condition = {
  release: 'same',
  isExcused: false,
  mustStay: undefined,
  isDrained: false,
  movable: 0,
  work: { cores: 0, bytes: 0 },
  spare: { cores: 1, bytes: 0 },
}

/** What differs from an idle, punctual node. */
interface Plan extends Partial<Condition> {
  readonly commitMs?: number
  readonly isSlow?: boolean
  /** It learns nothing about the others. */
  readonly isDeaf?: boolean
}

function cluster() {
  const checkups = new Map(IDS.map((id) => [id, new Checkup({ id, role: 'node', host: id })]))
  const seen = new Set<string | undefined>()
  let nowMs = 0
  let serial = 0
  const deaf = new Set<string>()
  const round = (id: string, { commitMs, isSlow, isDeaf, ...own }: Plan): void => {
    if (isDeaf) deaf.add(id)
    else deaf.delete(id)
    if (isSlow && nowMs % (2 * ROUND_MS) !== 0) return
    const checkup = checkups.get(id)!
    for (let i = 0; commitMs !== undefined && i < 20; i++) {
      checkup.observe([{ id: ++serial, unit: serial, kind: COMMITS, ms: commitMs, result: 'done' }])
    }
    const others = [...checkups]
      .filter(([other]) => other !== id)
      .map(([other, { sickness, isLate }]) => {
        const place = { id: other, role: 'node', host: other } as const
        return {
          ...place,
          sickness,
          isLate: isLate && !isDeaf,
          isInService: true,
          release: 'same',
          answersProbes: true,
        }
      })
    const { reports, lateProbes, givesUp } = checkup.round(others, { ...IDLE, ...own }, nowMs)
    for (const [to, report] of reports) {
      if (!deaf.has(to)) checkups.get(to)!.hear(id, report, nowMs)
    }
    for (const late of lateProbes) checkup.probed(late, Number.POSITIVE_INFINITY, nowMs)
    seen.add(checkup.sickness)
    if (givesUp) seen.add('gives up')
    if (checkup.starved.length > 0) seen.add('starved')
  }
  /** Returns all verdicts so far. */
  return (seconds: number, ofN1: Plan, ofOthers: Plan): string[] => {
    for (const untilMs = nowMs + 1_000 * seconds; nowMs < untilMs; nowMs += ROUND_MS) {
      for (const id of IDS) round(id, id === 'n1' ? { movable: 10, ...ofN1 } : ofOthers)
    }
    return [...seen].filter((each) => each !== undefined).sort()
  }
}

t.test('the only node that writes during an outage of the store is not sick', async (t) => {
  for (const lacksStore of [true, false]) {
    const pass = cluster()
    pass(10, { commitMs: 2 }, { commitMs: 2 })
    pass(2, { commitMs: 3_000 }, {})
    pass(20, { commitMs: 3_000 }, { lacksStore })
    const verdicts = pass(20, { commitMs: 2 }, {})
    t.same(verdicts, lacksStore ? [] : ['gives up', 'out', 'sick'])
  }
})

t.test('late commits count against no node while they hit one node after another', async (t) => {
  const [quick, late] = [{ commitMs: 2 }, { commitMs: 3_000 }]
  const pass = cluster()
  pass(10, quick, quick)
  pass(3, quick, late)
  pass(12, quick, quick)
  t.same(pass(10, late, quick), [])
  t.same(pass(30, late, quick), ['gives up', 'out', 'sick'], 'then only this node has had them')
})

t.test('the only node with work is not starved if its idle peers are as late', async (t) => {
  t.same(cluster()(20, { isSlow: true }, { isSlow: true }), [])
  t.same(cluster()(20, { isSlow: true }, {}), ['out', 'starved'])
})

t.test('no node is starved while other machines are late now and then, too', async (t) => {
  const pass = cluster()
  for (let i = 0; i < 5; i++) {
    pass(2, { isSlow: true }, { isSlow: true, movable: 10 })
    t.same(pass(6, { isSlow: true }, {}), [])
  }
  t.same(pass(20, { isSlow: true }, {}), ['out', 'starved'])
})

t.test(
  'a node that is too slow to read that all are late does not find itself starved',
  async (t) => {
    t.same(cluster()(20, { isSlow: true, isDeaf: true }, { isSlow: true, movable: 10 }), [])
  },
)

t.test('a node leaves when it is cut off a second time, unless all nodes are', async (t) => {
  const WELL = { commitMs: 2, movable: 0 }
  for (const isCommon of [false, true]) {
    const pass = cluster()
    const cutOff = (): string[] => {
      const [cut, back] = [
        { isDeaf: true, movable: 0 },
        { commitMs: 3_000, movable: 0 },
      ]
      pass(3, cut, isCommon ? cut : WELL)
      pass(0.5, back, isCommon ? back : WELL)
      return pass(20, WELL, WELL)
    }
    pass(10, WELL, WELL)
    t.same(cutOff(), [])
    pass(60, WELL, WELL)
    t.same(cutOff(), [], 'the first time was long ago')
    t.same(cutOff(), isCommon ? [] : ['out', 'sick'])
  }
})

t.test('a node whose reports were interrupted attracts no workers for a moment', async (t) => {
  for (const isWorking of [true, false]) {
    const checkup = new Checkup({ id: 'n1', role: 'node', host: 'n1' })
    const report = { spare: IDLE.spare, isWorking }
    const suspicions = (...timesMs: number[]) =>
      timesMs.map((ms) => checkup.doubtOf('n2', ms) !== undefined)
    checkup.hear('n2', report, 0)
    t.same(suspicions(1_000, 2_000), [false, isWorking])
    checkup.hear('n2', { spare: IDLE.spare }, 2_200)
    t.same(suspicions(2_300, 5_000, 5_500), [isWorking, isWorking, false])
  }
})

t.test('slow first commits do not keep workers away from a node that joins', async (t) => {
  const well = { isInService: true, sickness: undefined, release: 'same', answersProbes: true }
  const checkups = ['n1', 'n2'].map((id) => new Checkup({ id, role: 'node', host: id }))
  const suspectAtMs: number[] = []
  let id = 0
  for (let nowMs = 0; nowMs < 20_000; nowMs += ROUND_MS) {
    for (const [i, checkup] of checkups.entries()) {
      const ms = i === 0 && (nowMs < 2_000 || nowMs >= 15_000) ? 900 : 2
      for (let n = 0; n < 20; n++) {
        checkup.observe([{ id: ++id, unit: id, kind: COMMITS, ms, result: 'done' }])
      }
      const other = { ...well, id: `n${2 - i}`, role: 'node', host: `n${2 - i}` } as const
      for (const [, report] of checkup.round([other], IDLE, nowMs).reports) {
        checkups[1 - i]!.hear(`n${i + 1}`, report, nowMs)
      }
    }
    if (checkups[1]!.doubtOf('n1', nowMs) !== undefined) suspectAtMs.push(nowMs)
  }
  t.equal(suspectAtMs[0], 15_500, 'later slow commits do')
})
