/** The watcher's pure core, with two links that a seeded simulation makes good or bad. */
import t from 'tap'
import { type Random, seededRandom } from '../../src/base/world.ts'
import { Link, PING_GAP_MS, UNMEASURED, type Verdict } from '../../src/watcher/link.ts'
import { planOf, type Server, type TestResult } from '../../src/watcher/plan.ts'

const SEEDS = Array.from({ length: 100 }, (_, i) => i + 1)
const ONSET_MS = 20_000
const END_MS = 50_000
const LATE_WRITES: TestResult = {
  waitedMs: 1_000,
  quickWrites: 0,
  lateWrites: 0,
  isReplaying: true,
}

/** The round trip of a ping that is sent `ms` after the onset, or undefined if it is lost. */
type Network = (ms: number, random: Random, isLarge: boolean) => number | undefined

const good: Network = () => 1
const losing =
  (share: number): Network =>
  (_, random) =>
    random.next() < share || random.next() < share ? undefined : 1
const down: Network = () => undefined
const BAD: Record<string, Network> = {
  'is down': down,
  flaps: (ms) => (ms % 7_000 < 2_000 ? undefined : 1),
  'loses a fifth of its packets': losing(0.2),
  'loses large packets': (_ms, _random, isLarge) => (isLarge ? undefined : 1),
  'adds 200 ms': () => 200,
}

interface Scene {
  /** Of the primary and of the standby. */
  readonly networks: readonly [Network, Network]
  readonly servers?: readonly Partial<Server>[]
  readonly test?: Partial<TestResult>
  readonly onsetMs?: number
  /** From when on a server may be taken out. */
  readonly watchesFromMs?: number
}

/** The role that is taken out first, and how long after the onset. The servers always reach the monitor. */
function play(scene: Scene, seed: number): { role: Server['role']; afterMs: number } | undefined {
  const { networks, onsetMs = ONSET_MS, watchesFromMs = 0 } = scene
  const random = seededRandom(seed)
  const sides = (['primary', 'standby'] as const).map((role, i) => {
    const test = { ...LATE_WRITES, ...scene.test }
    const server = { role, isHeld: false, isProven: false, test, ...scene.servers?.[i] }
    return { server, link: new Link(0), answers: new Map<number, [number, number]>() }
  })
  // The sequence numbers wrap around during the run.
  for (let nowMs = 0, sequence = 65_000; nowMs < END_MS; nowMs += PING_GAP_MS, sequence++) {
    for (const [i, { link, answers }] of sides.entries()) {
      const network = nowMs < onsetMs ? good : networks[i]!
      const tookMs = network(nowMs - onsetMs, random, true)
      if (tookMs !== undefined)
        answers.set(nowMs + tookMs - (tookMs % PING_GAP_MS), [sequence, tookMs])
      const answer = answers.get(nowMs)
      if (answer) link.onAnswer(answer[0] % 2 ** 16, answer[1], nowMs)
      if (nowMs % 500 === 0 && network(nowMs - onsetMs, random, false)) link.onSmallAnswer(nowMs)
    }
    const servers = sides.map(({ server, link }) =>
      Object.assign(server, { link: link.verdict(nowMs, 0) }),
    )
    const { takeOut, proven } = planOf(servers)
    for (const server of proven) server.isProven = true
    if (takeOut && nowMs >= watchesFromMs) return { role: takeOut.role, afterMs: nowMs - onsetMs }
  }
  return undefined
}

const actions = (scene: Scene) => SEEDS.flatMap((seed) => play(scene, seed) ?? [])

for (const [name, bad] of Object.entries(BAD)) {
  t.test(`a link that ${name}`, async (t) => {
    const scenes = { primary: [bad, good], standby: [good, bad] } as const
    for (const [wanted, networks] of Object.entries(scenes)) {
      const quick = actions({ networks }).filter(
        ({ role, afterMs }) => role === wanted && afterMs <= 4_000,
      )
      t.equal(quick.length, SEEDS.length, `takes the ${wanted} out within 4 s`)
      t.same(actions({ networks, test: { waitedMs: 100 } }), [], 'unless writes are quick')
      t.same(actions({ networks, onsetMs: 0 }), [], 'or the link was never good')
      t.same(actions({ networks, servers: [{}, { role: null }] }), [], 'or the standby is behind')
    }
    const test = { isReplaying: false }
    t.same(
      actions({ networks: scenes.primary, test }),
      [],
      'a standby whose replay waits is not promoted',
    )
    // At the onset, chance can put the first dozen losses on one side.
    const watchesFromMs = ONSET_MS + 2_000
    t.same(
      actions({ networks: [bad, bad], watchesFromMs }),
      [],
      'does nothing if both links are bad',
    )
    t.ok(actions({ networks: [bad, bad] }).length <= 2, 'and hardly ever at the onset')
  })
}

t.test('leaves a link alone that is nearly good', async (t) => {
  t.same(actions({ networks: [losing(0.01), good] }), [], 'it loses one packet in a hundred')
  const blink: Network = (ms) => (ms < 400 ? undefined : 1)
  t.same(actions({ networks: [blink, good] }), [], 'it is down for a moment')
})

t.test(
  'does not judge a server that reaches the monitor while a firewall drops its pings',
  async (t) => {
    t.same(actions({ networks: [down, good], watchesFromMs: ONSET_MS + 3_000 }), [])
  },
)

t.test('wants more than one late write from a bad link that was harmless', async (t) => {
  const networks = [good, losing(0.2)] as const
  const quickWrites = 100
  t.equal(play({ networks, test: { quickWrites } }, 1), undefined)
  t.match(play({ networks, test: { quickWrites, lateWrites: 3 } }, 1), { role: 'standby' })
  t.match(play({ networks, test: { quickWrites, waitedMs: 3_000 } }, 1), { role: 'standby' })
})

t.test('excuses servers while both links look bad, except one that alone is silent', async (t) => {
  const lossy = { ...UNMEASURED, isSuspect: true, isBad: true }
  const [silent, fine] = [{ ...lossy, isSilent: true }, UNMEASURED]
  const excusedOf = (...links: Verdict[]): number[] => {
    const common = { role: null, isHeld: false, isProven: true, test: LATE_WRITES }
    return planOf(links.map((link, id) => ({ ...common, link, id }))).excused.map(({ id }) => id)
  }
  t.same(excusedOf(lossy, lossy), [0, 1])
  t.same(excusedOf(silent, silent), [0, 1])
  t.same(excusedOf(silent, lossy), [1])
  t.same(excusedOf(lossy, fine), [])
})

t.test('keeps a server out only while its link is bad', async (t) => {
  const link = new Link(0)
  const isKeptOut = (nowMs: number): boolean => {
    const held = { role: null, isHeld: true, isProven: true, link: link.verdict(nowMs, 60_000) }
    return planOf([{ ...held, test: LATE_WRITES }]).keepOut.length > 0
  }
  t.ok(isKeptOut(60_000))
  for (let i = 0; i <= 100; i++) link.onAnswer(i, 1, 60_000 + i * PING_GAP_MS)
  t.notOk(isKeptOut(65_000))
})
