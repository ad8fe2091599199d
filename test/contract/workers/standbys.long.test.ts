/** Copies of workers on other nodes. */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

class Bank extends Scripted {
  static override readonly schema = ['CREATE TABLE entries(paper)']
}

const app = await ScriptedCluster.start(t, {
  nodes: 3,
  workers: { bank: Bank, pinned: Scripted },
  config: { classes: { bank: { standby: 1 }, pinned: { standby: 1, pin: ['n1', 'n2'] } } },
})

t.test('a standby is where its class may be, and ends with its worker', async (t) => {
  const workers = Array.from({ length: 8 }, () => app.worker('pinned'))
  await Promise.all(workers.map((worker) => worker.add()))
  for (const worker of workers) {
    await worker.shows('standby', /^n/)
    const { node, standby } = await worker.info()
    t.same([node, standby!].toSorted(), ['n1', 'n2'])
  }
  await workers[0]!.command('delete')
  await until('nothing is left', () =>
    workers[0]!.stored().then(
      () => false,
      (error) => /WORKER_UNKNOWN/.test(error),
    ),
  )
})

t.test('a lost standby is replaced, and takes over without reading the store', async (t) => {
  const worker = app.worker('bank')
  const book = (bytes: number) =>
    worker.run((self, bytes) => {
      self.sql`INSERT INTO entries VALUES (randomblob(${bytes}))`
      return [
        self.add(),
        ...self.sql`SELECT count(*) n, (SELECT * FROM pragma_integrity_check) ok FROM entries`,
      ]
    }, bytes)
  for (let i = 0; i < 2; i++) await book(2_000_000)
  await worker.shows('standby', /^n/)
  const { node, standby, diskBytes } = await worker.info()
  t.ok(Number(diskBytes) > 0)
  const third = app.cluster.nodeIds.find((id) => id !== node && id !== standby)
  await app.cluster.post(`/api/nodes/${standby}/cordon`)
  await app.crash(standby)
  await worker.shows('standby', third)
  for (let i = 0; i < 20; i++) await book(3_000)

  // What a load would find from now on: nothing.
  const store = new DatabaseSync(join(app.cluster.dir, 'aries.db'), { timeout: 30_000 })
  store.exec('DELETE FROM aries_sections')
  store.close()
  await app.cluster.kill(node)
  await worker.shows('node', third)
  t.same(await book(0), [23, { n: 23, ok: 'ok' }])
})
