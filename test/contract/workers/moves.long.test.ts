/** What goes along when a worker moves, and what a move waits for. */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import { forever, Scripted, wait } from '../../helpers/scripted.ts'
import { type RemoteWorker, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** The entry `stop` says how its `stop` ends. */
class Leaver extends Scripted {
  override stop(reason: string): void | Promise<void> {
    this.add(reason)
    this.tell('going')
    if (this.state.get('stop') === 'throws') throw new Error('as asked')
    if (this.state.get('stop') === 'hangs') return forever()
    if (this.state.get('stop') === 'waits') return wait(`stop of ${this.key}`)
  }
}

const workers = {
  leaver: Leaver,
  drowsy: Leaver,
  stubborn: Leaver,
  hasty: Scripted,
  library: Scripted,
  interleaving: class extends Scripted {
    static readonly interleaving = true
  },
  relaxed: class extends Scripted {
    static override readonly durability = 'relaxed'
  },
  bank: class extends Scripted {
    static override readonly schema = ['CREATE TABLE entries(n, paper)']
  },
}
const classes = {
  drowsy: { sleepAfterMs: 200 },
  // Its `stop` has half of this time and half of `move.turnBudgetMs`, which is 10 s here.
  stubborn: { requestTimeoutMs: 12_000 },
  bank: { sleepAfterMs: 700 },
  hasty: { requestTimeoutMs: 2_000, queueMax: 2 },
  library: { readsMax: 4 },
}
const app = await ScriptedCluster.start(t, { nodes: 2, workers, config: { classes } })

/** As with `--finish-timeout 0`, the move begins although a turn still runs. */
async function moveAtOnce(worker: RemoteWorker): Promise<unknown> {
  const { node } = await worker.info()
  const order = { command: worker.path, leftMs: 0, worker: worker.path }
  await app.cluster.post(`/api/nodes/${node}/deadline`, order)
  return worker.move()
}

// Alone, because a host refuses all changes for a moment after the store has refused one.
await t.test('the host goes on when the store refuses the last turn before a move', async (t) => {
  using store = new DatabaseSync(join(app.cluster.dir, 'aries.db'), { timeout: 60_000 })
  store.exec(`CREATE TRIGGER refusal BEFORE INSERT ON aries_sections WHEN NEW.name = 'refused'
    BEGIN SELECT RAISE(ABORT, 'as asked'); END`)
  const worker = app.worker('bank')
  await worker.add()
  const last = worker.ask(async (self) => {
    await wait('last turn')
    self.sql`INSERT INTO entries VALUES (0, randomblob(3000000))`
    self.add('refused')
  })
  await app.noted('last turn')
  const moving = t.rejects(moveAtOnce(worker))
  await worker.shows('cannotMove', /^it is moving/)
  app.open('last turn')
  t.equal((await last).code, 'ARIES_E_STORE')
  await moving
  await until('it takes changes again', async () => (await worker.add()) === 2)
  t.notMatch(app.cluster.logs(1_000), /unhandled|failed to drop/)
})

t.jobs = 20

for (const name of ['leaver', 'relaxed', 'bank']) {
  t.test(`${name}: a large state moves while it changes, and each key counts once`, async (t) => {
    const worker = app.worker(name)
    await worker.run((self) => {
      self.fill(500_000)
      if (self.className === 'bank') self.sql`INSERT INTO entries VALUES (0, randomblob(1500000))`
    })
    const book = (key: string) =>
      worker.ask(
        (self) => {
          const n = self.add()
          if (self.className !== 'bank') return n
          self.sql`INSERT INTO entries(n) VALUES (${n})`
          return self.sql`SELECT count(*) - 1 n FROM entries`[0]!['n']
        },
        { headers: { 'idempotency-key': key } },
      )
    const answers: string[] = []
    let isOver = false
    let wanted = 0
    const clients = ['a', 'b', 'c'].map(async (client) => {
      for (let i = 0; !isOver; i++) {
        const [first, again] = await Promise.all([book(client + i), book(client + i)])
        answers.push(first.body === again.body ? first.body : `${first.body} and ${again.body}`)
        // Leaves the processor to the moves.
        await until('more are wanted', () => isOver || answers.length < wanted)
      }
    })
    for (let i = 0; i < 4; i++) {
      wanted = answers.length + 25
      const { phases, bytes } = await worker.move()
      t.same(
        phases.map(({ name }) => name),
        ['prepare', 'copy', 'fence', 'commit', 'switch'],
      )
      t.ok(Number(bytes) > 500_000)
      await until('it serves there', () => answers.length >= wanted)
    }
    isOver = true
    await Promise.all(clients)
    t.same(
      answers.toSorted((a, b) => Number(a) - Number(b)),
      answers.map((_, i) => `${i + 1}`),
    )
    t.equal((await book('a0')).headers.get('idempotent-replayed'), 'true')
    t.equal(
      await worker.run((self) => (self.state.get('fill 491520') as Uint8Array)[9]),
      491_520 % 251,
    )
  })
}

for (const stop of ['well', 'throws', 'hangs']) {
  t.test(`a move takes along what a \`stop\` that ends well has done: ${stop}`, async (t) => {
    const worker = app.worker(stop === 'hangs' ? 'stubborn' : 'leaver')
    await worker.run((self, stop) => void self.state.set('stop', stop), stop)
    const guest = await worker.connect()
    await worker.move()
    guest.say('hello')
    const isKept = stop === 'well'
    t.same(await guest.hears(isKept ? 2 : 1), isKept ? ['going', '1:hello'] : ['1:hello'])
    t.same(await worker.state(), { stop, said: 1, ...(isKept && { moved: 1 }) })
    await worker.run((self) => self.state.delete('stop'))
  })
}

t.test('alarms, and the data, tags and protocol of a WebSocket go along', async (t) => {
  const worker = app.worker('relaxed')
  const guest = await worker.connect(['v1', 'v2'])
  guest.say((self, _, socket) => {
    socket.setData(new Date(5))
    socket.setTags(['one', 'two'])
    self.setAlarm(Date.now() + 1_000)
    self.setAlarm('named', Date.now() + 1_000)
    socket.send('set')
  })
  await guest.hears(1)
  await worker.move()
  guest.say((self, _, socket) => {
    const { size } = self.webSockets.tagged('two')
    socket.send([Number(socket.getData()), socket.getTags(), size, socket.getProtocol()].join(' '))
  })
  t.same(await guest.hears(2), ['set', '5 one,two 1 v1'])
  await worker.stores('named', 1)
  await worker.stores('alarm', 1)
})

t.test('the event stream of a GET holds no move, and ends with it', async (t) => {
  const worker = app.worker('leaver')
  const url = worker.url(
    () => new Response(new ReadableStream(), { headers: { 'content-type': 'text/event-stream' } }),
    undefined,
  )
  const events = await fetch(url)
  await worker.move()
  t.equal(await events.text(), '')
})

/** Work that saves its result by a call. */
const work = (self: Scripted): void => {
  const { call } = self.workers.get<Scripted>(self.className, self.key)
  self.waitUntil(wait(`work of ${self.key}`).then(() => call.add('saved')))
  self.add()
}

t.test('a move waits for the work of `waitUntil`, while the worker serves', async (t) => {
  const worker = app.worker('leaver')
  await worker.run(work)
  const moving = worker.move()
  await worker.shows(
    'cannotMove',
    /^work of waitUntil has run for \d+ s; a move waits for it up to 60 s$/,
  )
  t.same(await worker.state(), { n: 1 })
  app.open(`work of ${worker.key}`)
  await moving
  t.same(Object.keys((await worker.state()) as object), ['n', 'saved', 'moved'])
})

t.test('it waits no longer than a turn may take, and the work finds the worker', async (t) => {
  const worker = app.worker('hasty')
  await until('its work has a limit', async () => {
    const { code, body } = await worker.ask(work)
    return code === 'ARIES_E_OVERLOADED' && /waitUntil.*queueMax/.test(body)
  })
  await worker.move()
  t.notMatch(await worker.stored(), { saved: String })
  app.open(`work of ${worker.key}`)
  await until('it is saved', async () => 'saved' in (await worker.stored()))
})

const RUNNING: [what: string, name: string, (self: Scripted) => unknown][] = [
  ['reads', 'library', (self) => wait(`gate ${self.key}`).then(() => self.node)],
  [
    'an event',
    'interleaving',
    (self) =>
      wait(`gate ${self.key}`)
        .then(() => self.workers.get<Scripted>(self.className, self.key).call.add('called'))
        .then(() => self.node),
  ],
  [
    'a block that has outlived its event',
    'interleaving',
    (self) => {
      void self.blockConcurrencyWhile(() => wait(`gate ${self.key}`).then(() => self.add()))
      return self.node
    },
  ],
]
for (const [what, name, script] of RUNNING) {
  for (const command of ['move', 'freeze']) {
    t.test(`a ${command} waits for ${what}`, async (t) => {
      const worker = app.worker(name)
      await worker.add()
      const { node } = await worker.info()
      const running = worker.ask(script, { method: 'GET' })
      await app.noted(`gate ${worker.key}`)
      const done = command === 'move' ? worker.move() : worker.command('freeze')
      if (command === 'move') await worker.shows('cannotMove', /^it is moving|has run for/)
      app.open(`gate ${worker.key}`)
      t.equal((await running).body, `"${node}"`)
      await done
      if (command === 'freeze') await worker.command('thaw')
      t.equal(await worker.add(), what.startsWith('a block') ? 3 : 2)
    })
  }
}

for (const bytes of [0, 50_000]) {
  t.test(`a worker with ${bytes} bytes moves in its sleep, and its alarm rings`, async (t) => {
    const worker = app.worker('drowsy')
    await worker.run((self, bytes) => [self.fill(bytes), self.add()], bytes)
    await until('it has stopped', async () => 'asleep' in (await worker.stored()))
    await worker.shows('asleep', true)
    const { to } = await worker.move()
    t.same(
      await worker.run((self) => [
        self.node,
        self.state.has('moved'),
        self.setAlarm(Date.now() + 1_000),
      ]),
      [to, false, null],
    )
    await worker.stores('alarm', 1)
  })
}

t.test('a move that begins while a worker falls asleep loses nothing', async (t) => {
  const worker = app.worker('drowsy')
  await worker.run((self) => void self.state.set('stop', 'waits'))
  await app.noted(`stop of ${worker.key}`)
  const moving = worker.move()
  await worker.shows('cannotMove', /^it is moving|has run for/)
  app.open(`stop of ${worker.key}`)
  const { to } = await moving
  t.same(await worker.run((self) => [self.node, self.state.has('asleep')]), [to, true])
})

t.test('a large database that has moved falls asleep unopened', async (t) => {
  const worker = app.worker('bank')
  await worker.run((self) => self.sql`INSERT INTO entries VALUES (0, randomblob(2000000))`)
  await worker.move()
  await worker.shows('asleep', true)
  t.same(await worker.run((self) => self.sql`SELECT length(paper) n FROM entries`), [{ n: 2e6 }])
})
