import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { Board, BoardWriter, SLOTS_MAX } from '../../src/front/balance/board.ts'
import {
  balancedRequest,
  RequestChooser,
  RouteHistory,
} from '../../src/placement/request-chooser.ts'
import { IDLE, log, node } from './stubs.ts'

const POOL = { poolPort: 1 }

const request = balancedRequest(new RouteHistory())

/** A writer, and a reader as another thread has it: over the same buffer. */
function make() {
  const board = new Board()
  const writer = new BoardWriter({ board, log })
  const read = new Board(board.buffer)
  const { prices } = read
  const chooser = new RequestChooser(
    { random: seededRandom(3), prices },
    { capacity: SLOTS_MAX },
    { candidates: 3, inFlightMax: 1_000, slowStartMs: 1 },
  )
  const choose = (): number => chooser.choose(prices.open, prices.openCount[0]!, request, 0)
  const marginal = (slot: number): number => chooser.marginal(slot, prices)
  return { writer, read, chooser, choose, marginal }
}

t.test(
  'a node is crowded when its workers need their thread and other cores are free',
  async (t) => {
    const { writer, read } = make()
    const at = (loop: number, cpu: number): boolean => {
      writer.refresh([node('n1', { load: { ...IDLE, loop, cpu, cpuCapacity: 8 } }, POOL)], 0)
      return read.isCrowded(0)
    }
    t.same([at(0.5, 1), at(0.95, 1.5), at(0.95, 7), at(0.1, 1)], [false, true, false, false])
  },
)

t.test('a node that is missing in the news has left', async (t) => {
  const { writer, read } = make()
  const members = [node('n1', {}, POOL), node('n2', {}, POOL)]
  writer.refresh(members, 0)
  writer.refresh([members[0]!], 50)
  t.equal(read.state(1), 'left')
  t.equal(read.prices.openCount[0], 1)
  writer.refresh(members, 100)
  t.equal(writer.views(members)[1]!.slot, 1, 'it keeps its slot')
  t.equal(read.state(1), 'alive')
})

t.test('a node whose connections failed repels, for a while', async (t) => {
  const { writer, choose } = make()
  const members = [node('n1', {}, POOL), node('n2', { load: { ...IDLE, cpu: 0.5 } }, POOL)]
  writer.refresh(members, 0)
  t.equal(choose(), 0, 'the idle one')
  writer.failed('n1', 0)
  writer.refresh(members, 10)
  t.equal(choose(), 1)
  writer.refresh(members, 20_000)
  t.equal(choose(), 0)
})

t.test('own requests count until the news of the load includes them', async (t) => {
  const { writer, chooser, choose, marginal } = make()
  const told = (loadAgeMs: number, requests: number) =>
    ['n1', 'n2'].map((id) => node(id, { loadAgeMs, load: { ...IDLE, requests } }, POOL))
  writer.refresh(told(0, 0), 0)
  const idle = marginal(0)
  for (let i = 0; i < 50; i++) chooser.sent(0, request, 0)
  t.ok(marginal(0) > idle)
  t.equal(choose(), 1)
  writer.refresh(told(50, 0), 50)
  t.ok(marginal(0) > idle, 'the same news, older')
  writer.refresh(told(0, 0), 100)
  t.equal(marginal(0), idle, 'news that already has them')
})

t.test('a node whose load is unknown is used only when all are', async (t) => {
  const { writer, choose, read } = make()
  const fresh = node('n1', { load: undefined }, POOL)
  writer.refresh([fresh], 0)
  t.equal(choose(), 0)
  writer.refresh([fresh, node('n2', {}, POOL)], 0)
  t.equal(read.prices.openCount[0], 1)
  t.equal(choose(), 1)
})
