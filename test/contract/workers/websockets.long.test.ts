/** WebSockets of workers, through a front. */
import t from 'tap'
import { isOpen, Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const app = await ScriptedCluster.start(t, {
  workers: {
    plain: Scripted,
    durable: class extends Scripted {
      static readonly sessions = 'durable'
    },
    fickle: class extends Scripted {
      static readonly sessions = 'durable'
      override start(): void {
        if (isOpen(this.key)) throw new Error('it does not start')
      }
    },
    hasty: Scripted,
    deaf: 'export default class { fetch() {} }',
  },
  config: {
    host: { messageBytesMax: 1_000 },
    classes: {
      hasty: { sessions: 'durable', requestTimeoutMs: 2_000 },
      fickle: { sleepAfterMs: 200 },
    },
  },
})

for (const name of ['plain', 'durable']) {
  t.test(`${name}: the worker and its client hear why a session has ended`, async (t) => {
    const room = app.worker(name)
    const ends = [
      [1011, /^the worker failed; (?!.*secret)/, () => JSON.parse('a secret')],
      [4000, /^as asked$/, (self: Scripted) => [...self.webSockets][0]!.close(4000, 'as asked')],
      [1009, /^/, 'x'.repeat(1_001)],
    ] as const
    for (const [code, reason, message] of ends) {
      const guest = await room.connect()
      guest.say(message)
      t.match(await guest.closed, [code, reason])
      if (code !== 1009) await room.stores('closed', code)
    }
    ;(await room.connect()).socket.close(4321)
    await room.stores('closed', 4321)
    await room.shows('sessions', 0)
    await room.shows('sections', 1)
  })
}

t.test('a message ends its session if the worker does not start for it', async (t) => {
  const room = app.worker('fickle')
  const guest = await room.connect()
  app.open(room.key)
  await room.shows('asleep', true)
  guest.say('wake up')
  t.match(await guest.closed, [1011, /^the worker failed/])
})

t.test('a class without handlers for WebSockets refuses them', async (t) => {
  await t.rejects(app.worker('deaf').connect(), /400/)
})

t.test('a fast client can get many messages from one turn', async (t) => {
  for (const [count, bytes] of [
    [6_000, 10],
    [9, 1_000_000],
  ] as const) {
    const guest = await app.worker('plain').connect()
    guest.say(
      (self, [count, bytes]) => {
        for (let i = 0; i < count; i++) self.tell('x'.repeat(bytes))
      },
      [count, bytes] as const,
    )
    guest.say('still there')
    t.equal((await guest.hears(count + 1))[count], '1:still there')
  }
})

t.test('a client that does not read delays its own messages only', async (t) => {
  const room = app.worker('plain')
  const [late, other] = [await room.connect(), await room.connect()]
  late.socket.pause()
  for (let i = 0; i < 60; i++) {
    late.say((self, _, socket) => socket.send(`${self.add()}`.padEnd(1_000_000)))
  }
  await until('much waits for it', async () => Number((await room.stored())['n']) > 7)
  other.say((self, _, socket) => socket.send(`${self.state.get('n')}`))
  t.ok(Number((await other.hears(1))[0]) < 60)
  late.socket.resume()
  t.same(
    (await late.hears(60)).map(Number),
    Array.from({ length: 60 }, (_, i) => i + 1),
  )
})

t.test('messages of durable sessions that have waited too long count once', async (t) => {
  const room = app.worker('hasty')
  const guest = await room.connect()
  const turns = [1, 2].map(() => room.ask(() => wait('never')))
  await app.noted('never')
  for (const text of ['a', 'b', 'c']) guest.say(text)
  await Promise.all(turns)
  guest.say('d')
  t.same(await guest.hears(4), ['1:a', '2:b', '3:c', '4:d'])
})
