/** What is left of deleted workers, deleted rows and expired replies. */
import t from 'tap'
import { note, Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

class Mortal extends Scripted {
  override stop(reason: string): void {
    note(`${this.key} ${reason}`)
  }

  override webSocketClose(): void {
    note(`${this.key} has lost a client`)
  }
}

/** A worker that starts has an alarm, and so a state. */
const shop = (interleaving: boolean): string => `export default class extends Scripted {
  static interleaving = ${interleaving}
  static idempotency = { ageMs: 3000 }
  static schema = ['CREATE TABLE customers(id INTEGER PRIMARY KEY, address TEXT); CREATE INDEX by_address ON customers(address)']
  start() { this.setAlarm('again', { everyMs: 600000 }) }
}`

const app = await ScriptedCluster.start(t, {
  workers: { mortal: Mortal, blank: Mortal, turns: shop(false), interleaving: shop(true) },
  config: {
    host: { sleepAfterMs: 200 },
    classes: { mortal: { sleepAfterMs: 0 }, blank: { sleepAfterMs: 1_000 } },
  },
})
t.jobs = 20
const keyed = { headers: { 'idempotency-key': 'k' } }

const vanishes = (worker: RemoteWorker): Promise<void> =>
  until(`the store forgets ${worker.path}`, async () => {
    const { workers } = (await app.cluster.get('/api/stored-workers')) as {
      workers: { key: string }[]
    }
    return workers.every(({ key }) => key !== worker.key)
  })

async function isSaved(worker: RemoteWorker, text: string): Promise<boolean> {
  const response = await fetch(
    `${app.cluster.adminUrl('n1')}/api/workers/${worker.path}/checkpoint`,
  )
  if (!response.ok) throw new Error(await response.text())
  return (await response.text()).includes(text)
}

t.test('a worker is deleted with the commit of its turn, and what waits begins anew', async (t) => {
  const worker = app.worker('mortal')
  await worker.run((self) => self.setAlarm(Date.now() + 600_000 * self.add()))
  await t.rejects(worker.run((self) => [self.delete(), JSON.parse('')]))
  t.same(await worker.state(), { n: 1 }, 'a turn that throws deletes nothing')
  const { epoch } = await worker.info()
  const last = worker.run(async (self) => {
    await wait('last turn')
    self.delete()
    return self.add()
  })
  await app.noted('last turn')
  const next = worker.run((self) => [self.state.size, self.getAlarm()])
  await worker.shows('queued', 1)
  app.open('last turn')
  t.same([await last, await next], [2, [0, null]])
  await worker.run((self) => self.delete())
  await vanishes(worker)
  t.equal(await worker.add(), 1)
  await until('it has a later epoch', async () => (await worker.info()).epoch > epoch)
  t.equal(app.notes(`${worker.key} deleted`).length, 2)
})

t.test('clients get the last messages and 4410, also those of a frozen worker', async (t) => {
  const [worker, frozen] = [app.worker('mortal'), app.worker('mortal')]
  const guests = [await worker.connect(), await worker.connect(), await frozen.connect()]
  guests[0]!.say((self) => [self.tell('bye'), self.delete()])
  await frozen.command('freeze')
  await frozen.command('delete')
  for (const guest of guests) t.same(await guest.closed, [4410, 'the worker was deleted'])
  t.same(
    guests.map(({ heard }) => heard),
    [['bye'], ['bye'], []],
  )
  await Promise.all([worker, frozen].map(vanishes))
  t.same(app.notes(`${worker.key} `), [`${worker.key} deleted`], 'no handler saw a client leave')
})

t.test('a worker without a state ends instead of sleeping, and uploads open it again', async () => {
  const worker = app.worker('blank')
  const body = 'x'.repeat(100_000)
  const upload = () => worker.ask(async (_, __, request) => (await request.text()).length, { body })
  // On a slow machine it may end again before an upload arrives, which is refused then.
  await until('both uploads are answered', async () => {
    await worker.run(() => 0)
    await vanishes(worker)
    return (await Promise.all([upload(), upload()])).every(({ body }) => body === '100000')
  })
})

t.test('a repeated request does not delete the next worker with the key', async (t) => {
  const worker = app.worker('mortal')
  const end = () => worker.ask((self) => self.delete(), keyed)
  await end()
  await worker.add()
  t.equal((await end()).headers.get('idempotent-replayed'), 'true')
  t.equal(await worker.add(), 2)
})

for (const name of ['turns', 'interleaving']) {
  t.test(`${name}: a deleted row is erased with its turn, and the next ones soon`, async (t) => {
    const worker = app.worker(name)
    const sql = (text: string) => worker.run((self, text) => void self.sql.exec(text), text)
    const isErased = async (street: string) => !(await isSaved(worker, `${street} Lane`))
    await sql(
      "PRAGMA secure_delete = ON; INSERT INTO customers VALUES (1, 'Ash Lane'), (2, 'Birch Lane')",
    )
    await sql("INSERT INTO customers VALUES (3, 'Cedar Lane'), (4, 'Elm Lane')")
    await sql('DELETE FROM customers WHERE id = 1')
    t.ok(await isErased('Ash'))
    await Promise.all([2, 3].map((id) => sql(`DELETE FROM customers WHERE id = ${id}`)))
    await until('erased', async () => (await isErased('Birch')) && isErased('Cedar'))
    t.notOk(await isErased('Elm'))
    await sql('UPDATE customers SET address = NULL; PRAGMA incremental_vacuum')
    await until('an overwritten value is erased on request', () => isErased('Elm'))
  })

  t.test(`${name}: an expired reply is erased while the worker sleeps`, async (t) => {
    const worker = app.worker(name)
    await worker.ask((self) => self.add() && 'a card', keyed)
    await until('erased', async () => !(await isSaved(worker, 'a card')))
    t.same(await worker.stored(), { n: '1' })
  })

  t.test(`${name}: stored replies do not start a deleted worker`, async () => {
    const worker = app.worker(name)
    // A reply that expires on a slow machine starts it, as it should.
    await until('a repetition gets the reply of the deleted worker', async () => {
      await worker.ask(() => 'first', keyed)
      await worker.command('delete')
      return (await worker.ask(() => 'first', keyed)).headers.has('idempotent-replayed')
    })
    await vanishes(worker)
  })
}
