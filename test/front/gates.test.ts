import t from 'tap'
import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { seededRandom } from '../../src/base/world.ts'
import { ClientWeights, NEW } from '../../src/front/overload/client-weights.ts'
import { FrontGates, ShardAtGates } from '../../src/front/overload/front-gates.ts'
import type { GateEntry } from '../../src/front/overload/gate-entry.ts'
import { type Arrival, type Decision, gateId } from '../../src/front/overload/gate-messages.ts'
import { type GatedRoute, GateTicket } from '../../src/front/overload/gate-ticket.ts'
import { LatencyGate } from '../../src/front/overload/latency-gate.ts'
import { kindsOfPath, RequestKinds } from '../../src/front/overload/request-kinds.ts'
import { ShardGates } from '../../src/front/overload/shard-gates.ts'
import type { RequestHead } from '../../src/route/request.ts'

const GATE = gateId(1_000, 'servers')
const arrival = (id: number, wasSent = false): Arrival => [
  'enter',
  id,
  GATE,
  '/*',
  'normal',
  'client',
  ['/*'],
  undefined,
  wasSent,
]

function shardAt(gates: FrontGates): { shard: ShardAtGates; decisions: Decision[] } {
  const decisions: Decision[] = []
  return { shard: new ShardAtGates(gates, (news) => decisions.push(...news.decisions)), decisions }
}

/** Its servers have responded to single requests after 100 ms. */
function taught(): FrontGates {
  const gates = new FrontGates(new VirtualClock(), 2)
  const { shard } = shardAt(gates)
  for (let id = 1; id <= 10; id++) shard.receive([arrival(id), ['answered', id, 100]])
  return gates
}

async function burstAt(gates: FrontGates, requests: number): Promise<ReturnType<typeof shardAt>> {
  const own = shardAt(gates)
  own.shard.receive(Array.from({ length: requests }, (_, i) => arrival(i + 1)))
  await Promise.resolve()
  return own
}

t.test('shards share one limit, and one that ends gives its part back', async (t) => {
  const gates = taught()
  const [first, second] = [await burstAt(gates, 5), await burstAt(gates, 20)]
  t.same([first.decisions.length, second.decisions.length], [5, 0])
  first.shard.close()
  await Promise.resolve()
  t.equal(second.decisions.length, 5)
  second.shard.close()
  t.equal(gates.gateOf(GATE).gate.requests, 0)
})

t.test('a successor begins with the limit of its predecessor', async (t) => {
  const successor = new FrontGates(new VirtualClock(), 2, structuredClone(taught().learned))
  t.equal((await burstAt(successor, 20)).decisions.length, 5)
  t.equal((await burstAt(new FrontGates(new VirtualClock(), 2), 20)).decisions.length, 20)
})

t.test('a successor refuses nothing for long on the word of its predecessor', async (t) => {
  // The predecessor took slow servers for full ones, and had a limit of two.
  const slow = { ms: 2_000, baseMs: 60, inFlight: 2 }
  const model = {
    kinds: [],
    ordinary: slow,
    heavy: slow,
    calmInFlight: 2,
    slowdowns: 0,
    isCongested: true,
  }
  const clock = new VirtualClock()
  const gate = new LatencyGate(clock, 1_000)
  gate.assume({ model, clients: new Map() })
  const refusedMs: number[] = []
  let served = 0
  const onDecided = (isAdmitted: boolean, entry: GateEntry): void => {
    if (!isAdmitted) refusedMs.push(clock.nowMs())
    else clock.after(2_000, () => gate.answered(entry, 2_000))
    served += Number(isAdmitted)
  }
  for (let ms = 0; ms < 40_000; ms += 50)
    clock.after(ms, () => gate.enter({ priority: 'normal', client: '', kinds: ['/*'], onDecided }))
  while (clock.step());
  t.same(
    refusedMs.filter((ms) => ms > 20_000),
    [],
  )
  t.ok(served >= 400, `${served} of 800 were served`)
})

t.test(
  'servers that hang in a surge stay overloaded while requests wait for their slots',
  async (t) => {
    const gates = taught()
    const clock = gates.clock as VirtualClock
    const { shard, decisions } = shardAt(gates)
    const loads = new Set<boolean>()
    for (let id = 1; id <= 1_400; id++) {
      clock.runUntil(20 * id)
      shard.receive([arrival(id)])
      if (id % 50 === 0) shard.receive([['queued', 2]])
      if (id > 375) loads.add(gates.gateOf(GATE).gate.isOverloaded)
    }
    await Promise.resolve()
    t.same([...loads], [true], 'without a response, and through two trials')
    t.ok(decisions.filter(([, refusal]) => refusal === undefined).length < 100)
  },
)

t.test('a wait for a slot does not limit servers that have only become slow', async (t) => {
  const gates = taught()
  const clock = gates.clock as VirtualClock
  const { shard } = shardAt(gates)
  for (let id = 1; id <= 240; id++) {
    clock.runUntil(50 * id)
    shard.receive([arrival(id)])
    if (id <= 200) shard.receive([['answered', id, 100]])
  }
  shard.receive([['queued', 205]])
  t.notOk(gates.gateOf(GATE).gate.model.judge.isCongested)
})

/**
 * For a minute, one server gets 30 pages a second, which take about `pageMs`. A batch client keeps `calls` of about `callMs` open at another
 * server, which has four slots. Returns the clients that were refused, and whether the servers ever counted as full.
 */
function runSite(pageSlots: number, pageMs: (nowMs: number) => number, calls = 0, callMs = 0) {
  const clock = new VirtualClock()
  const gate = new LatencyGate(clock, 1_000)
  const refused = new Set<string>()
  let wasFull = false
  const serverWith = (slots: number) => {
    const all: (() => void)[] = []
    return (client: string, path: string, ms: () => number, onEnd = () => {}): void => {
      const onDecided = (isAdmitted: boolean, entry: GateEntry): void => {
        const begin = () =>
          clock.after(ms(), () => {
            all.splice(all.indexOf(begin), 1)
            all[slots - 1]?.()
            gate.answered(entry, clock.nowMs() - entry.sinceMs)
            onEnd()
          })
        const report = (): void => {
          if (all.indexOf(begin) < slots) return
          gate.queued(entry)
          clock.after(1_000, report)
        }
        if (!isAdmitted) {
          refused.add(client)
          onEnd()
        } else if (all.push(begin) <= slots) begin()
        else clock.after(1_000, report)
      }
      gate.enter({ priority: 'normal', client, kinds: [path, '/*'], onDecided })
    }
  }
  const [askPage, askBatch] = [serverWith(pageSlots), serverWith(4)]
  const random = seededRandom(1)
  const page = (i: number) =>
    askPage(`${i % 200}`, '/page', () => pageMs(clock.nowMs()) * (0.7 + 0.6 * random.next()))
  for (let i = 0; i < 1_800; i++) clock.after((1_000 * i) / 30, () => page(i))
  const call = (ms: number): void => {
    const again = () => clock.after(100, () => call(ms))
    if (clock.nowMs() < 60_000) askBatch('batch', '/batch', () => ms, again)
  }
  for (let i = 0; i < calls; i++)
    clock.after(10_000 + i, () => call(callMs * (0.8 + 0.4 * random.next())))
  while (clock.step()) wasFull ||= gate.model.judge.isFull
  return { refused: [...refused], wasFull }
}

const OPEN = { refused: [], wasFull: false }

t.test(
  'a batch client that overfills one server gets no client of a slow one refused',
  async (t) => {
    const pageMs = (nowMs: number): number => (nowMs < 25_000 ? 60 : 1_500)
    for (const calls of [12, 200]) t.same(runSite(1_000, pageMs, calls, 1_000), OPEN)
    t.same(
      runSite(1_000, pageMs, 40, 200),
      { refused: ['batch'], wasFull: true },
      'with evidence of a trial',
    )
  },
)

t.test('a slow dependency that fills the slots after a start closes no gate', async (t) => {
  const pageMs = (nowMs: number): number => (nowMs < 2_000 || nowMs > 32_000 ? 60 : 2_000)
  for (const slots of [44, 46, 48, 50]) t.same(runSite(slots, pageMs), OPEN)
  const stallMs = (nowMs: number): number => (nowMs < 2_000 || nowMs > 8_000 ? 60 : 3_000)
  for (const slots of [32, 44, 56]) t.same(runSite(slots, stallMs), OPEN, 'a short, deep stall')
})

t.test('a wait for the owner of a worker is not reported as a wait for a slot', async (t) => {
  const reported = Promise.withResolvers<number>()
  const gates = new ShardGates((events) => {
    for (const [type, id] of events) if (type === 'queued') reported.resolve(id)
  })
  const view = gates.viewOf(GATE)
  view.state = { ...view.state, allowance: 2 }
  const route = { gates, name: '/*', targetMs: 1, clientOf: () => '' } as unknown as GatedRoute
  const holder = { onAdmitted() {}, onRefused() {} }
  for (const awaitsSlot of [false, true]) {
    const ticket = new GateTicket(route, view, { method: 'GET', target: '/' } as RequestHead, '')
    ticket.enter(holder, undefined)
    ticket.onQueued(holder, awaitsSlot)
    t.teardown(() => ticket.onEnd(499))
  }
  t.equal(await reported.promise, 2)
})

t.test('a surge does not swamp a thread that responds in batches', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = seededRandom(seed)
    const clock = new VirtualClock()
    const gate = new LatencyGate(clock, 1_000)
    const arrived: GateEntry[] = []
    let [isBusy, largest, refused] = [false, 0, 0]
    // A turn of the event loop runs all tasks that have arrived, and then writes their responses.
    const turn = (): void => {
      if (isBusy || arrived.length === 0) return
      const batch = arrived.splice(0)
      isBusy = true
      largest = Math.max(largest, batch.length)
      clock.after(batch.length * (50 + 50 * random.next()), () => {
        isBusy = false
        for (const entry of batch) gate.answered(entry, clock.nowMs() - entry.sinceMs)
      })
    }
    const onDecided = (isAdmitted: boolean, entry: GateEntry): void => {
      if (isAdmitted) arrived.push(entry)
      else refused++
    }
    const kinds = ['/work', '/*']
    const enter = () => gate.enter({ priority: 'normal', client: '', kinds, onDecided })
    for (let ms = 0; ms < 9_000; ms += ms < 1_200 ? 120 : 10) clock.after(ms, enter)
    while (clock.step()) turn()
    // A thread that runs 40 such tasks in one turn counts as blocked.
    t.ok(refused > 0 && largest < 40, `${refused} refusals, and a batch of ${largest}`)
  }
})

t.test('a flood of new addresses fills no memory, and pushes out no known client', async (t) => {
  const clients = new ClientWeights()
  for (let i = 0; i < 2; i++) clients.charge('known', 10)
  for (let i = 0; i < 100_000; i++) {
    clients.charge(`new ${i}`, 10)
    clients.age(i / 10)
  }
  t.ok(clients.known.size <= 10_000)
  t.ok(clients.classOf('known') < NEW)
})

t.test('a flood of new paths pushes out no known kind', async (t) => {
  const kinds = new RequestKinds()
  const respond = (path: string): string => {
    const request = { kinds: [...kindsOfPath('GET', path, '/*'), '/*'] }
    const kind = kinds.begin(request)
    kinds.teach(request, kind, (each) => each.addBase(10))
    kinds.end(request)
    return kind.name
  }
  for (let i = 0; i < 4; i++) respond(`/api/search/${i}?q=${i}`)
  const letters = (n: number) => String(n).replace(/\d/g, (digit) => 'abcdefghij'[Number(digit)]!)
  for (let i = 0; i < 20_000; i++) respond(`/blog/${letters(i)}`)
  t.equal(respond('/api/search/7?q=x'), 'GET /api/search/*?q=* at /*')
  t.equal(respond('/blog/unseen'), 'GET /blog… at /*')
})

t.test('requests that get no response do not keep a known queue closed', async (t) => {
  const clock = new VirtualClock()
  const gate = new LatencyGate(clock, 1_000)
  const decisions: boolean[] = []
  const onDecided = (isAdmitted: boolean): void => void decisions.push(isAdmitted)
  const request = {
    priority: 'normal',
    client: '',
    kinds: ['/'],
    key: 'a',
    queue: 'a',
    onDecided,
  } as const
  const burst = Array.from({ length: 8 }, () => gate.enter(request, true))
  for (const [i, entry] of burst.entries()) gate.answered(entry, 100, 100 * i)
  for (let i = 0; i < 5; i++) gate.enter(request, true)
  gate.enter(request)
  t.same(decisions, [], 'the queue stands')
  while (decisions.length === 0) clock.step()
  t.same(decisions, [true])
  t.ok(clock.nowMs() < 4_000)
})

t.test('an open limit doubles while a few quick responses pass many slow requests', async (t) => {
  const gates = taught()
  const clock = gates.clock as VirtualClock
  const { gate } = gates.gateOf(GATE)
  const enter = (wasSent: boolean): GateEntry =>
    gate.enter({ priority: 'normal', client: '', kinds: ['/*'], onDecided() {} }, wasSent)
  enter(true)
  clock.runUntil(100)
  const sent = Array.from({ length: 10 }, () => enter(true))
  enter(false)
  // One response ends the silence, but not the round trip.
  clock.runUntil(300)
  gate.answered(sent[0]!, 200)
  for (let i = 0; i < 30; i++) enter(false)
  t.equal(gate.model.inFlight.all.size, 10)
  clock.runUntil(700)
  const { size } = gate.model.inFlight.all
  t.ok(size >= 20, `${size} are in flight`)
})
