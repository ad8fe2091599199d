/** A front whose requests and probes are slow. It compares with its own past, because the other front stands by. */
import t from 'tap'
import { Checkup } from '../../src/sickness/checkup.ts'
import type { Other } from '../../src/sickness/room.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

const IDLE = { cores: 0, bytes: 0 }
const LOST = Number.POSITIVE_INFINITY

interface Trouble {
  readonly requestMs: number
  /** Taken in turn. */
  readonly probesMs: readonly number[]
  readonly areNodesLate?: boolean
  /** Probes to this member stay quick. */
  readonly quickPartner?: string
  /** The machine of a further node, which has left service. */
  readonly hostOfSickNode?: string
  /** Gossip reports this member as dead after two seconds. */
  readonly dying?: string
}

const WELL = { isInService: true, sickness: undefined, release: 'same', answersProbes: true }

function othersOf(isLate: boolean): Other[] {
  const nodes = ['n1', 'n2'].map((id): Other => ({ ...WELL, id, role: 'node', host: id, isLate }))
  return [...nodes, { ...WELL, id: 'f2', role: 'front', host: 'f2' }]
}

/** The seconds of the trouble after which the front leaves, and gives up its address. Absent: it does not within 30 s. */
function suffer({
  requestMs,
  probesMs,
  areNodesLate = false,
  quickPartner,
  hostOfSickNode,
  dying,
}: Trouble) {
  const checkup = new Checkup({ id: 'f1', role: 'front', host: 'f1' })
  const condition = { release: 'same', isExcused: false, mustStay: undefined, isDrained: false }
  const seconds: { leaves?: number; givesUp?: number } = {}
  let id = 0
  for (let round = -60; round < 60; round++) {
    const nowMs = (60 + round) * ROUND_MS
    const ms = round < 0 ? 2 : requestMs
    for (let i = 0; i < 20; i++) {
      checkup.observe([{ id: ++id, unit: id, kind: '', ms, result: 'done' }], `n${1 + (i % 2)}`)
    }
    checkup.hear('f2', { spare: { cores: 1, bytes: 0 } }, nowMs)
    // Members announce that they are late only now and then.
    const others = othersOf(areNodesLate && round >= 0 && round % 8 === 0).map((other) =>
      other.id === dying && round >= 4 ? { ...other, isInService: false } : other,
    )
    if (round >= 0 && hostOfSickNode !== undefined)
      others.push({ ...WELL, id: 'n3', role: 'node', host: hostOfSickNode, sickness: 'out' })
    const own = { ...condition, movable: 1, work: IDLE, spare: IDLE }
    const { probe, givesUp } = checkup.round(others, own, nowMs)
    const probeMs = probe === quickPartner ? 1 : probesMs.at(round % probesMs.length)!
    if (probe !== undefined) checkup.probed(probe, probeMs, nowMs)
    if (checkup.sickness === 'out') seconds.leaves ??= round / 2
    if (givesUp) seconds.givesUp ??= round / 2
  }
  return seconds
}

t.test('a single retransmission counts as late, if probes are lost, too', async (t) => {
  t.ok(suffer({ requestMs: 205, probesMs: [1, LOST] }).leaves! <= 10)
  t.same(suffer({ requestMs: 205, probesMs: [410] }), {}, 'this front is only far away')
})

t.test('slow probes say nothing while several other machines lack CPU time', async (t) => {
  t.same(suffer({ requestMs: 900, probesMs: [800], areNodesLate: true }), {})
})

t.test('the better its probes get through, the longer a front waits for its move', async (t) => {
  const waits = [[LOST], [LOST, 800], [800]].map((probesMs) => {
    const { leaves, givesUp } = suffer({ requestMs: 900, probesMs })
    return givesUp! - leaves!
  })
  t.same(waits, [1, 4, 7])
})

t.test('a front that reaches one machine well has bad paths, and stays', async (t) => {
  t.same(suffer({ requestMs: 900, probesMs: [LOST], quickPartner: 'f2' }), {})
  const trouble = { requestMs: 900, probesMs: [LOST], quickPartner: 'f2', dying: 'n2' }
  t.same(suffer(trouble), {}, 'a machine that has died is no second bad path')
})

t.test('a front follows the sick node of its machine if their network is bad', async (t) => {
  // The large requests of its clients never arrive, so the front sees only good ones.
  const trouble = { requestMs: 2, probesMs: [LOST], hostOfSickNode: 'f1' }
  t.ok(suffer(trouble).givesUp! <= 6)
  t.same(suffer({ ...trouble, probesMs: [1] }), {}, 'the node has another fault')
  t.same(suffer({ ...trouble, hostOfSickNode: 'n3' }), {}, 'the node is on another machine')
})

t.test('a front whose clients are well stays beside a node with a bad disk', async (t) => {
  const trouble = { requestMs: 2, hostOfSickNode: 'f1' }
  t.same(suffer({ ...trouble, probesMs: [600] }), {}, 'the machine is far away')
  for (const first of [0, 4, 30]) {
    const probesMs = Array.from({ length: 60 }, (_, i) => (i >= first && i < first + 5 ? LOST : 1))
    t.same(suffer({ ...trouble, probesMs }), {}, `the network stalls once, in round ${first}`)
  }
})
