/** `readsMax`: GET and HEAD requests that run at the same time. */
import t from 'tap'
import { forever, note, Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

class Shelf extends Scripted {
  static override readonly schema = ['CREATE TABLE books(id INTEGER PRIMARY KEY)']
}

const together = { readsMax: 3 }
const classes = {
  shelf: together,
  library: together,
  hasty: { ...together, requestTimeoutMs: 500 },
}
const app = await ScriptedCluster.start(t, {
  workers: { shelf: Shelf, library: Scripted, hasty: Scripted, plain: Scripted },
  config: { classes },
})

/** Waits at the gate with the worker's key, and answers with the list that it sees then. */
const read = (worker: RemoteWorker, name: string, method = 'GET') =>
  worker.ask(
    async (self, name, { method }) => {
      note(`${self.key} begins ${name}`)
      await wait(`gate ${self.key}`)
      if (method === 'POST') self.state.set('list', ['Emma'])
      note(`${self.key} ends ${name}`)
      return self.state.get('list')
    },
    { method, arg: name },
  )

t.test('reads run together up to the limit, and take turns with writes', async (t) => {
  const worker = app.worker('library', 'a')
  await worker.add()
  const answers = [read(worker, 'r1'), read(worker, 'r2', 'HEAD'), read(worker, 'r3')]
  await app.noted('a begins', 3)
  for (const [i, name] of ['r4', 'w', 'r5'].entries()) {
    answers.push(read(worker, name, name === 'w' ? 'POST' : 'GET'))
    await worker.shows('queued', i + 1)
  }
  t.equal(app.notes('a ').length, 3)
  app.open('gate a')
  const bodies = (await Promise.all(answers)).map(({ body }) => body)
  t.same(bodies, ['null', '', 'null', 'null', '["Emma"]', '["Emma"]'])
  t.same(app.notes('a ').slice(-4), ['a begins w', 'a ends w', 'a begins r5', 'a ends r5'])
})

t.test('a read cannot change or send anything, unless it has a key', async (t) => {
  const worker = app.worker('shelf')
  const guest = await worker.connect()
  const get = { method: 'GET' }
  const rows = await worker.ask((self) => self.sql`SELECT * FROM books`, get)
  t.equal(rows.body, '[]', 'the first one creates the tables')
  await worker.add()
  const changes: [(self: Scripted) => unknown, RegExp][] = [
    [(self) => self.add(), /state ."n." cannot be changed in a read.*`readsMax`/],
    [(self) => self.state.delete('n'), /cannot be changed in a read/],
    [(self) => self.setAlarm(1), /the alarm cannot be changed in a read/],
    [(self) => self.tell('no'), /`readsMax`.*GET and HEAD requests cannot send messages/],
    [(self) => self.sql`INSERT INTO books VALUES (1)`, /database cannot be changed in a read/],
  ]
  for (const [change, why] of changes) {
    t.equal((await worker.ask(change, get)).status, 500)
    await app.logged(why)
  }
  t.same(await worker.run((self) => [self.add(), self.sql`SELECT * FROM books`]), [2, []])
  await worker.ask((self) => self.tell('yes'), { ...get, headers: { 'idempotency-key': 'k' } })
  t.same(await guest.hears(1), ['yes'])
})

t.test('reads can wait in the middle of their rows', async (t) => {
  const worker = app.worker('shelf')
  await worker.run((self) => self.sql`INSERT INTO books VALUES (1)`)
  const rows = async (self: Scripted) => {
    const cursor = self.sql.exec('SELECT * FROM books')
    await wait('rows')
    return cursor.toArray()
  }
  const answers = [1, 2, 3].map(() => worker.ask(rows, { method: 'GET' }))
  await app.noted('rows', 3)
  app.open('rows')
  for (const { body } of await Promise.all(answers)) t.equal(body, '[{"id":1}]')
})

t.test('a read that throws leaves the values of the others intact', async (t) => {
  const worker = app.worker('library', 'b')
  await worker.run((self) => void self.state.set('list', ['Emma']))
  const beside = read(worker, 'r')
  await app.noted('b begins')
  const spoil = (self: Scripted) => (self.state.get('list') as string[]).push('x') && JSON.parse('')
  t.equal((await worker.ask(spoil, { method: 'GET' })).status, 500)
  app.open('gate b')
  t.equal((await beside).body, '["Emma"]')
})

t.test('a read that changes a value in place fails, and changes nothing', async (t) => {
  const worker = app.worker('library', 'in-place')
  await worker.run((self) => void self.state.set('list', ['Emma']))
  const change = (self: Scripted) => (self.state.get('list') as string[]).push('x')
  t.equal((await worker.ask(change, { method: 'GET' })).status, 500)
  t.same(await worker.run((self) => self.state.get('list')), ['Emma'])
})

t.test('a read that takes too long fails, and writes go on', async (t) => {
  const worker = app.worker('hasty')
  t.equal((await worker.ask(() => forever(), { method: 'GET' })).status, 504)
  await until('a write counts', async () => Number(await worker.add()) > 0)
})

t.test('by default, reads run one at a time and may write', async (t) => {
  const worker = app.worker('plain', 'c')
  const answers = [read(worker, 'r1'), read(worker, 'r2')]
  await worker.shows('queued', 1)
  t.equal(app.notes('c begins').length, 1)
  app.open('gate c')
  await Promise.all(answers)
  t.equal((await worker.ask((self) => self.add(), { method: 'GET' })).body, '1')
})
