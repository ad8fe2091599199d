import { setImmediate as tick } from 'node:timers/promises'
import t from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { DeployMoves, Stop } from '../../src/node/deploy/deploy-moves.ts'
import type { HostProcess } from '../../src/node/processes/host-process.ts'
import { OpenWorkers } from '../../src/node/processes/open-workers.ts'

const workers = { get: () => undefined, isBusy: (name: string) => name === 'order/busy' }
const hostOf = (generation: number) => ({ generation, port: 1, workers }) as unknown as HostProcess
const [OLD, NEW] = [hostOf(1), hostOf(2)]
const hosts = { siblings: (host: HostProcess) => [host], successor: () => NEW }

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
  const init = { concurrency: () => 1, isHurried: () => false, mayWait: () => false }
  await run(new DeployMoves({ open, mover, hosts } as never, init))
  return moved
}

t.test('workers in use get the other code before idle workers', async (t) => {
  t.same(await orderOf((moves) => moves.all(NEW, new Stop())), ['busy', 'newer', 'older'])
  t.same(await orderOf((moves) => moves.these(moves.old(2), NEW)), ['busy', 'older', 'newer'])
})

t.test('a rollback moves more workers at once only for those with a long turn', async (t) => {
  const figures = (name: string) => (name.includes('hung') ? { cannotMove: 'a long turn' } : {})
  const old = { generation: 1, workers: { ...workers, get: figures } } as unknown as HostProcess
  const open = new OpenWorkers()
  const keys = ['hung1', 'hung2', 'hung3', ...Array.from({ length: 100 }, (_, i) => `idle${i}`)]
  for (const key of keys) open.opened(old, { class: 'order', key }, 1)
  let [running, most] = [0, 0]
  const moveInto = async (host: HostProcess, id: WorkerId): Promise<void> => {
    most = Math.max(most, ++running)
    await tick()
    running--
    open.opened(host, id, 2)
  }
  const mover = { moveInto, isMoving: () => false, closeUndeclared: () => false }
  const init = { concurrency: () => 8, isHurried: () => true, mayWait: () => false }
  const moves = new DeployMoves({ open, mover, hosts } as never, init)
  t.equal(await moves.all(NEW, new Stop()), keys.length)
  t.equal(most, 8 + 3)
})
