import t from 'tap'
import { DelayedRefutation } from '../../src/gossip/delayed-refutation.ts'
import { quorumOf } from '../../src/gossip/quorum.ts'
import { Bench, BOOT, claim, LOAD, mapOf, startedBench, type TurnOutput } from './helpers.ts'

const probes = (said: readonly TurnOutput[], type: 'ping' | 'ask'): TurnOutput[] =>
  said.filter(({ stream, packet }) => packet.probe?.type === type && !stream)
const answers = (said: readonly TurnOutput[]): string[] =>
  said.flatMap(({ to, packet }) => (packet.answer ? [`${packet.answer.type} to ${to}`] : []))

t.test('a start greets everybody, and asks the first that answer for their tables', async (t) => {
  const made = new Bench(5)
  const greeted = made.handle({ type: 'start' })
  t.same(
    greeted
      .filter(({ stream }) => !stream)
      .map(({ to }) => to)
      .toSorted(),
    ['n2', 'n3', 'n4', 'n5'],
  )
  t.ok(greeted.every(({ toBoot }) => toBoot === 0))
  const asked = ['n2', 'n3', 'n4', 'n5'].map((id) => made.hear(id).some((s) => s.packet.sync))
  t.same(asked, [true, true, true, false])
})

/** Those whose ports were tried over TCP and refuse all connections. */
function refuse(made: Bench, said: readonly TurnOutput[]): string[] {
  const tried = said.filter(({ stream }) => stream).map(({ to }) => to)
  for (const id of tried) made.handle({ type: 'refused', id })
  return tried
}

t.test('a member that starts alone soon knows that no other runs', async (t) => {
  const made = new Bench(500)
  const tried = refuse(made, made.handle({ type: 'start' }))
  while (tried.length < 499 && made.nowMs < 5_000) tried.push(...refuse(made, made.pass(10)))
  t.equal(new Set(tried).size, 499)
  t.same(quorumOf(made.core.members(made.nowMs)), { seen: 1, of: 1 })
})

t.test('members that a new map adds are asked whether they run', async (t) => {
  const made = startedBench(3)
  const map = { ...mapOf(100), epoch: 2 }
  const added = map.nodes.slice(3).map(({ id }) => id)
  refuse(made, made.handle({ type: 'map', map, mapHash: '00112233aabbccdd' }))
  const isAdded = ({ to }: TurnOutput): boolean => added.includes(to)
  for (let i = 0; i < 100; i++) refuse(made, made.passAnswered(20, added).filter(isAdded))
  t.same(quorumOf(made.core.members(made.nowMs)), { seen: 3, of: 3 })
})

t.test('members that do not answer at all are asked a few at a time', async (t) => {
  const made = new Bench(200)
  const tried = (said: readonly TurnOutput[]): number => said.filter(({ stream }) => stream).length
  const atOnce = tried([...made.handle({ type: 'start' }), ...made.pass(900)])
  t.ok(atOnce < 40, `${atOnce} connections wait at the same time`)
  t.ok(atOnce + tried(made.pass(7_000)) >= 199)
})

t.test('a member that answers stays; each is probed before any is probed twice', async (t) => {
  const made = startedBench(5)
  const probed: string[] = []
  while (probed.length < 8) {
    for (const { to, packet } of probes(made.pass(made.times.probeTimeoutMs - 1), 'ping')) {
      probed.push(to)
      made.hear(to, { answer: { type: 'ack', seq: packet.probe!.seq } })
    }
  }
  t.same(probed.slice(0, 4).toSorted(), ['n2', 'n3', 'n4', 'n5'])
  t.same(probed.slice(4, 8).toSorted(), ['n2', 'n3', 'n4', 'n5'])
  t.same(made.changes, [])
})

t.test('does not probe a member that it hears from', async (t) => {
  const made = startedBench(3)
  const probed = new Set<string>()
  for (let round = 0; round < 20; round++) {
    made.hear('n2')
    for (const { to, packet } of probes(made.pass(50), 'ping')) {
      probed.add(to)
      made.hear(to, { answer: { type: 'ack', seq: packet.probe!.seq } })
    }
  }
  t.same([...probed], ['n3'])
  t.same(made.changes, [])
})

t.test('an ack that a helper got is as good; an ack of anybody else is not', async (t) => {
  const suspected = (answer: (made: Bench, asked: ReturnType<Bench['untilAsked']>) => void) => {
    const made = startedBench(6, { probesPerRound: 1 })
    const asked = made.untilAsked()
    answer(made, asked)
    made.pass(made.times.probeIntervalMs - made.times.probeTimeoutMs)
    return made.changes.includes(`${asked.target} alive suspect`)
  }
  t.equal(
    suspected(() => {}),
    true,
    'no answer',
  )
  const helped = suspected((made, { asked, seq }) => {
    made.hear(asked[1]!.to, { answer: { type: 'ack', seq } })
  })
  t.equal(helped, false, 'a helper')
  const late = suspected((made, { target, seq }) => {
    made.hear(target, { answer: { type: 'ack', seq } })
  })
  t.equal(late, false, 'the target itself, late')
  const other = suspected((made, { asked, target, seq }) => {
    const idle = made.map.nodes.filter(
      ({ id }) => id !== 'n1' && id !== target && asked.every(({ to }) => to !== id),
    )
    made.hear(idle[0]!.id, { answer: { type: 'ack', seq } })
    made.hear(asked[0]!.to, { answer: { type: 'ack', seq: seq + 99 } })
  })
  t.equal(other, true, 'who was not asked, or answers something else')
  const reborn = suspected((made, { target, seq }) => {
    made.hear(target, { answer: { type: 'ack', seq }, claims: [] }, BOOT + 1)
  })
  t.equal(reborn, true, 'another life of the target')
})

t.test('helpers without an answer, too, show that this member is healthy', async (t) => {
  const health = (nacks: number): number => {
    const made = startedBench(5, { probesPerRound: 1 })
    const { asked, seq } = made.untilAsked()
    for (const { to } of asked.slice(0, nacks)) {
      made.hear(to, { answer: { type: 'nack', seq } })
      made.hear(to, { answer: { type: 'nack', seq } })
    }
    made.pass(made.times.probeIntervalMs - made.times.probeTimeoutMs)
    return made.core.awareness
  }
  t.same([3, 2, 1, 0].map(health), [0, 1, 2, 3])
})

t.test('a helper probes for others, and reports a failure in time', async (t) => {
  const made = startedBench(3)
  const said = made.hear('n2', { probe: { type: 'ask', seq: 9, target: 'n3' } })
  t.same(answers(said), [])
  const ping = probes(said, 'ping')[0]!
  t.equal(ping.to, 'n3')
  t.notSame(ping.packet.probe?.seq, 9)
  const { probeIntervalMs, probeTimeoutMs } = made.times
  const nackMs = 0.8 * (probeIntervalMs - probeTimeoutMs)
  t.same(answers(made.pass(nackMs - 1)), [])
  t.same(answers(made.pass(1)), ['nack to n2'])
  const late = made.hear('n3', { answer: { type: 'ack', seq: ping.packet.probe!.seq } })
  t.same(answers(late), ['ack to n2'])
  t.same(answers(made.hear('n3', { answer: { type: 'ack', seq: ping.packet.probe!.seq } })), [])
})

t.test('nobody can make it ping itself, the asker or a stranger', async (t) => {
  const made = startedBench(3)
  for (const target of ['n1', 'n2', 'x1']) {
    const said = made.hear('n2', { probe: { type: 'ask', seq: 9, target } })
    t.same(probes(said, 'ping'), [], target)
  }
})

t.test('a confirmed suspicion ends sooner', async (t) => {
  const accused = (accusers: string[]): number => {
    const made = startedBench(6)
    made.hear('n2', { claims: [claim('n3', { state: 'suspect', accusers })] })
    while (!made.changes.includes('n3 suspect unreachable')) made.passAnswered(5, [])
    return made.nowMs
  }
  const { suspicionMult, suspicionMaxMult, probeIntervalMs } = startedBench(6).times
  const shortestMs = suspicionMult * probeIntervalMs
  const longestMs = shortestMs * suspicionMaxMult
  t.equal(accused(['n2']), longestMs)
  t.equal(accused(['n2', 'n4']), shortestMs)
  t.equal(accused(['n2', 'n3', 'x9']), longestMs, 'neither itself nor a stranger confirms')
})

t.test('tells a member that its boot number is older than its last one', async (t) => {
  const made = startedBench(3)
  made.hear('n3', { claims: [claim('n3', { boot: BOOT + 50 })] }, BOOT + 50)
  const said = made.hear('n3', {}, BOOT + 10, false)
  t.equal(made.state('n3'), 'alive 50.1')
  t.match(said, [{ to: 'n3', toBoot: BOOT + 10 }])
  t.match(said[0]?.packet.claims[1], { id: 'n3', boot: BOOT + 50 })
})

t.test('a life that has the number of its last takes another', async (t) => {
  const made = new Bench(3)
  made.handle({ type: 'start' })
  const accuse = (boot: number): void => {
    made.hear('n2', { claims: [claim('n1', { state: 'unreachable', version: 2, boot })] })
  }
  accuse(BOOT)
  t.strictSame(made.boots, [BOOT + 1], 'nobody can have missed it so soon')
  made.pass(made.times.suspicionMult * made.times.probeIntervalMs)
  accuse(BOOT + 1)
  t.strictSame(made.boots, [BOOT + 1], 'now somebody can')
})

t.test('ignores a packet for an earlier boot, and answers with one datagram', async (t) => {
  const made = startedBench(3)
  const packet = {
    probe: { type: 'ping', seq: 1 },
    sync: { type: 'ask', digest: [0] },
    claims: [claim('n3', { state: 'left' })],
  } as const
  const said = made.hear('n2', packet, BOOT, false)
  t.equal(said.length, 1)
  t.same(answers(said), [])
  t.equal(made.state('n3'), 'alive 0.1')
  t.same(made.hear('n2', packet, BOOT, false), [], 'and not as often as it comes')
  t.equal(made.hear('n3', packet, BOOT, false).length, 1)
})

t.test('a refused data port makes a member unreachable at once', async (t) => {
  const made = startedBench(4)
  made.pass(150)
  const said = [...made.handle({ type: 'refused', id: 'n3' }), ...made.pass(30)]
  t.ok(made.state('n3').startsWith('unreachable'))
  t.ok(said.some(({ to }) => to === 'n3'))
  t.ok(said.filter(({ packet }) => packet.claims.some(({ id }) => id === 'n3')).length >= 3)
  made.hear('n3', { claims: [claim('n3', { version: 2 })] })
  made.handle({ type: 'refused', id: 'n3' })
  t.equal(made.state('n3'), 'alive 0.2', 'not again while it has just shown that it lives')
  made.handle({ type: 'refused', id: 'n1' })
  made.handle({ type: 'refused', id: 'x1' })
  t.equal(made.state('n1'), 'alive 0.1')
})

t.test('the end of a process counts although its member has only just started', async (t) => {
  const made = startedBench(4)
  made.handle({ type: 'refused', id: 'n3' })
  t.equal(made.state('n3'), 'alive 0.1', 'its data port may not be open yet')
  made.handle({ type: 'refused', id: 'n3', hasEnded: true })
  t.equal(made.state('n3'), 'unreachable 0.1')
})

t.test('a connection that was refused before a member started proves nothing', async (t) => {
  const made = startedBench(4)
  made.passAnswered(500)
  made.handle({ type: 'refused', id: 'n3', boot: 0 })
  t.equal(made.state('n3'), 'alive 0.1')
  made.handle({ type: 'refused', id: 'n3', boot: BOOT })
  t.equal(made.state('n3'), 'unreachable 0.1')
})

t.test('a refutation that arrived during an own pause is read before the verdict', async (t) => {
  const made = startedBench(4)
  made.hear('n2', { claims: [claim('n3', { state: 'suspect', accusers: ['n2', 'n4'] })] })
  // The end of the suspicion is the next timer.
  made.passAnswered(made.times.suspicionMult * made.times.probeIntervalMs - 1, ['n3'])
  made.nowMs += 1_000
  made.handle({ type: 'tick' })
  made.hear('n3', { claims: [claim('n3', { version: 2 })] })
  t.same(made.changes, ['n3 alive suspect', 'n3 suspect alive'])
})

t.test('a member whose every timer is late still tries the port of a silent one', async (t) => {
  const made = startedBench(2)
  let isTried = false
  for (let i = 0; i < 500 && !isTried; i++) {
    made.nowMs = made.core.nextDeadlineMs() + 100
    isTried = made.handle({ type: 'tick' }).some(({ stream }) => stream)
  }
  t.ok(isTried)
})

t.test('an unreachable member is tried for ever', async (t) => {
  const made = startedBench(3)
  made.passAnswered(1_000, ['n2'])
  const tried = probes(made.passAnswered(600_000, ['n2']), 'ping').filter(({ to }) => to === 'n2')
  t.ok(tried.length > 1_000)
  t.same(
    tried.at(-1)?.packet.claims.map(({ id, state }) => `${id} ${state}`),
    ['n1 alive', 'n2 unreachable'],
  )
})

t.test('after an own pause silence proves nothing', async (t) => {
  const made = startedBench(2)
  made.pass(99)
  made.hear('n2')
  made.nowMs += 5_000
  made.handle({ type: 'tick' })
  t.same(made.changes, [])
  t.equal(made.core.awareness, 1)
})

t.test('loads: own ones go with every packet, others in windows, only of members', async (t) => {
  const made = startedBench(4)
  made.handle({ type: 'load', load: LOAD })
  made.pass(20)
  const news = { boot: BOOT, seq: 1, ageMs: 30, urgency: 0, load: { ...LOAD, cpu: 2 } }
  made.hear('n2', {
    loads: [
      { ...news, id: 'n3' },
      { ...news, id: 'x1' },
      { ...news, id: 'n1' },
    ],
  })
  const other = { ...news, id: 'n4', boot: BOOT + 1 }
  made.hear('n2', { loads: [other] })
  t.match(made.core.member('n3', made.nowMs), { load: { cpu: 2 }, loadAgeMs: 30 })
  t.equal(made.core.member('n1', made.nowMs)?.load?.cpu, LOAD.cpu, 'nobody tells us our load')
  t.equal(made.core.member('n4', made.nowMs)?.load, undefined, 'of a life not heard of')
  const [ack] = made.hear('n2', { probe: { type: 'ping', seq: 1 } })
  t.same(
    ack?.packet.loads.map(({ id, ageMs }) => [id, ageMs]),
    [['n1', 20]],
  )
})

t.test('a table larger than a datagram comes in bounded pieces', async (t) => {
  const made = startedBench(300)
  made.pass(made.times.probeIntervalMs)
  const pieces = made
    .hear('n2', { sync: { type: 'ask', digest: [0] } })
    .filter(({ to }) => to === 'n2')
  const told = new Set(pieces.flatMap(({ packet }) => packet.claims.map(({ id }) => id)))
  t.equal(told.size, 300)
  t.same(
    made
      .hear('n2', { sync: { type: 'ask', digest: [0] } })
      .filter(({ packet }) => packet.claims.length > 50),
    [],
    'not as often as somebody asks',
  )
})

t.test('a lone member does not wake up for news', async (t) => {
  const made = new Bench(1)
  made.handle({ type: 'start' })
  made.handle({ type: 'meta', meta: { poolPort: 1 } })
  let ticks = 0
  while (made.core.nextDeadlineMs() < 10_000) {
    made.nowMs = made.core.nextDeadlineMs()
    made.handle({ type: 'tick' })
    ticks++
  }
  const rounds = 10_000 / made.times.probeIntervalMs
  t.ok(ticks < 2 * rounds, `${ticks} ticks in ${rounds} rounds of probes`)
})

t.test('an unproven member gets no more bytes than it sent', async (t) => {
  for (const answerBytesMax of [0, 40, 120]) {
    const made = new Bench(4)
    made.handle({ type: 'start' })
    let bytes = 0
    for (let i = 0; i < 100; i++) {
      made.nowMs += 1
      made.hear('n2', {}, BOOT, false, { answerBytesMax })
      const answers = made.sent.filter(({ to }) => to.id === 'n2')
      bytes = Math.max(bytes, ...answers.map(({ payload }) => payload.length))
    }
    t.ok(bytes <= answerBytesMax, `${bytes} bytes to ${answerBytesMax}`)
  }
})

t.test('two members that think each other dead do not flood each other', async (t) => {
  const made = startedBench(3)
  made.hear('n2', { claims: [claim('n3', { state: 'unreachable', version: 9 })] })
  let said = 0
  for (let round = 0; round < 1_000; round++) {
    made.nowMs += 0.01
    said += made.hear('n3').filter(({ to }) => to === 'n3').length
    said += made.hear('n3', {}, BOOT - 5, false).filter(({ to }) => to === 'n3').length
  }
  t.ok(said <= 10, `${said} answers to 2,000 datagrams`)
})

const countOf = (made: Bench, state: string): number =>
  made.core.members(made.nowMs).filter((member) => member.state === state).length

const accusations = (said: readonly TurnOutput[]): number =>
  said.filter(({ packet }) => packet.claims.some(({ state }) => state !== 'alive')).length

t.test('a member that is cut off from most accuses nobody', async (t) => {
  const made = startedBench(16)
  const silent = made.map.nodes.slice(4).map(({ id }) => id)
  made.passAnswered(1_000, silent)
  const late = made.passAnswered(2_000, silent)
  t.equal(countOf(made, 'unreachable'), 12, 'it does not send its own clients there')
  t.equal(accusations(late.filter(({ to }) => !silent.includes(to))), 0)
  const told = made.map.nodes.map(({ id }) => made.core.claimOf(id)!.state)
  t.equal(told.filter((state) => state === 'unreachable').length, 0, 'no verdict is told')
  made.passAnswered(12_000)
  t.equal(countOf(made, 'alive'), 16, 'the cut ends, and all are back')
  t.equal(made.state('n9').split('.')[1], '1', 'without anybody having had to refute a verdict')
})

t.test('while it cannot be heard it does not refute; when it can it does', async (t) => {
  const made = startedBench(16)
  const silent = made.map.nodes.slice(4).map(({ id }) => id)
  made.passAnswered(3_000, silent)
  made.hear('n2', { claims: [claim('n1', { state: 'suspect', accusers: ['n9'] })] })
  made.hear('n2', { claims: [claim('n1', { state: 'unreachable' })] })
  t.equal(made.state('n1'), 'alive 0.1')
  made.passAnswered(12_000)
  t.equal(made.state('n1'), 'alive 0.2')
})

t.test('deaths whose suspicions end together are one verdict', async (t) => {
  const made = startedBench(16)
  const accuse = (id: string): void => {
    made.hear('n2', { claims: [claim(id, { state: 'suspect', accusers: ['n2', 'n4'] })] })
  }
  const batches: number[] = []
  accuse('n8')
  made.pass(made.times.cutMs / 2)
  accuse('n9')
  for (let ms = 0; ms < 1_000; ms++) {
    const before = countOf(made, 'unreachable')
    made.pass(1)
    const died = countOf(made, 'unreachable') - before
    if (died > 0) batches.push(died)
    for (const id of ['n3', 'n5', 'n6', 'n7', 'n10', 'n11', 'n12', 'n13']) made.hear(id)
  }
  t.equal(batches[0], 2)
})

t.test('reports a member that answers only others, without suspecting it', async (t) => {
  const made = startedBench(5)
  made.passAnswered(9_000, [], ['n2'])
  t.same(made.core.mute(made.nowMs), [], 'not at once')
  made.passAnswered(2_000, [], ['n2'])
  t.same(made.core.mute(made.nowMs), ['n2'])
  t.equal(countOf(made, 'alive'), 5)
  made.passAnswered(200, ['n3', 'n4', 'n5'], ['n2'])
  made.passAnswered(500, [], ['n2'])
  t.same(made.core.mute(made.nowMs), ['n2'], 'also when all others were silent for a moment')
  made.hear('n2')
  t.same(made.core.mute(made.nowMs), [])
})

t.test('one broken link and a short silence are no partition', async (t) => {
  const made = startedBench(4)
  made.passAnswered(200, ['n3', 'n4'], ['n2'])
  made.passAnswered(2_000, [], ['n2'])
  t.notOk(made.changes.includes('n2 suspect unreachable'), made.changes.join())
  t.equal(countOf(made, 'alive'), 4)
})

const INTERVAL_MS = 10
const GOOD = { isolated: false, isAnswered: true }

function said(state: 'suspect' | 'unreachable', version = 1) {
  return { claim: claim('n1', { state, version }), from: 'n2' }
}

/** How long it waits when the link is good from `fromMs` on, in intervals. */
function wait(concession: DelayedRefutation, fromMs: number): number {
  let nowMs = fromMs
  while (!concession.due(GOOD, nowMs)) nowMs = concession.nextDeadlineMs
  return (nowMs - fromMs) / INTERVAL_MS
}

t.test('a suspicion that becomes a verdict keeps its waiting time', async (t) => {
  const concession = new DelayedRefutation({ intervalMs: INTERVAL_MS })
  concession.add(said('suspect'), 0)
  concession.add(said('unreachable'), 1)
  concession.add(said('suspect'), 2)
  t.equal(concession.isPending, true)
  t.equal(wait(concession, 10), 25)
})

t.test('the last members of a dead cluster find each other', async (t) => {
  const concession = new DelayedRefutation({ intervalMs: INTERVAL_MS })
  concession.add(said('unreachable'), 0)
  const link = { isolated: true, isAnswered: true }
  t.equal(concession.due(link, 0), undefined)
  t.equal(concession.due(link, 119 * INTERVAL_MS), undefined)
  t.ok(concession.due(link, 120 * INTERVAL_MS))
})
