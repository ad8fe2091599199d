import t from 'tap'
import { Reader } from '../../src/gossip/bytes.ts'
import {
  BOOT_AHEAD_MS_MAX,
  type Claim,
  NO_META,
  VERSION_MAX,
} from '../../src/gossip/member-table.ts'
import { decodePacket, PacketWriter } from '../../src/gossip/packet.ts'
import { isMinority, quorumOf } from '../../src/gossip/quorum.ts'
import type { KnownMember, MemberState } from '../../src/gossip/types.ts'
import { Bench, BOOT, claim, type TurnOutput } from './helpers.ts'

type Step = readonly [state: MemberState, version: number, boot?: number]

/** n1 hears these claims of n3 from n2, in this order; returns what it then holds. */
function after(...steps: Step[]): string {
  const bench = new Bench(6)
  bench.hear('n2')
  for (const [state, version, boot = 0] of steps) {
    const accusers = state === 'suspect' ? ['n2'] : []
    bench.hear('n2', { claims: [claim('n3', { state, version, boot: BOOT + boot, accusers })] })
  }
  return bench.state('n3')
}

t.test('claims have the same result in any order', async (t) => {
  const claims: Step[] = [
    ['alive', 3],
    ['suspect', 2],
    ['unreachable', 3],
    ['left', 2],
    ['alive', 1, 1],
    ['suspect', 1, 1],
  ]
  for (let turn = 0; turn < claims.length; turn++) {
    const turned = [...claims.slice(turn), ...claims.slice(0, turn)]
    t.equal(after(...turned), 'suspect 1.1')
    t.equal(after(...turned.toReversed()), 'suspect 1.1')
  }
})

t.test('claims of strangers and from the far future are not taken', async (t) => {
  const bench = new Bench(3)
  bench.hear('n2', { claims: [claim('x9')] })
  t.equal(bench.core.member('x9', 0), undefined)
  bench.hear('n2', { claims: [claim('n3', { boot: BOOT + BOOT_AHEAD_MS_MAX + 1 })] })
  t.equal(bench.core.member('n3', 0)?.boot, 0)
  bench.hear('n2', { claims: [claim('n3', { boot: BOOT + BOOT_AHEAD_MS_MAX })] })
  t.equal(bench.core.member('n3', 0)?.boot, BOOT + BOOT_AHEAD_MS_MAX)
})

t.test('a version has one set of metadata', async (t) => {
  const bench = new Bench(3)
  const meta = { incarnation: 1, poolPort: 1, hostPorts: [], cordoned: false, draining: false }
  bench.hear('n2', { claims: [claim('n3', { meta })] })
  bench.hear('n2', { claims: [claim('n3', { state: 'suspect', meta: { ...meta, poolPort: 2 } })] })
  t.equal(bench.core.member('n3', 0)?.meta.poolPort, 1)
})

t.test('refutes false claims about itself', async (t) => {
  const cases: [string, Step, string][] = [
    ['alive as we are: nothing', ['alive', 1], 'alive 0.1'],
    ['an earlier life: nothing', ['unreachable', 9, -5], 'alive 0.1'],
    ['suspect: we go beyond it', ['suspect', 1], 'alive 0.2'],
    ['suspect at a version we never had', ['suspect', 7], 'alive 0.8'],
    ['unreachable', ['unreachable', 1], 'alive 0.2'],
    ['left, which we have not', ['left', 4], 'alive 0.5'],
    ['alive beyond what we said', ['alive', 3], 'alive 0.4'],
    ['a life that began after ours: ours begins after it', ['alive', 6, 1_000], 'alive 1001.1'],
    ['the highest version there is', ['unreachable', VERSION_MAX], 'alive 1.1'],
  ]
  for (const [says, [state, version, boot = 0], expected] of cases) {
    const bench = new Bench(3)
    // Of a life that has just begun some of it would be said for another reason.
    bench.nowMs = 1_000
    bench.hear('n2', { claims: [claim('n1', { state, version, boot: BOOT + boot })] })
    t.equal(bench.state('n1'), expected, says)
  }
})

t.test('a claim carries what its member runs', async (t) => {
  const bench = new Bench(3)
  const trialPool = { port: 4_000, percent: 5 }
  const release = {
    config: 2 ** 32 - 1,
    code: 7,
    deployed: 3,
    deploying: 'workers',
    trialPool,
  } as const
  const writer = new PacketWriter(1_000)
  writer.begin({}, 1_000)
  writer.claim(claim('n3', { version: 2, meta: { ...NO_META, release } }))
  bench.hear('n3', decodePacket(writer.finish())!)
  t.same(bench.core.member('n3', 0)?.meta.release, release)
})

t.test('the same boot with other metadata was another process', async (t) => {
  const bench = new Bench(3)
  const meta = { incarnation: 9, poolPort: 0, hostPorts: [], cordoned: false, draining: false }
  bench.hear('n2', { claims: [claim('n1', { meta })] })
  t.equal(bench.state('n1'), 'alive 1.1')
  t.same(bench.boots, [BOOT + 1], 'the envelope is told')
})

t.test('a refuted accusation lowers its own health score, and is answered at once', async (t) => {
  const bench = new Bench(3)
  bench.handle({ type: 'start' })
  bench.hear('n2')
  const said = bench.hear('n2', { claims: [claim('n1', { state: 'suspect', accusers: ['n2'] })] })
  t.equal(bench.core.awareness, 1)
  const told = said.find(({ to }) => to === 'n2')
  t.match(told?.packet.claims[0], { id: 'n1', state: 'alive', version: 2 })
})

const JOIN = { max: 2, forgetMs: 60_000 }

function at(id: string, port: number, change: Partial<Claim> = {}): Claim {
  const ports = { gossipPort: port, dataPort: port + 1, adminPort: port + 2 }
  return claim(id, { place: { id, role: 'node', host: '10.0.0.9', ...ports }, ...change })
}

/** n1 of three nodes that know each other. */
function bench({ join = true } = {}): Bench {
  const made = new Bench(3, {}, 'n1', join ? JOIN : undefined)
  made.handle({ type: 'start' })
  for (const id of ['n2', 'n3']) made.hear(id)
  made.changes = []
  return made
}

t.test('its own metadata replaces what it joined with', async (t) => {
  const made = bench()
  const node = { id: 'x1', host: '10.0.0.9', gossip: 1, data: 2, admin: 3, boot: BOOT }
  made.handle({ type: 'join', node })
  const capacity = { cpu: 8, memoryBytes: 1e9, requests: 10, connections: 10 }
  made.hear('x1', { claims: [at('x1', 1, { meta: { ...NO_META, capacity } })] })
  t.match(made.core.member('x1', 0), { version: 1, meta: { capacity } })
})

t.test('ignores joining members if the map forbids them', async (t) => {
  const made = bench({ join: false })
  made.hear('n2', { claims: [at('x1', 10)] })
  t.equal(made.core.member('x1', 0), undefined)
})

t.test('admits no more members than the map allows, and no dead ones', async (t) => {
  const made = bench()
  made.hear('n2', { claims: [at('x1', 10), at('x2', 20), at('x3', 30)] })
  t.equal(made.core.member('x2', 0)?.state, 'alive')
  t.equal(made.core.member('x3', 0), undefined, 'two are there')
  made.hear('n2', { claims: [at('x1', 10, { state: 'left', version: 2 })] })
  made.hear('n2', { claims: [at('x4', 40, { state: 'unreachable' })] })
  t.equal(made.core.member('x4', 0), undefined, 'nothing is learnt of the dead')
  made.hear('n2', { claims: [at('x3', 30)] })
  t.equal(made.core.member('x3', 0)?.state, 'alive', 'one has left')
  for (let i = 5; i < 20; i++) {
    const id = `x${i}`
    made.hear('n2', { claims: [at(id, 10 * i)] })
    made.hear('n2', { claims: [at(id, 10 * i, { state: 'left', version: 2 })] })
  }
  t.ok(made.core.sizes.members <= 3 + 2 * JOIN.max, 'those that are gone do not pile up')
})

t.test('forgets a member that was dead for long, which may return', async (t) => {
  const made = bench()
  made.hear('n2', { claims: [at('x1', 10)] })
  made.hear('n2', { claims: [at('x1', 10, { state: 'unreachable' })] })
  made.pass(JOIN.forgetMs - 5_000)
  t.equal(made.core.member('x1', made.nowMs)?.state, 'unreachable', 'it is tried')
  made.pass(10_000)
  t.equal(made.core.member('x1', made.nowMs), undefined)
  t.equal(made.changes.at(-1), 'x1 unreachable left')
  made.hear('n2', { claims: [at('x1', 10, { state: 'unreachable' })] })
  t.equal(made.core.member('x1', made.nowMs), undefined, 'not by those who have not forgotten')
  made.hear('n2', { claims: [at('x1', 10, { boot: BOOT + 1 })] })
  t.equal(made.core.member('x1', made.nowMs)?.state, 'alive')
})

t.test(
  'only another life of it is somewhere else, and the map has the ports of its nodes',
  async (t) => {
    const made = bench()
    made.hear('n2', { claims: [at('x1', 10)] })
    made.hear('n2', { claims: [at('x1', 50, { version: 2 })] })
    t.equal(made.core.member('x1', 0)?.gossipPort, 10)
    made.hear('n2', { claims: [at('x1', 50, { boot: BOOT + 1 })] })
    t.equal(made.core.member('x1', 0)?.gossipPort, 50)
    made.hear('n2', { claims: [at('n3', 50, { boot: BOOT + 1 })] })
    t.match(made.core.member('n3', 0), { host: '10.0.0.9', gossipPort: 20_003 })
  },
)

t.test('joined members do not count for a quorum', async (t) => {
  const made = bench()
  made.hear('n2', { claims: [at('x1', 10), at('x2', 20)] })
  t.strictSame(quorumOf(made.core.members(0)), { seen: 3, of: 3 })
  for (const id of ['n2', 'n3']) {
    made.hear('x1', { claims: [claim(id, { state: 'unreachable' })] })
  }
  t.ok(isMinority(quorumOf(made.core.members(0))), 'two that joined make no majority')
})

t.test('a new map declares joined members or removes them', async (t) => {
  const made = bench()
  made.hear('n2', { claims: [at('x1', 10), at('x2', 20)] })
  const x1 = { id: 'x1', host: '10.0.0.9', gossip: 10, data: 11, admin: 12, speed: 1 }
  const { join: _, ...rest } = made.map
  const map = { ...rest, epoch: 2, nodes: [...made.map.nodes, x1] }
  made.handle({ type: 'map', map, mapHash: 'ffffffffffffffff' })
  t.notOk(made.core.member('x1', 0)?.joined)
  t.equal(made.core.member('x1', 0)?.state, 'alive')
  t.equal(made.core.member('x2', 0), undefined)
})

t.test('packets carry the address of a joined member, which must be an IP address', async (t) => {
  const writer = new PacketWriter(1_000)
  for (const host of ['10.0.0.9', 'fe80::1', '::ffff:10.0.0.9']) {
    const place = {
      id: 'x1',
      role: 'node',
      host,
      gossipPort: 1,
      dataPort: 2,
      adminPort: 3,
    } as const
    const sent = claim('x1', { place, meta: NO_META })
    writer.begin({}, 1_000)
    writer.claim(sent)
    t.strictSame(decodePacket(writer.finish())?.claims, [sent])
  }
  const ports = { gossipPort: 1, dataPort: 0, adminPort: 3 }
  const front = claim('x1', { place: { id: 'x1', role: 'front', host: '10.0.0.9', ...ports } })
  writer.begin({}, 1_000)
  writer.claim(front)
  t.strictSame(decodePacket(writer.finish())?.claims, [front], 'that of a front')
  // Running members of 0.9.0 refuse packets with the last two.
  const refused = [
    'evil.example',
    'fa.de',
    '',
    '10.0.0.9 ',
    'x'.repeat(46),
    'fe80::1%eth0',
    'FE80::1',
  ]
  for (const host of refused) {
    const bytes = Buffer.from(`${String.fromCharCode(host.length)}${host}`, 'latin1')
    t.throws(() => new Reader(bytes).address())
  }
})

/** Bytes, claims apart from the sender's own and the receiver's, of what went between them. */
function told(said: readonly TurnOutput[], between: readonly string[]): string[] {
  return said.flatMap(({ packet }) =>
    packet.claims.map(({ id }) => id).filter((id) => !between.includes(id)),
  )
}

/** n1 asks n2, both of whom know 200 members; `lag`: those that n1 knows something older of. */
function exchange(lag: readonly string[], ahead: readonly string[]): string[] {
  const knowing = (selfId: string, newer: readonly string[]): Bench => {
    const made = new Bench(200, {}, selfId)
    made.handle({ type: 'start' })
    for (const { id } of made.map.nodes) {
      const version = newer.includes(id) ? 7 : 1
      if (id !== selfId) made.hear(id, { claims: [claim(id, { version })] })
    }
    return made
  }
  const [n1, n2] = [knowing('n1', ahead), knowing('n2', lag)]
  const said: TurnOutput[] = []
  // All that there was to tell is told.
  for (const one of [n1, n2]) one.pass(20_000)
  let question: TurnOutput | undefined
  while (!question) {
    const asked = n1.pass(500).filter(({ packet }) => packet.sync?.type === 'ask')
    // Claims about the one that is asked do not count.
    question = asked.find(({ to }) => !lag.includes(to) && !ahead.includes(to))
  }
  const other = question.to
  const answers = n2.hear('n1', { ...question.packet, claims: [] })
  const back = answers
    .filter(({ to }) => to === 'n1')
    .flatMap(({ packet }) => n1.hear(other, { ...packet, claims: packet.claims }, BOOT))
  said.push(...answers.filter(({ to }) => to === 'n1'), ...back.filter(({ to }) => to === other))
  const between = ['n1', 'n2', other]
  for (const id of [...lag, ...ahead]) {
    if (between.includes(id)) continue
    t.equal(n1.core.member(id, n1.nowMs)!.version, 7, `n1 of ${id}`)
  }
  return told(said, between)
}

t.test('tables that agree exchange no claims, others those that differ', async (t) => {
  t.same(exchange([], []), [])
  const few = exchange(['n50', 'n51'], ['n90'])
  for (const id of ['n50', 'n51', 'n90']) t.ok(few.includes(id), id)
  t.ok(few.length < 40, `${few.length} claims`)
})

function members(...states: string[]): KnownMember[] {
  return states.map((state) => {
    const [role, refused] = [state.startsWith('front') ? 'front' : 'node', state === 'refused']
    const is = refused ? 'unreachable' : state.replace('front ', '')
    return { role, state: is, ...(refused ? { refused } : {}) } as unknown as KnownMember
  })
}

t.test('unreachable members count for the quorum, refused and departed ones do not', async (t) => {
  const cases: [string[], string, boolean][] = [
    [['alive', 'alive', 'unreachable'], '2 of 3', false],
    [['alive', 'unreachable', 'unreachable'], '1 of 3', true],
    [['alive', 'suspect', 'unreachable', 'unreachable'], '2 of 4', false],
    [['alive', 'unreachable'], '1 of 2', false],
    [['alive', 'refused', 'refused'], '1 of 1', false],
    [['alive', 'left', 'unreachable'], '1 of 2', false],
    [['alive', 'refused', 'unreachable', 'unreachable'], '1 of 3', true],
    [['alive', 'unreachable', 'unreachable', 'front alive', 'front alive'], '1 of 3', true],
  ]
  for (const [states, says, minority] of cases) {
    const quorum = quorumOf(members(...states))
    t.equal(`${quorum.seen} of ${quorum.of}`, says)
    t.equal(isMinority(quorum), minority, says)
  }
})
