/** `copies: auto` with programs that each seed draws anew. `SEEDS=100` draws more. */
import t from 'tap'
import { seededRandom } from '../../../src/base/world.ts'
import { COPY_BYTES, type Program, type Run, run, type Scene } from './model.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 3)
const ANY = Number.POSITIVE_INFINITY

type Draw = (from: number, to: number) => number

t.setTimeout(SEEDS * 120_000)

const mean = (values: number[]): number => values.reduce((sum, n) => sum + n, 0) / values.length
const most = ({ copies }: Run): number => Math.max(...copies)
const rate = ({ answers }: Run, from: number, to: number): number => mean(answers.slice(from, to))
/** From second 60 until second 150. */
const peak = (usual: number, high: number) => (second: number) =>
  second >= 60 && second < 150 ? high : usual
const from = (at: number, before: number, after: number) => (second: number) =>
  second < at ? before : after

/** `expect` returns what has to hold, by its words. */
function always(
  name: string,
  sceneOf: (draw: Draw) => Scene,
  expect: (result: Run, scene: Scene, fixed: (copies: number) => Run) => Record<string, boolean>,
): void {
  const faults = Array.from({ length: SEEDS }, (_, i) => i + 1).flatMap((seed) => {
    const random = seededRandom(1_000 * name.length + seed)
    const scene = sceneOf((low, high) => low * (high / low) ** random.next())
    const result = run(scene, seed)
    const changes = result.copies.flatMap((n, at, all) => (n === all[at - 1] ? [] : `${at}:${n}`))
    return Object.entries(expect(result, scene, (fixed) => run({ ...scene, fixed }, seed)))
      .filter(([, holds]) => !holds)
      .map(([words]) => `seed ${seed}: ${words}; ${JSON.stringify(scene)}; ${changes.join(' ')}`)
  })
  t.same(faults, [], name)
}

const serial = (draw: Draw): Program => ({
  width: 1,
  waitMs: draw(15, 80),
  spread: draw(0.02, 0.6),
  startMs: draw(100, 1_200),
})
const querying = (draw: Draw): Program => ({ ...serial(draw), waitMs: 0, queryMs: draw(10, 50) })

for (const queuesItself of [false, true])
  always(
    `a serial server follows its clients up and down${queuesItself ? ', although it queues them itself' : ''}`,
    (draw) => {
      const usual = Math.round(draw(1, 3))
      return {
        program: { ...serial(draw), queuesItself },
        clients: peak(usual, 4 * usual),
        seconds: 230,
      }
    },
    (result, { clients }, fixed) => ({
      'it answers as the best number':
        rate(result, 120, 150) >= 0.9 * rate(fixed(clients!(60)), 120, 150),
      'it has hardly more copies than clients': most(result) <= clients!(60) + 1,
      'idle copies end': result.copies.at(-1)! <= clients!(0),
    }),
  )

always(
  'a serial server keeps up with requests that come whatever happens',
  (draw) => {
    const program = serial(draw)
    const usual = (draw(0.4, 1.2) * 1_000) / program.waitMs!
    return { program, perSecond: peak(usual, 4 * usual), seconds: 400 }
  },
  (result, { perSecond }) => ({
    'it answers all': rate(result, 60, 150) >= 0.93 * perSecond!(60),
    'idle copies end': mean(result.copies.slice(-30)) <= 3,
  }),
)

always(
  'a server whose first answer is slow grows under a load that never changes',
  (draw) => ({ program: { ...serial(draw), coldMs: 1_500 }, clients: () => 6, seconds: 80 }),
  (result) => ({ 'it has a copy for each client': result.copies.at(-1)! >= 5 }),
)

for (const [name, width, waitMs] of [
  ['a serial server that computes', 1, 0],
  ['Node with one busy core', ANY, 20],
] as const)
  always(
    `${name} gets a copy for each core`,
    (draw) => ({
      program: { width, waitMs, cpuMs: draw(10, 40), spread: draw(0.05, 0.6) },
      cores: Math.round(draw(1, 4)),
      clients: () => 32,
      seconds: 80,
    }),
    (result, { cores }) => ({
      'it has no more': most(result) === cores && result.copies.at(-1) === cores,
    }),
  )

always(
  'an asynchronous server with slow answers keeps one copy',
  (draw) => ({
    program: { width: ANY, cpuMs: 0.2, waitMs: draw(300, 20_000), spread: draw(0.02, 1) },
    ...(draw(1, 4) < 2 ? { clients: peak(10, 60) } : { perSecond: peak(5, 40) }),
    seconds: 200,
  }),
  ({ copies }) => ({
    'at most one try is in vain':
      copies.filter((n, at) => n > (copies[at - 1] ?? 1)).length <= 1 && copies[60] === 1,
  }),
)

always(
  'answers of many seconds that begin to arrive add no copy',
  (draw) => ({
    program: { width: ANY, waitMs: draw(5_000, 30_000), spread: draw(0.02, 0.5) },
    perSecond: () => 5,
    seconds: 100,
  }),
  (result) => ({ 'it has one copy': most(result) === 1 }),
)

always(
  'the tries end for an asynchronous server that has become slower for good',
  (draw) => ({
    program: { width: ANY, waitMs: draw(100, 300), spread: draw(0.02, 0.2) },
    slowness: from(60, 1, draw(3, 6)),
    clients: () => 10,
    seconds: 3_000,
  }),
  ({ copies }) => ({ 'it has one copy': copies.slice(1_200).every((n) => n === 1) }),
)

always(
  'a server with several workers gets copies by their number',
  (draw) => {
    const width = Math.round(draw(2, 6))
    const program = { ...serial(draw), waitMs: draw(50, 200), width, threads: width }
    return { program, clients: peak(width, 4 * width), seconds: 220 }
  },
  (result, _, fixed) => ({
    'it answers nearly as the best number':
      rate(result, 120, 150) >= 0.9 * rate(fixed(4), 120, 150),
    'it has about four': result.copies[149]! <= 6,
    'idle copies end': result.copies.at(-1)! <= 2,
  }),
)

always(
  'a program that is slow to load grows, and keeps its copies through a pause',
  (draw) => ({
    program: { ...serial(draw), startMs: draw(8_000, 15_000) },
    clients: peak(1, 4),
    seconds: 240,
  }),
  (result) => ({ 'it has four in the end': result.copies.at(-1) === 4 }),
)

for (const [name, load] of [
  ['clients that wait', { clients: peak(2, 8) }],
  ['requests that come whatever happens', { perSecond: peak(10, 110), patienceMs: 600_000 }],
] as const)
  always(
    `a serial database leaves one copy, with ${name}`,
    (draw) => ({ program: querying(draw), queries: () => 1, ...load, seconds: 300 }),
    (result) => ({
      'at most one is too many': most(result) <= 2,
      'not for long': mean(result.copies) <= 1.25,
    }),
  )

always(
  'the copies that a swamped database seems to need do not stay',
  (draw) => ({
    program: querying(draw),
    queries: () => 1,
    perSecond: peak(10, 110),
    patienceMs: draw(5_000, 60_000),
    seconds: 400,
  }),
  (result) => ({ 'they do not add up': mean(result.copies) <= 2 }),
)

always(
  'traffic that changes during the tries adds no copies behind a serial database',
  (draw) => {
    const counts = Array.from({ length: 100 }, () => Math.round(draw(1, 20)))
    const everyS = draw(3, 12)
    const clients = (second: number): number => counts[Math.floor(second / everyS)]!
    return { program: querying(draw), queries: () => 1, clients, seconds: 300 }
  },
  (result) => ({ 'they do not add up': most(result) <= 3 && mean(result.copies) <= 2 }),
)

always(
  'three nodes gain nothing by taking a serial database from each other',
  (draw) => ({
    program: querying(draw),
    queries: () => 1,
    nodes: 3,
    clients: () => 24,
    seconds: 400,
  }),
  (result) => ({
    'they do not add up': most(result) <= 3 && mean(result.copies.slice(200)) <= 1.5,
  }),
)

always(
  'three nodes grow together',
  (draw) => ({ program: serial(draw), nodes: 3, clients: () => 12, seconds: 90 }),
  (result, _, fixed) => ({
    'they answer as the best number': rate(result, 70, 90) >= 0.9 * rate(fixed(4), 70, 90),
  }),
)

always(
  'copies come when the limit of the database lifts',
  (draw) => ({
    program: querying(draw),
    queries: from(draw(20, 100), 1, ANY),
    clients: () => 4,
    seconds: 300,
  }),
  (result) => ({ 'it has four in the end': result.copies.at(-1) === 4 }),
)

always(
  'copies end when the database becomes the limit',
  (draw) => ({
    program: querying(draw),
    queries: from(60, ANY, 1),
    clients: () => 12,
    seconds: 400,
  }),
  (result) => ({ 'at most one is too many': mean(result.copies.slice(300)) <= 2.2 }),
)

always(
  'copies stay within the memory and their limit',
  (draw) => ({
    program: serial(draw),
    clients: () => 12,
    copiesMax: 5,
    memoryBytes: from(70, 100 * COPY_BYTES, draw(1, 5.9) * COPY_BYTES),
    seconds: 200,
  }),
  (result, { memoryBytes }) => ({
    'it reaches the limit': most(result) === 5,
    'a push has room': result.copies
      .slice(100)
      .every((n) => n === Math.max(1, Math.floor(memoryBytes!(100) / (2 * COPY_BYTES)))),
  }),
)

always(
  'a program whose second copy cannot start is tried ever more rarely',
  (draw) => ({ program: { ...serial(draw), startsOnce: true }, clients: () => 4, seconds: 600 }),
  (result) => ({ 'it has one copy': most(result) <= 2 && mean(result.copies) <= 1.01 }),
)
