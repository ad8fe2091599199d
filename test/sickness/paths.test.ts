/** What a node with work concludes from its probes to five other nodes. */
import t from 'tap'
import { Checkup } from '../../src/sickness/checkup.ts'
import type { Other } from '../../src/sickness/room.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

const LOST = Number.POSITIVE_INFINITY
const IDLE = { cores: 0, bytes: 0 }
const WELL = { isInService: true, sickness: undefined, release: 'same', answersProbes: true }
const CONDITION = {
  release: 'same',
  isExcused: false,
  mustStay: undefined,
  isDrained: false,
  movable: 1,
  work: IDLE,
  spare: IDLE,
}

/** Each gets the milliseconds since the trouble began, which are negative before. */
interface Trouble {
  readonly probeMs: (id: string, sinceMs: number) => number
  readonly storeMs?: (id: string, sinceMs: number) => number
  readonly view?: (id: string, sinceMs: number) => Partial<Other>
  /** One of two fronts finds requests late, but too few to rule out chance. */
  readonly isAccused?: boolean
  /** The probes of a peer are slow, too. */
  readonly isCommon?: boolean
}

function play({ probeMs, storeMs, view, isAccused, isCommon }: Trouble) {
  const checkup = new Checkup({ id: 'n1', role: 'node', host: 'n1' })
  const nodes = new Set<string>()
  const avoided = new Set<string>()
  let wasSick = false
  for (let nowMs = 0; nowMs < 60_000; nowMs += ROUND_MS) {
    const sinceMs = nowMs - 20_000
    checkup.observe([{ id: nowMs, unit: nowMs, kind: 'turns', ms: 1, result: 'done' }])
    const others = ['n2', 'n3', 'n4', 'n5', 'n6'].map(
      (id): Other => ({ ...WELL, id, role: 'node', host: id, ...view?.(id, sinceMs) }),
    )
    if (isAccused) {
      others.push({ ...WELL, id: 'f1', role: 'front', host: 'n2' })
      checkup.hear('f1', { finding: { level: 'worse', excess: 0.5, words: 'late' } }, nowMs)
      others.push({ ...WELL, id: 'f2', role: 'front', host: 'n3' })
      checkup.hear('f2', { finding: { level: 'well', excess: 0, words: '' } }, nowMs)
    }
    if (isCommon) checkup.hear('n2', { spare: IDLE, hasSlowProbes: true }, nowMs)
    const { probe } = checkup.round(others, CONDITION, nowMs)
    if (probe) checkup.probed(probe, probeMs(probe, sinceMs), nowMs, storeMs?.(probe, sinceMs))
    for (const id of checkup.badPaths.keys()) nodes.add(id)
    for (const { id } of others) if (checkup.isPathSlow(id)) avoided.add(id)
    wasSick ||= checkup.sickness !== undefined
  }
  return { nodes: [...nodes], avoided: [...avoided], wasSick }
}

const named = (trouble: Trouble): string[] => play(trouble).nodes

const toN5 = (ms: number) => (id: string, sinceMs: number) => (id === 'n5' && sinceMs >= 0 ? ms : 1)

t.test('a path is named if its probes become slow or are lost', async (t) => {
  t.same(named({ probeMs: toN5(800) }), ['n5'])
  t.same(named({ probeMs: toN5(LOST) }), ['n5'])
  t.same(named({ probeMs: (id) => (id === 'n5' ? LOST : 1) }), ['n5'], 'also from the start')
})

t.test('the path to a node that is far away is not bad, and hides no other path', async (t) => {
  const probeMs = (id: string, sinceMs: number): number =>
    id === 'n6' ? 500 + (Math.abs(sinceMs) % 7) * 20 : toN5(LOST)(id, sinceMs)
  t.same(named({ probeMs }), ['n5'])
})

t.test('a slow answer of the store says nothing about a path', async (t) => {
  t.same(named({ probeMs: () => 1, storeMs: toN5(800) }), [])
})

t.test('the path to a node that stands still is not named, also if gossip is slow', async (t) => {
  const isStill = (id: string, sinceMs: number) => id === 'n5' && sinceMs >= 0 && sinceMs < 15_000
  const trouble: Trouble = {
    probeMs: (id, sinceMs) => (isStill(id, sinceMs) ? LOST : 1),
    view: (id, sinceMs) => ({ silentMs: isStill(id, sinceMs) ? sinceMs : 0 }),
  }
  t.same(named(trouble), [])
})

t.test('little bad work makes a node sick only if all its paths have become slow', async (t) => {
  const getsSick = (probeMs: Trouble['probeMs']) => play({ probeMs, isAccused: true }).wasSick
  const toAll = (forMs: number) => (_: string, ms: number) => (ms >= 0 && ms < forMs ? 800 : 1)
  t.ok(getsSick(toAll(60_000)))
  const lossy = (_: string, ms: number) => (ms >= 0 && (ms / ROUND_MS) % 5 < 3 ? LOST : 1)
  t.ok(getsSick(lossy), 'some probes get through')
  t.notOk(play({ probeMs: toAll(60_000) }).wasSick, 'probes alone do not accuse')
  t.notOk(getsSick(toAll(8_000)), 'a stall')
  t.notOk(play({ probeMs: toAll(60_000), isAccused: true, isCommon: true }).wasSick, 'all are slow')
  t.notOk(getsSick(toN5(800)), 'one bad path')
  t.notOk(
    getsSick(() => 800),
    'a node that is far away',
  )
})

t.test('rebalancing avoids a path from its second slow probe on', async (t) => {
  const avoided = (count: number): string[] =>
    play({ probeMs: (id, sinceMs) => (id === 'n5' && sinceMs >= 0 && count-- > 0 ? LOST : 1) })
      .avoided
  t.same(avoided(1), [])
  t.same(avoided(2), ['n5'])
  t.same(play({ probeMs: () => 800 }).avoided, [], 'paths that are only long')
})
