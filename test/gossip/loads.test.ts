/** How loads are kept, shortened and passed on. */
import t from 'tap'
import { Board, LOAD_AGE_MS_MAX, toLoadNews } from '../../src/gossip/board.ts'
import { Reader, Writer } from '../../src/gossip/bytes.ts'
import { figuresOf, loadOf, readRow, rowBoot, writeRow } from '../../src/gossip/load-row.ts'
import type { LoadNews } from '../../src/gossip/packet.ts'
import { Bench, BOOT, claim, LOAD } from './helpers.ts'

function news(id: string, seq: number, ageMs: number, change: Partial<LoadNews> = {}): LoadNews {
  return { id, boot: 1, seq, ageMs, urgency: 0, load: LOAD, ...change }
}

function windowOf(board: Board, nowMs: number): LoadNews[] {
  const rows: LoadNews[] = []
  board.window(nowMs, (row) => rows.push(toLoadNews(row, nowMs)) > 0)
  return rows
}

t.test('the same load through another member keeps its age', async (t) => {
  const board = new Board()
  board.record(news('a', 1, 100), 1_000)
  board.record(news('a', 1, 40), 1_000)
  t.equal(board.ageMs('a', 1_000), 100)
  board.record(news('a', 1, 130), 1_000)
  t.equal(board.ageMs('a', 1_000), 130)
})

t.test('a window has urgent rows first, then the freshest, with their ages of now', async (t) => {
  const board = new Board()
  board.record(news('old', 1, 500), 1_000)
  board.record(news('fresh', 1, 10), 1_000)
  board.record(news('urgent', 1, 900, { urgency: 2 }), 1_000)
  board.record(news('stale', 1, LOAD_AGE_MS_MAX), 1_000)
  const first = windowOf(board, 1_050)
  t.same(
    first.map(({ id, ageMs, urgency }) => [id, ageMs, urgency]),
    [
      ['urgent', 950, 1],
      ['fresh', 60, 0],
      ['old', 550, 0],
    ],
  )
  windowOf(board, 1_050)
  t.equal(windowOf(board, 1_050)[0]?.id, 'fresh', 'urgency wears off')
})

const CAPACITY = {
  cpu: LOAD.cpuCapacity,
  memoryBytes: LOAD.memoryBytesMax,
  requests: LOAD.requestsMax,
  connections: LOAD.connectionsMax,
}
const ROW = {
  index: 2,
  boot: rowBoot(BOOT),
  seq: 3_000,
  ageMs: 40.9,
  figures: figuresOf(LOAD, CAPACITY),
}

t.test('a row is short, and keeps its figures except for rounding', async (t) => {
  const writer = new Writer(100)
  writer.begin(100)
  writeRow(writer, ROW)
  const bytes = writer.bytes()
  t.ok(bytes.length <= 20, `${bytes.length} bytes`)
  const { figures, ...rest } = readRow(new Reader(bytes))
  t.strictSame(rest, { index: 2, boot: rowBoot(BOOT), seq: 3_000, ageMs: 40 })
  const load = loadOf(figures, CAPACITY, LOAD)
  const within = (name: keyof typeof LOAD, part: number, of: number): void => {
    const off = Math.abs((load[name] as number) - (LOAD[name] as number))
    t.ok(off <= part * of, `${name} is off by ${off}`)
  }
  within('cpu', 1 / 399, LOAD.cpuCapacity)
  within('memoryBytes', 1 / 400, LOAD.memoryBytesMax)
  within('loop', 1 / 400, 1)
  within('ioBytesPerSecond', 0.05, LOAD.ioBytesPerSecond)
  within('lagMs', 0.05, LOAD.lagMs)
  const { requests, connections, workers, classes, requestsMax, connectionsMax } = LOAD
  t.match(load, { requests, connections, workers, classes, requestsMax, connectionsMax })
})

t.test('limits invalid figures', async (t) => {
  const writer = new Writer(100)
  writer.begin(100)
  const odd = { ...LOAD, cpu: 1e9, memoryBytes: -1, loop: Number.NaN, lagMs: Infinity }
  writeRow(writer, { ...ROW, figures: figuresOf(odd, { ...CAPACITY, cpu: 0 }) })
  const { figures } = readRow(new Reader(writer.bytes()))
  t.match(figures, { cpu: 0, memory: 0, loop: 0 })
  t.ok(
    Object.values(loadOf(figures, CAPACITY, undefined))
      .flat()
      .every(Number.isFinite),
  )
})

t.test('a row counts for the map, the life and the capacity that it speaks of', async (t) => {
  const onMessage = (about: {
    mapHash?: string
    boot?: number
    capacity?: typeof CAPACITY
    seq?: number
  }): number | undefined => {
    const { mapHash, boot = BOOT, capacity = CAPACITY, seq = ROW.seq } = about
    const made = new Bench(5)
    const meta = { ...claim('n3').meta, ...('capacity' in about ? {} : { capacity }) }
    const packet = { claims: [claim('n3', { meta })] }
    made.hear('n2', packet)
    const rows = [{ ...ROW, boot: rowBoot(boot), seq }]
    made.hear('n2', { rows }, BOOT, true, mapHash === undefined ? {} : { map: { mapHash } })
    return made.core.member('n3', made.nowMs)?.load?.requests
  }
  t.equal(onMessage({}), LOAD.requests)
  t.equal(onMessage({ mapHash: '0011223344556677' }), undefined, 'places of another map')
  t.equal(onMessage({ boot: BOOT + 1 }), undefined, 'another life')
  t.equal(onMessage({ capacity: CAPACITY }), undefined, 'of a capacity that is not known')
  const made = new Bench(5)
  made.hear('n2', { rows: [{ ...ROW, index: 60_000 }] })
  t.pass('a place that the map does not have')
})

t.test('a window is passed on in short rows, the own load whole', async (t) => {
  const made = new Bench(40)
  made.handle({ type: 'start' })
  made.handle({ type: 'load', load: LOAD })
  for (let i = 2; i <= 40; i++) {
    const meta = { ...claim('n3').meta, capacity: CAPACITY }
    const id = `n${i}`
    const load = { id, boot: BOOT, seq: 1, ageMs: 0, urgency: 0, load: LOAD }
    made.hear(id, { claims: [claim(id, { meta })], loads: [load] })
  }
  const window = made.pass(made.times.gossipIntervalMs).find(({ packet }) => packet.rows?.length)
  t.equal(window?.packet.rows?.length, 39, 'all but ours')
  t.same(
    window?.packet.loads.map(({ id }) => id),
    ['n1'],
  )
})

/** n1 of forty that it knows, with a load; windows and pushes are sent, and nothing else. */
function bench(): Bench {
  const rare = { probeIntervalMs: 1e9, syncIntervalMs: 1e9 }
  const windows = { gossipFanout: 1, gossipIntervalMs: 1_000 }
  const made = new Bench(40, { ...rare, ...windows, pushFanout: 4, pushIntervalMs: 1_000 })
  made.handle({ type: 'start' })
  for (let i = 2; i <= 40; i++) made.hear(`n${i}`)
  made.pass(2e3)
  made.handle({ type: 'load', load: LOAD })
  made.pass(10_000)
  return made
}

/** Who hears the own load alone within a second; a window has that of n2, too. */
function hearers(made: Bench): string[] {
  const about = { id: 'n2', boot: BOOT, ageMs: 0, urgency: 0, load: LOAD }
  made.hear('n2', { loads: [{ ...about, seq: made.nowMs }] })
  return made
    .pass(1_000)
    .filter(({ packet }) => !packet.probe && packet.loads.every(({ id }) => id === 'n1'))
    .map(({ to }) => to)
}

t.test('pushes its load to a few members, and replaces one each time', async (t) => {
  const made = bench()
  const all = new Set<string>()
  let before = hearers(made)
  for (let round = 0; round < 60; round++) {
    made.handle({ type: 'load', load: LOAD })
    const now = hearers(made)
    t.equal(now.length, 4)
    t.equal(now.filter((id) => before.includes(id)).length, 3)
    for (const id of now) all.add(id)
    before = now
  }
  t.ok(all.size > 25, `${all.size} of 39`)
})

t.test('skips dead members, and pushes urgent loads at once', async (t) => {
  const made = bench()
  const [gone] = hearers(made)
  made.hear('n2', { claims: [claim(gone!, { state: 'unreachable' })] })
  // What is said of it is told to it too.
  made.pass(5_000)
  t.notOk(hearers(made).includes(gone!))
  made.handle({ type: 'load', load: { ...LOAD, requests: LOAD.requestsMax } })
  const said = made.pass(made.times.newsIntervalMs)
  const told = said.filter(({ packet }) =>
    packet.loads.some(({ id, load }) => id === 'n1' && load.requests === LOAD.requestsMax),
  )
  t.ok(told.length >= 4)
})
