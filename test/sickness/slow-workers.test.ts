/** A node whose workers are slow finds out whether that is due to the node, or to those workers. */
import t from 'tap'
import { Gate } from '../../src/node/placement/gate.ts'
import { Checkup } from '../../src/sickness/checkup.ts'
import { decodeReport, encodeReport } from '../../src/sickness/report.ts'
import { ROUND_MS } from '../../src/sickness/verdict.ts'

const MEMBERS = [
  { id: 'n1', role: 'node', host: 'n1' },
  { id: 'n2', role: 'node', host: 'n2' },
  { id: 'f1', role: 'front', host: 'f1' },
] as const
const WELL = { sickness: undefined, isInService: true, release: 'same', answersProbes: true }
const ROOM = { cores: 1, bytes: 0 }
const CONDITION = { release: 'same', isExcused: false, mustStay: undefined, isDrained: false }
const [QUICK_MS, SLOW_MS, FIRST_WORKERS] = [5, 450, 14]

/** The time of the worker that has come to n2 as that number. Undefined: it has no work. */
type Plan = (number: number, second: number) => number | undefined

/**
 * n2 begins with 14 workers. From the tenth second on, n1 gives it a further worker in each round in which its gate allows
 * that, until n2 has `workersMax`. Returns the seconds of those moves, and the seconds in which n2 is in doubt.
 */
function run(seconds: number, plan: Plan, workersMax = 24) {
  const checkups = new Map<string, Checkup>(MEMBERS.map((self) => [self.id, new Checkup(self)]))
  const result = { moves: [] as number[], doubts: [] as number[] }
  let [nowMs, serial, workers] = [0, 0.5, FIRST_WORKERS]
  const meta = { hostPorts: [1], incarnation: 1 }
  const gate = new Gate({
    membership: { member: () => ({ state: 'alive', meta, load: { workers } }) },
    unreportedWorkers: { count: () => 0 },
    doubtOf: (node: string, name: string, count: number) =>
      checkups.get('n1')!.doubtOf(node, nowMs, name, count),
    isPathSlow: () => false,
    onlyWarns: () => false,
    clock: { nowMs: () => nowMs },
  } as never)
  const serve = (node: string, unit: number, ms: number | undefined): void => {
    if (ms === undefined) return
    const outcome = { id: serial++, unit, ms, result: 'done' } as const
    checkups.get(node)!.observe([{ ...outcome, kind: 'turns of room' }])
    checkups.get('f1')!.observe([{ ...outcome, kind: 'requests for room' }], node)
  }
  for (; nowMs < 1_000 * seconds; nowMs += ROUND_MS) {
    const second = nowMs / 1_000
    for (let i = 0; i < 20; i++) serve('n1', 1_000 + i, QUICK_MS)
    for (let i = 0; i < workers; i++) serve('n2', i, plan(i, second))
    for (const [id, checkup] of checkups) {
      const others = MEMBERS.filter((other) => other.id !== id).map((one) => ({ ...one, ...WELL }))
      const condition = { ...CONDITION, movable: 0, workers, work: ROOM, spare: ROOM }
      const { reports, probe } = checkup.round(others, condition, nowMs)
      for (const [to, report] of reports)
        checkups.get(to)!.hear(id, decodeReport(encodeReport(report))!, nowMs)
      if (probe !== undefined) checkup.probed(probe, 1, nowMs)
    }
    if (checkups.get('n2')!.doubtOf('n2', nowMs) !== undefined) result.doubts.push(second)
    if (second >= 10 && workers < workersMax && gate.standingOf('n2', 'room').grade === 'good') {
      workers++
      result.moves.push(second)
    }
  }
  return result
}

const slowCustomer: Plan = (number) => (number < FIRST_WORKERS ? SLOW_MS : QUICK_MS)

t.test('the doubt ends when further workers are quick, although most are slow', async (t) => {
  const { moves, doubts } = run(120, slowCustomer)
  t.equal(moves.length, 10)
  t.ok(doubts.at(-1)! < 20, `it ends after ${doubts.at(-1)} s`)
})

t.test('further workers without work do not keep the doubt up', async (t) => {
  const { doubts } = run(120, (number, second) =>
    number === 14 || number === 15 ? undefined : slowCustomer(number, second),
  )
  t.ok(doubts.at(-1)! < 30, `it ends after ${doubts.at(-1)} s`)
})

t.test('one more slow worker does not bring the doubt back', async (t) => {
  const { doubts } = run(60, (number, second) =>
    number === 23 ? SLOW_MS : slowCustomer(number, second),
  )
  t.ok(doubts.at(-1)! < 20)
})

t.test('a slow node stays in doubt, and is tested ever more rarely', async (t) => {
  const { moves, doubts } = run(600, () => SLOW_MS)
  t.same(moves.map(Math.floor), [10, 75, 157, 320])
  t.equal(doubts.length, 2 * (600 - doubts[0]!))
})

t.test('a single quick worker does not clear a slow node', async (t) => {
  const { moves, doubts } = run(60, (number) => (number === 14 ? QUICK_MS : SLOW_MS))
  t.equal(moves.length, 2)
  t.equal(doubts.length, 2 * (60 - doubts[0]!))
})

t.test('a node that was cleared is in doubt again when it becomes slow', async (t) => {
  const { doubts } = run(70, (number, second) =>
    second < 60 ? slowCustomer(number, second) : SLOW_MS,
  )
  t.ok(doubts.find((second) => second > 20)! <= 62)
})
