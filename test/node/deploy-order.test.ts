import t from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { DeployMoves, Stop } from '../../src/node/deploy/deploy-moves.ts'
import type { HostProcess } from '../../src/node/processes/host-process.ts'
import { OpenWorkers } from '../../src/node/processes/open-workers.ts'

const workers = { get: () => undefined, isBusy: (name: string) => name === 'order/busy' }
const hostOf = (generation: number) => ({ generation, port: 1, workers }) as unknown as HostProcess
const [OLD, NEW] = [hostOf(1), hostOf(2)]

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
  const hosts = { siblings: (host: HostProcess) => [host], successor: () => NEW }
  const init = { concurrency: () => 1, isHurried: () => false, mayWait: () => false }
  await run(new DeployMoves({ open, mover, hosts } as never, init))
  return moved
}

t.test('workers in use get the other code before idle workers', async (t) => {
  t.same(await orderOf((moves) => moves.all(NEW, new Stop())), ['busy', 'newer', 'older'])
  t.same(await orderOf((moves) => moves.these(moves.old(2), NEW)), ['busy', 'older', 'newer'])
})
