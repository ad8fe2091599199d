import t from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import type { LoadVector } from '../../src/gossip/types.ts'
import { Drain, type DrainDeps } from '../../src/node/drain.ts'
import { UnreportedWorkers } from '../../src/node/placement/affinities.ts'
import { Gate } from '../../src/node/placement/gate.ts'
import { Placer } from '../../src/node/placement/placer.ts'
import { log } from '../helpers/log.ts'
import { candidate } from '../placement/loads.ts'

/** Drains workers that use these percentages of a core, while no report arrives. Returns those of each node. */
async function drain(works: number[], loads: Partial<LoadVector>[]): Promise<number[][]> {
  const meta = { hostPorts: [1], incarnation: 1 }
  const members = loads.map((load, i) => ({
    ...candidate(`${i}`, load),
    role: 'node',
    state: 'alive',
    meta,
  }))
  const member = (id: string) => members[Number(id)]!
  const unreportedWorkers = new UnreportedWorkers((id) => member(id).load)
  const membership = { members: () => members, member }
  const gate = new Gate({
    membership,
    unreportedWorkers,
    doubtOf: () => undefined,
    onlyWarns: () => false,
    clock: realWorld.clock,
  } as never)
  const placer = new Placer(
    {
      membership,
      gate,
      affinities: { prepare: async () => undefined, of: () => undefined },
      unreportedWorkers,
      world: realWorld,
    } as unknown as ConstructorParameters<typeof Placer>[0],
    { node: 'self', candidates: () => 3, mayStandBy: () => false },
  )
  const open = new Map(works.map((work, i) => [{ class: 'c', key: `${i}` }, work]))
  const received = loads.map((): number[] => [])
  const move = async (id: WorkerId, to: string): Promise<void> => {
    received[Number(to)]!.push(open.get(id)!)
    open.delete(id)
  }
  const deps = {
    open: {
      all: () => Array.from(open.keys(), (id) => ({ id })),
      has: (id: WorkerId) => open.has(id),
    },
    mover: { isMoving: () => false, closeUndeclared: async () => false, move },
    jobs: { drain: async () => [] },
    placer,
    log,
    world: realWorld,
  } as unknown as DrainDeps
  const workOf = (id: WorkerId) => ({ cpu: open.get(id)! / 100, loop: open.get(id)! / 100 })
  await new Drain(deps, { node: 'self', concurrency: () => 4, workOf }).run(() => true)
  return received
}

const sum = (works: number[]): number => works.reduce((a, b) => a + b, 0)

t.test('a drain gives equal nodes equal work', async (t) => {
  t.same((await drain([10, 10, 40, 10, 10], [{}, {}])).map(sum), [40, 40])
})

t.test('a drain gives a larger node more work', async (t) => {
  const nodes = await drain(Array<number>(9).fill(10), [{ cpuCapacity: 1 }, { cpuCapacity: 0.5 }])
  const [large, small] = nodes.map(sum)
  t.ok(large! >= 60 && small! > 0, `${large} and ${small}`)
})

t.test('a drain spreads idle workers by their number', async (t) => {
  const nodes = await drain(Array<number>(20).fill(0), [{}, {}])
  t.same(
    nodes.map(({ length }) => length),
    [10, 10],
  )
})
