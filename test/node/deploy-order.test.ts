import { setImmediate as tick } from 'node:timers/promises'
import t from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import { DeployMoves, Stop } from '../../src/node/deploy/deploy-moves.ts'
import type { HostProcess } from '../../src/node/processes/host-process.ts'
import { OpenWorkers } from '../../src/node/processes/open-workers.ts'
import { until } from '../helpers/until.ts'

const workers = { get: () => undefined, isBusy: (name: string) => name === 'order/busy' }
const hostOf = (generation: number) => ({ generation, port: 1, workers }) as unknown as HostProcess
const [OLD, NEW] = [hostOf(1), hostOf(2)]
const hosts = {
  stopsFirst: () => false,
  siblings: (host: HostProcess) => [host],
  successor: () => NEW,
}

/** The keys of the workers in the order of their moves. */
async function orderOf(run: (moves: DeployMoves) => Promise<unknown>): Promise<string[]> {
  const open = new OpenWorkers()
  for (const key of ['older', 'busy', 'newer']) open.opened(OLD, { class: 'order', key }, 1)
  const moved: string[] = []
  const moveInto = (host: HostProcess, id: WorkerId): void => {
    moved.push(id.key)
    open.opened(host, id, 2)
  }
  const mover = { moveInto, isMoving: () => false, closeUndeclared: () => false }
  const init = {
    concurrency: () => 1,
    isHurried: () => false,
    mayWait: () => false,
    isPaced: () => false,
    isForced: () => false,
    mayDeferTests: () => true,
  }
  await run(new DeployMoves({ open, mover, hosts, world: realWorld } as never, init))
  return moved
}

t.test('workers in use get the other code before idle workers', async (t) => {
  t.same(await orderOf((moves) => moves.these(moves.old(2), NEW)), ['busy', 'older', 'newer'])
})

/** The most moves that a rollback of 100 workers runs at a time. Ten workers hang from the move with the number `hangsFrom` on. */
async function mostMovesOf(hangsFrom: number): Promise<number> {
  let [begun, running, most] = [0, 0, 0]
  const figuresOf = (name: string) =>
    begun >= hangsFrom && /\/9\d$/.test(name)
      ? { cannotMove: 'a turn has run for 2 s', hasLongWork: true }
      : { cannotMove: begun > 0 ? 'it is moving to n1' : undefined, staysFor: 'response' }
  const old = { generation: 1, workers: { ...workers, get: figuresOf } } as unknown as HostProcess
  const open = new OpenWorkers()
  for (let key = 0; key < 100; key++) open.opened(old, { class: 'order', key: `${key}` }, 1)
  const moveInto = async (host: HostProcess, id: WorkerId): Promise<void> => {
    begun++
    most = Math.max(most, ++running)
    await tick()
    running--
    open.opened(host, id, 2)
  }
  const mover = { moveInto, isMoving: () => false, closeUndeclared: () => false }
  const world = { clock: { ...realWorld.clock, nowMs: () => 100 * begun } }
  const init = {
    concurrency: () => 8,
    isHurried: () => true,
    mayWait: () => false,
    isPaced: () => false,
    isForced: () => false,
    mayDeferTests: () => true,
  }
  const moves = new DeployMoves({ open, mover, hosts, world } as never, init)
  await moves.these(moves.old(2), NEW)
  return most
}

t.test('a rollback moves more workers at once only for those with a long turn', async (t) => {
  t.equal(await mostMovesOf(Infinity), 8)
  t.equal(await mostMovesOf(0), 8 + 10)
  t.equal(await mostMovesOf(20), 8 + 10, 'also if the turns begin to hang during the rollback')
})

t.test('a rollback goes on when turns begin to hang in all its places for moves', async (t) => {
  const begun: string[] = []
  const hung = Promise.withResolvers<void>()
  const figuresOf = (name: string) =>
    begun[0] === name ? { cannotMove: 'a turn has run for 2 s', hasLongWork: true } : {}
  const old = { generation: 1, workers: { ...workers, get: figuresOf } } as unknown as HostProcess
  const open = new OpenWorkers()
  for (const key of ['a', 'b']) open.opened(old, { class: 'order', key }, 1)
  const moveInto = async (host: HostProcess, id: WorkerId): Promise<void> => {
    if (begun.push(`order/${id.key}`) === 1) await hung.promise
    open.opened(host, id, 2)
  }
  const mover = { moveInto, isMoving: () => false, closeUndeclared: () => false }
  const init = {
    concurrency: () => 1,
    isHurried: () => true,
    mayWait: () => false,
    isPaced: () => false,
    isForced: () => false,
    mayDeferTests: () => true,
  }
  const moves = new DeployMoves({ open, mover, hosts, world: realWorld } as never, init)
  const moved = moves.these(moves.old(2), NEW)
  await until('the second move passes the first', () => begun.length === 2)
  hung.resolve()
  await moved
  t.equal(moves.count, 2)
})

t.test('slow turns never take all places for moves on the way back', async (t) => {
  const ended = Promise.withResolvers<void>()
  let isSlow = true
  const waits = (name: string): boolean => isSlow && name !== 'order/quick'
  const figuresOf = (name: string) =>
    waits(name) ? { cannotMove: 'a turn has run for 2 s', hasLongWork: true } : {}
  const old = { generation: 1, workers: { ...workers, get: figuresOf } } as unknown as HostProcess
  const open = new OpenWorkers()
  for (const key of [...Array(100).keys(), 'quick'])
    open.opened(old, { class: 'order', key: `${key}` }, 1)
  const moveInto = async (host: HostProcess, id: WorkerId): Promise<void> => {
    if (waits(`order/${id.key}`)) await ended.promise
    open.opened(host, id, 2)
  }
  const mover = { moveInto, isMoving: () => false, closeUndeclared: () => false }
  const init = {
    concurrency: () => 8,
    isHurried: () => true,
    mayWait: () => false,
    isPaced: () => false,
    isForced: () => false,
    mayDeferTests: () => true,
  }
  const moves = new DeployMoves({ open, mover, hosts, world: realWorld } as never, init)
  const moved = moves.these(moves.old(2), NEW)
  await until('the quick worker has moved', () => moves.old(2).length === 100)
  isSlow = false
  ended.resolve()
  await until('all workers have moved', () => moves.old(2).length === 0)
  await moved
  t.equal(moves.count, 101)
})

/** The most canaries of three classes that move at a time. */
async function mostCanariesOf(isBusy: boolean, isPaced: boolean): Promise<number> {
  let [running, most] = [0, 0]
  const open = new OpenWorkers()
  for (const name of ['order', 'room', 'account']) open.opened(OLD, { class: name, key: 'a' }, 1)
  const tryInto = async (host: HostProcess, id: WorkerId): Promise<void> => {
    most = Math.max(most, ++running)
    await tick()
    running--
    open.opened(host, id, 2)
  }
  const deps = {
    open,
    mover: { tryInto, isMoving: () => false },
    hosts: { ...hosts, applicationOf: () => undefined, workerOpenedOrClosed: () => {} },
    pacing: { isBusy: () => isBusy, isOn: () => true },
    world: { clock: { ...realWorld.clock, nowMs: () => 0, after: () => ({ cancel: () => {} }) } },
  }
  const moves = new DeployMoves(deps as never, {
    concurrency: () => 8,
    isHurried: () => false,
    mayWait: () => true,
    isPaced: () => isPaced,
    isForced: () => false,
    mayDeferTests: () => true,
  })
  const classes = moves.old(2).map((worker) => [{ ...worker, wasClosed: false }])
  const host = Object.assign(hostOf(2), { call: async () => [] })
  await moves.canaries(classes, host, { stop: new Stop(), wait: undefined })
  return moves.count === classes.length ? most : 0
}

t.test('a busy node tests one class after another', async (t) => {
  t.equal(await mostCanariesOf(true, true), 1)
  t.equal(await mostCanariesOf(false, true), 3, 'a node with room tests all at once')
  t.equal(await mostCanariesOf(true, false), 3, 'and so does an urgent deploy')
})
