/** Workers that fall asleep and wake. */
import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { parse, stringify } from 'yaml'
import { IS_MEMORY_SHORT } from '../../helpers/aries.ts'
import { note, Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** Counts its starts and stops. The entry `stop` makes its next `stop` wait or throw. */
class Drowsy extends Scripted {
  static override readonly schema = ['CREATE TABLE notes(text)']

  override start(): void {
    this.add('starts')
  }

  override async stop(reason: string): Promise<void> {
    this.add('stops')
    note(`${this.key} ${reason}`)
    if (this.state.get('stop') === 'throws') throw new Error('as asked')
    if (this.state.get('stop') === 'waits') await wait(`stop of ${this.key}`)
  }
}

const workers = {
  drowsy: Drowsy,
  interleaving: class extends Scripted {
    static readonly interleaving = true
  },
  durable: class extends Scripted {
    static readonly sessions = 'durable'
  },
  sleepless: Scripted,
}
const app = await ScriptedCluster.start(t, {
  workers,
  config: { host: { sleepAfterMs: 200 }, classes: { sleepless: { sleepAfterMs: 0 } } },
})
t.jobs = 20
// Its alarm is further away than a timer can wait, and must not delay those of other sleepers.
await app.worker('drowsy').run((self) => self.setAlarm(Date.now() + 40 * 86_400_000))

/** Waits until it sleeps with all that it has done so far. */
async function sleeps(worker: RemoteWorker): Promise<void> {
  const { seq } = (await app.cluster.get(`/api/workers/${worker.path}/state`)) as { seq: number }
  await until(`${worker.path} sleeps`, async () => {
    const info = await worker.info()
    return info.asleep && info.seq >= seq
  })
}

/** Time enough to fall asleep has passed when a worker that was asked later has. */
async function another(): Promise<void> {
  const other = app.worker('drowsy')
  await other.add()
  await sleeps(other)
}

for (const bytes of [0, 50_000]) {
  t.test(`a worker with ${bytes} bytes wakes as a new instance with all that it had`, async (t) => {
    const worker = app.worker('drowsy')
    const write = (self: Scripted, bytes: number) => {
      self.fill(bytes)
      self.sql`INSERT INTO notes VALUES (randomblob(${bytes}))`
      return Object.assign(self, { isOld: true }).add()
    }
    const keyed = { arg: bytes, headers: { 'idempotency-key': 'k' } }
    await worker.ask(write, keyed)
    await sleeps(worker)
    const { epoch } = await worker.info()
    const [again, seen] = await Promise.all([
      worker.ask(write, keyed),
      worker.run((self) => ({
        running: Number(self.state.get('starts')) - Number(self.state.get('stops')),
        isOld: 'isOld' in self,
        rows: self.sql`SELECT 1 FROM notes`.length,
      })),
    ])
    t.same([again.body, again.headers.get('idempotent-replayed')], ['1', 'true'])
    t.same(seen, { running: 1, isOld: false, rows: 1 })
    if (IS_MEMORY_SHORT) return
    t.equal((await worker.info()).epoch, epoch, 'the node has owned it all the time')
  })

  t.test(`an alarm, a client and an operator reach a sleeper of ${bytes} bytes`, async (t) => {
    const worker = app.worker('drowsy')
    await worker.run((self, bytes) => {
      self.fill(bytes)
      self.setAlarm(Date.now() + 2_000)
    }, bytes)
    await worker.stores('alarm', 1)
    await sleeps(worker)
    const guest = await worker.connect()
    await worker.shows('sessions', 1)
    await another()
    t.equal((await worker.info()).asleep, false, 'it stays awake for its client')
    guest.say('hello')
    t.same(await guest.hears(1), ['1:hello'])
    guest.socket.close(1000)
    await worker.stores('closed', 1000)
    await sleeps(worker)
    await worker.command('freeze')
    t.equal((await worker.ask(() => 0)).code, 'ARIES_E_FROZEN')
  })
}

t.test('a `stop` that throws changes nothing, and the worker sleeps', async (t) => {
  const worker = app.worker('drowsy')
  const stops = await worker.run((self) => self.state.set('stop', 'throws').get('stops'))
  await sleeps(worker)
  t.equal(await worker.run((self) => self.state.get('stops')), stops)
})

t.test('a request during `stop` waits, and wakes the worker', async (t) => {
  const worker = app.worker('drowsy')
  await worker.run((self) => void Object.assign(self, { isOld: true }).state.set('stop', 'waits'))
  await app.noted(`stop of ${worker.key}`)
  const asked = worker.run((self) => 'isOld' in self)
  await worker.shows('queued', 1)
  app.open(`stop of ${worker.key}`)
  t.equal(await asked, false)
  await app.noted(`${worker.key} asleep`, 2)
})

t.test('work, an open response and a running event keep a worker awake', async (t) => {
  const [working, streaming] = [app.worker('drowsy'), app.worker('drowsy')]
  const [waiting, sleepless] = [app.worker('interleaving'), app.worker('sleepless')]
  await working.run((self) => self.waitUntil(wait('awake')))
  const stream = await fetch(
    streaming.url(
      () =>
        new Response(new ReadableStream({ start: (to) => wait('awake').then(() => to.close()) })),
    ),
  )
  const event = waiting.run((self) => self.add() && wait('awake').then(() => self.add()))
  await sleepless.add()
  await app.noted('awake', 3)
  await another()
  for (const worker of [working, streaming, waiting, sleepless]) {
    t.equal((await worker.info()).asleep, false, worker.path)
  }
  app.open('awake')
  t.same([await event, await stream.text()], [2, ''])
  await Promise.all([working, streaming, waiting].map(sleeps))
})

t.test('a room with durable sessions sleeps while its clients are silent', async (t) => {
  const room = app.worker('durable')
  const [ann, bob] = [await room.connect(), await room.connect()]
  await sleeps(room)
  ann.say('a')
  ann.say('b')
  t.same(await bob.hears(2), ['1:a', '2:b'])
  await sleeps(room)
  ann.socket.close(1000)
  await room.stores('closed', 1000)
  await sleeps(room)
  await room.run((self) => self.tell(`${self.webSockets.size} left`))
  t.same(await bob.hears(3), ['1:a', '2:b', '1 left'])
})

t.test('schedules reach a sleeper, and keep their time if only the payload changes', async (t) => {
  const { configFile } = app.cluster
  const worker = app.worker('drowsy')
  const set = { worker: `${app.folder}/drowsy.mjs`, key: worker.key }
  const configure = async (name: string, payload: number): Promise<unknown> => {
    const schedules = {
      daily: { ...set, everyMs: '24h', payload },
      [name]: { ...set, everyMs: '1s' },
    }
    writeFileSync(configFile, stringify({ ...parse(readFileSync(configFile, 'utf8')), schedules }))
    await until('it rings', async () => name in (await worker.stored()))
    return worker.run((self) => self.getAlarm('daily'))
  }
  await worker.add()
  await sleeps(worker)
  const next = await configure('first', 1)
  t.type(next, 'number')
  t.equal(await configure('second', 2), next)
})
