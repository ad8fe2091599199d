/** Workers with `static interleaving = true`: guarantees for their events. */

import { type State, Worker, type WorkerSocket } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'
import { until } from '../../helpers/until.ts'

/** Something outside that a worker waits for. */
class Gate {
  #open = (): void => {}
  readonly passed = new Promise<void>((resolve) => {
    this.#open = resolve
  })
  waits = 0

  pass(): Promise<void> {
    this.waits++
    return this.passed
  }

  open(): void {
    this.#open()
  }
}

// biome-ignore lint/suspicious/noExplicitAny: results of many types
type Program = (room: Room, socket?: WorkerSocket) => any

/** Runs what a test gives to it, in any of its events. */
class Room extends Worker<Record<string, unknown>> {
  static readonly interleaving = true
  static readonly clientMethods = ['refuse']
  static override readonly schema = ['CREATE TABLE said(id INTEGER PRIMARY KEY, text TEXT)']
  static programs = new Map<string, Program>()
  static starts = 0

  override start(): void {
    Room.starts++
  }

  override async fetch(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url)
    return Response.json((await Room.programs.get(pathname.slice(1))!(this)) ?? null)
  }

  // biome-ignore lint/suspicious/noExplicitAny: see `Program`
  do(program: string): any {
    return Room.programs.get(program)!(this)
  }

  async refuse(ws: WorkerSocket): Promise<void> {
    this.add()
    await Room.programs.get('refuse')!(this, ws)
  }

  add(): number {
    const sum = this.sum + 1
    this.state.set('sum', sum)
    return sum
  }

  get sum(): number {
    return (this.state.get('sum') as number | undefined) ?? 0
  }

  override alarm(): Promise<void> {
    return Room.programs.get('alarm')!(this)
  }

  override webSocketOpen(ws: WorkerSocket): Promise<Response | undefined> {
    return Room.programs.get('open')?.(this, ws)
  }

  override webSocketMessage(ws: WorkerSocket, message: string | Uint8Array): Promise<void> {
    return Room.programs.get(String(message))!(this, ws)
  }

  override webSocketClose(): void {
    this.state.set('left', true)
  }
}

function roomOf(programs: Record<string, Program> = {}) {
  Room.programs = new Map(Object.entries(programs))
  return new TestWorkers({ room: Room }).get('room', 'a')
}

t.test('an event that waits does not block others', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    slow: async (own) => {
      own.add()
      await gate.pass()
      return own.add()
    },
  })
  const slow = room.call.do('slow')
  await until('it waits', () => gate.waits === 1)
  t.equal(await room.call.add(), 2)
  t.equal(await room.call.add(), 3)
  gate.open()
  t.equal(await slow, 4, 'it can read and change the state after the wait')
})

t.test('an event that throws keeps its changes and messages', async (t) => {
  const room = roomOf({
    fails: async (own, ws) => {
      own.add()
      ws?.send('before')
      await Promise.resolve()
      own.sql`INSERT INTO said(text) VALUES ('kept')`
      throw new Error('as asked')
    },
    read: (own) => [own.sum, own.sql`SELECT text FROM said`],
  })
  await t.rejects(room.call.do('fails'), /as asked/)
  t.same(await room.call.do('read'), [1, [{ text: 'kept' }]])
  const client = await room.connect()
  await client.send('fails')
  await until('its caller hears it', () => client.closed !== undefined)
  t.match(client.closed, { code: 1011, reason: /as asked/ })
  t.same(client.messages, ['before'])
  await until('the worker hears it', async () => (await room.call.do('read'))[0] === 2)
})

t.test('each event has its own copies of values', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    set: (own) => {
      const list = [1]
      own.state.set('list', list)
      list.push(2)
      own.state.set('other', own.state.get('list'))
    },
    change: async (own) => {
      const list = own.state.get('list') as number[]
      list.push(3)
      await gate.pass()
      own.state.set('list', list)
    },
    read: (own) => [...own.state.entries()],
    wrong: (own) => {
      own.add()
      t.throws(() => own.state.set('list', () => 1), /state "list" cannot be stored/)
      t.throws(() => own.state.set('', 1), /a name in the state/)
      own.state.delete('other')
      own.state.set('other', undefined)
    },
  })
  await room.call.do('set')
  const changed = room.call.do('change')
  await until('it waits', () => gate.waits === 1)
  const before = [
    ['list', [1]],
    ['other', [1]],
  ]
  t.same(await room.call.do('read'), before)
  gate.open()
  await changed
  await room.call.do('wrong')
  t.same(await room.call.do('read'), [
    ['list', [1, 3]],
    ['sum', 1],
    ['other', undefined],
  ])
})

t.test('timers and callbacks may change the state, too', async (t) => {
  const room = roomOf({
    later: (own) => {
      setTimeout(() => {
        own.add()
        for (const ws of own.webSockets) ws.send('a timer')
      }, 1)
    },
  })
  const client = await room.connect()
  await room.call.do('later')
  await until('the client hears it', () => client.messages.length > 0)
  t.equal(await room.call.add(), 2)
})

t.test('messages leave while their event waits, in order', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    slow: async (_own, ws) => {
      ws!.send('1')
      await gate.pass()
      ws!.send('3')
    },
    quick: (_own, ws) => ws!.send('2'),
  })
  const client = await room.connect()
  await client.send('slow')
  await client.send('quick')
  await until('both arrive', () => client.messages.length === 2)
  gate.open()
  await until('the last arrives', () => client.messages.length === 3)
  t.same(client.messages, ['1', '2', '3'])
})

t.test('a client is accepted when the event that opens its socket has ended', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    size: (own) => own.webSockets.size,
    open: async (own, ws) => {
      ws!.send('welcome')
      ws!.setData('guest')
      await gate.pass()
      if (ws!.url === '/full') throw new Error('full')
      if (ws!.url === '/page') return new Response('a page')
      for (const each of own.webSockets) each.send(`${ws!.url} is here`)
    },
    tell: (own) => {
      for (const ws of own.webSockets) ws.send('news')
    },
  })
  const clients = await Promise.all(['/a', '/full', '/page'].map((url) => room.connect(url)))
  await until('all wait', () => gate.waits === 3)
  await room.call.do('tell')
  t.same(
    clients.flatMap(({ messages }) => messages),
    [],
  )
  gate.open()
  const [a, full, page] = clients
  await until('the first is open', () => a!.messages.length >= 3)
  t.same(a!.messages.slice(0, 3), ['welcome', 'news', '/a is here'])
  await until(
    'the others are refused',
    () => full!.closed !== undefined && page!.closed !== undefined,
  )
  t.equal(await page!.response!.text(), 'a page')
  t.same([full!.messages, page!.messages], [[], []])
  t.equal(await room.call.do('size'), 1)
})

t.test('blockConcurrencyWhile keeps other events out', async (t) => {
  const gate = new Gate()
  const log: string[] = []
  const blocked = (name: string) => async (own: Room) => {
    await own.blockConcurrencyWhile(async () => {
      log.push(`${name} begins`)
      await own.blockConcurrencyWhile(() => gate.pass())
      log.push(`${name} ends`)
    })
    return own.add()
  }
  const room = roomOf({
    early: async (own) => {
      await gate.pass()
      return blocked('early')(own)
    },
    first: blocked('first'),
    log: () => log.push('another'),
  })
  const early = room.call.do('early')
  await until('it waits', () => gate.waits === 1)
  const first = room.call.do('first')
  await until('it blocks', () => gate.waits === 2)
  const other = room.call.do('log')
  gate.open()
  await Promise.all([early, first, other])
  t.same(log, ['first begins', 'first ends', 'early begins', 'early ends', 'another'])
})

t.test('restarts the worker when blocking work fails', async (t) => {
  const [gate, never] = [new Gate(), new Gate()]
  const room = roomOf({
    waits: (own) => own.add() && never.pass(),
    fails: (own) =>
      own.blockConcurrencyWhile(async () => {
        own.add()
        await gate.pass()
        throw new Error('as asked')
      }),
  })
  const waits = t.rejects(room.call.do('waits'), /as asked/)
  await until('it waits', () => never.waits === 1)
  const starts = Room.starts
  const fails = t.rejects(room.call.do('fails'), /as asked/)
  await until('it blocks', () => gate.waits === 1)
  const next = t.rejects(room.call.add(), /as asked/)
  // The call is on its way.
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve))
  gate.open()
  await Promise.all([waits, fails, next])
  t.equal(await room.call.add(), 3, 'what was committed before is kept')
  t.equal(Room.starts, starts + 1)
})

t.test('a repeated request waits for the first with its key', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    slow: async (own) => {
      await gate.pass()
      return own.add()
    },
  })
  const keyed = room.with({ key: 'once' })
  const both = [keyed.call.do('slow'), keyed.call.do('slow')]
  await until('one waits', () => gate.waits === 1)
  t.equal(await room.call.add(), 1)
  gate.open()
  t.same(await Promise.all(both), [2, 2])
  t.equal(gate.waits, 1)
})

t.test('an alarm rings until its event has succeeded', async (t) => {
  const gate = new Gate()
  const atMs = Date.now() + 600_000
  const seen: unknown[] = []
  const room = roomOf({
    set: (own) => own.setAlarm(atMs),
    get: (own) => own.getAlarm(),
    alarm: async (own) => {
      seen.push(own.getAlarm())
      own.add()
      await gate.pass()
      if (own.sum === 1) throw new Error('as asked')
      if (own.sum === 2) own.setAlarm(atMs)
    },
  })
  await room.call.do('set')
  const first = t.rejects(room.ring(), /as asked/)
  await until('it rings', () => gate.waits === 1)
  t.equal(await room.call.do('get'), null)
  gate.open()
  await first
  t.equal(await room.call.do('get'), atMs)
  await room.ring()
  t.equal(await room.call.do('get'), atMs, 'it was set again')
  await room.ring()
  t.same([await room.call.do('get'), ...seen], [null, null, null, null])
})

t.test('a worker that waits for a call can be called back', async (t) => {
  const room = roomOf({
    around: (own) => own.workers.get<Room>('room', own.key).call.add(),
    endless: (own) => own.workers.get<Room>('room', own.key).call.do('endless'),
  })
  t.equal(await room.call.do('around'), 1)
  await t.rejects(room.call.do('endless'), /16 workers are already waiting/)
})

t.test('a deleted worker starts again after its events have ended', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    waits: async (own) => {
      await gate.pass()
      return own.add()
    },
    delete: async (own) => {
      own.add()
      own.delete()
      return 'deleted'
    },
  })
  const client = await room.connect()
  const waits = t.rejects(room.call.do('waits'), /cannot be changed/)
  await until('it waits', () => gate.waits === 1)
  t.equal(await room.call.do('delete'), 'deleted')
  t.equal(client.closed?.code, 4410)
  const next = room.call.add()
  gate.open()
  await waits
  t.equal(await next, 1)
})

t.test('a step that cannot be committed fails its events and restarts the worker', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    waits: () => gate.pass(),
    breaks: (own) => {
      own.add()
      own.sql`CREATE TABLE parent(id INTEGER PRIMARY KEY)`
      own.sql`CREATE TABLE child(of REFERENCES parent DEFERRABLE INITIALLY DEFERRED)`
      own.sql`PRAGMA foreign_keys = ON`
      own.sql`INSERT INTO child VALUES (1)`
    },
  })
  await room.call.add()
  const waits = t.rejects(room.call.do('waits'), /FOREIGN KEY/)
  await until('it waits', () => gate.waits === 1)
  await t.rejects(room.call.do('breaks'), /FOREIGN KEY/)
  await waits
  t.equal(await room.call.add(), 2)
})

t.test('a read and a write with only awaited promises in between are atomic', async (t) => {
  const count = async (own: Room): Promise<number> => {
    const sum = await Promise.resolve(own.sum)
    for (let i = 0; i < 10; i++) await Promise.resolve()
    own.state.set('sum', sum + 1)
    return sum + 1
  }
  const room = roomOf({
    count,
    calls: async (own) => {
      const { call } = own.workers.get<Room>('room', 'other')
      await Promise.all([1, 2, 3].map(() => call.do('count').then(() => count(own))))
      return own.sum
    },
    blocks: async (own) => {
      await own.blockConcurrencyWhile(() => count(own))
      return count(own)
    },
    read: (own) => own.sum,
  })
  const events = ['count', 'calls', 'blocks', 'count', 'blocks', 'count']
  await Promise.all(events.map((name) => room.call.do(name)))
  t.equal(await room.call.do('read'), 10)
})

t.test('a failed call of a client is answered, and its socket stays open', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    refuse: async () => {
      await gate.pass()
      throw new Error('as asked')
    },
    hello: (_own, ws) => ws!.send('hello'),
  })
  const client = await room.connect()
  await client.send('\u0001[7,"",[],"refuse"]')
  await client.send('hello')
  gate.open()
  await until('the call is answered', () => client.messages.length === 2)
  t.same(client.messages, ['hello', '\u0001[7,null,"ARIES_E_WORKER_FAILED",1]'])
  t.equal(client.closed, undefined)
  t.equal(await room.call.add(), 2)
})

t.test('an alarm may delete its worker', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    set: (own) => own.setAlarm(Date.now() + 600_000),
    alarm: async (own) => {
      own.delete()
      await gate.pass()
    },
  })
  await room.call.do('set')
  const ringing = room.ring()
  await until('it waits', () => gate.waits === 1)
  gate.open()
  await ringing
  t.equal(await room.call.add(), 1)
})

t.test('starts and migrates before its first event', async (t) => {
  const log: string[] = []
  class Next extends Room {
    static override readonly version = 2
    static override async migrate(state: State<Record<string, unknown>>): Promise<void> {
      await Promise.resolve()
      state.set('sum', 10)
    }

    override async start(): Promise<void> {
      log.push(`starts with ${this.sum}`)
      await new Promise((resolve) => setTimeout(resolve, 1))
      if (log.length === 1) throw new Error('not yet')
      this.add()
    }
  }
  const workers = new TestWorkers({ next: Next })
  workers.put('next', 'a', { sum: 1 })
  const { call } = workers.get('next', 'a')
  const results = await Promise.allSettled([call.add(), call.add(), call.add()])
  t.same(log, ['starts with 10', 'starts with 10'])
  t.match(results, [{ reason: /not yet/ }, { value: 12 }, { value: 13 }])
})

t.test('answers at once if its class is relaxed', async (t) => {
  class Quick extends Room {
    static override readonly durability = 'relaxed'
  }
  const { call } = new TestWorkers({ quick: Quick }).get('quick', 'a')
  t.same(await Promise.all([call.add(), call.add(), call.add()]), [1, 2, 3])
})

t.test('a client whose socket is opening is refused when the worker is deleted', async (t) => {
  const gate = new Gate()
  const room = roomOf({
    open: async (_own, ws) => {
      ws!.send('welcome')
      await gate.pass()
    },
    delete: (own) => own.delete(),
  })
  const client = await room.connect()
  await until('it waits', () => gate.waits === 1)
  await room.call.do('delete')
  await until('it is refused', () => client.closed !== undefined)
  t.match(client.closed, { code: 1006, reason: 'the worker was deleted' })
  gate.open()
  t.equal(await room.call.add(), 1)
  t.same(client.messages, [])
})
