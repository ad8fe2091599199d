/** What runs, waits and is refused while the store is away, for every kind of event and worker. */
import t, { type Test } from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import { encodeValue } from '../../src/worker/section.ts'
import { type Answer, SpoiledHost } from '../helpers/host-in-process.ts'
import { LinkClient, SessionClient } from '../helpers/session-client.ts'
import { until } from '../helpers/until.ts'
import { runs, tills } from './fixtures/till.ts'

const POST = { method: 'POST' }
const KEYED = { ...POST, headers: { 'idempotency-key': 'once' } }
const callOf = (method: string) =>
  ({ ...POST, headers: { 'aries-call': method }, body: encodeValue([]) }) as RequestInit
const REFUSED = { status: 503, code: 'ARIES_E_STORE' }
const MEGABYTE = 2 ** 20
const CLASSES = ['till', 'durable-till', 'interleaving-till']
/** The delay after which undone mail returns to the mailbox. */
const RETRY_MS = 1_000

let keys = 0

async function openTill(t: Test, host: SpoiledHost, className: string) {
  const id = { class: className, key: `k${++keys}` }
  await host.open(id)
  const guest = await SessionClient.open(t, host.port, `${className}/${id.key}`)
  const ask = (init?: RequestInit & { path?: string }): Promise<Answer> => host.request(id, init)
  const count = (what: string): number => runs.filter((run) => run === `${id.key} ${what}`).length
  return { id, guest, ask, count, tell: (text: string) => tills.get(id.key)!.tell(text) }
}

/** A write of another worker fails, so the host knows of the outage. */
async function loseStore(host: SpoiledHost): Promise<void> {
  const id = { class: 'counter', key: `k${++keys}` }
  await host.open(id)
  host.spoil = 'everything'
  await host.request(id, POST)
}

async function whenServed(ask: () => Promise<Answer>): Promise<string> {
  let answer: Answer | undefined
  await until('it is served', async () => {
    answer = await ask()
    return answer.status === 200
  })
  return answer!.body
}

async function start(t: Test): Promise<SpoiledHost> {
  const host = await SpoiledHost.start(t)
  // The host would wait for the store before it stops.
  t.teardown(() => host.ipc.tell('fenced'))
  return host
}

for (const className of CLASSES) {
  t.test(`${className}: a write that never reached the store is never applied`, async (t) => {
    const host = await start(t)
    const { guest, ask, count } = await openTill(t, host, className)
    const writes = [POST, KEYED, callOf('pay'), { ...POST, path: '/?delete' }]
    for (const [i, write] of writes.entries()) {
      host.spoil = 'stopped'
      t.match(await ask(write), REFUSED)
      t.match(await ask(write), REFUSED)
      host.spoil = 'nothing'
      t.equal(await whenServed(ask), String(i), 'the state does not have it')
      const stops = className === 'interleaving-till' ? i + 1 : Number(write === writes.at(-1))
      t.equal(count('stop'), stops, 'only a step or a deletion takes the instance with it')
      await ask(POST)
    }
    t.equal((await ask(KEYED)).body, '5', 'its key is unused')
    guest.say('hello')
    await until('the session goes on', () => guest.received.includes('hello'))
    t.same(guest.received, ['sum 1', 'sum 2', 'sum 3', 'sum 4', 'sum 5', 'hello'])
    t.same(guest.faults, [])
  })

  t.test(`${className}: messages around a withdrawn write are applied once`, async (t) => {
    const host = await start(t)
    const { id, guest, ask, count } = await openTill(t, host, className)
    host.spoil = 'everything'
    const [{ records }, open] = [host, host.holdCommits()]
    guest.say('pay')
    await until('the first is with the store', () => host.records > records)
    const write = ask(POST)
    await until('the write has run', () => count('POST') === 1)
    guest.say('pay')
    guest.say('pay')
    await until('the messages have run', () => count('pay') === 3)
    open()
    t.match(await write, REFUSED)
    host.spoil = 'nothing'
    await until('all are applied', () => guest.acked === 3)
    t.same([guest.received, guest.faults], [['sum 1', 'sum 2', 'sum 3'], []])
    t.equal(count('pay'), 5, 'those behind the write have run once more')
    if (className === 'till') return
    const { epoch } = (await host.store.owner(id))!
    await host.ipc.call('forget', { id, epoch: epoch + 1 })
    await host.open(id, epoch)
    guest.attach()
    guest.say('pay')
    await until('the log of the session is right', () => guest.received.at(-1) === 'sum 4')
  })

  t.test(`${className}: alarms, messages and closes wait, and run once`, async (t) => {
    const host = await start(t)
    const { guest, ask, count } = await openTill(t, host, className)
    const leaving = await openTill(t, host, className)
    await ask({ path: '/?alarm=3600000' })
    await loseStore(host)
    host.passTime(3_600_000)
    leaving.guest.leave()
    guest.say('pay')
    guest.say('after')
    for (let i = 0; i < 5; i++) {
      t.equal((await ask()).status, 200, 'reads pass them')
      t.match(await ask(KEYED), REFUSED)
      host.ring(RETRY_MS)
    }
    const tried = className === 'till' ? 1 : 0
    const handlers = ['alarm', 'pay', 'after', 'POST']
    t.same([...handlers.map(count), leaving.count('close')], [0, tried, 0, 0, 0])
    host.spoil = 'nothing'
    await until('all have run', () => guest.acked === 2 && leaving.count('close') === 1)
    await until('the alarm has rung', () => count('alarm') === 1)
    t.same(handlers.map(count), [1, tried + 1, 1, 0])
    t.same(guest.faults, [])
  })
}

for (const className of ['till', 'durable-till']) {
  t.test(`${className}: the timers of a worker outlast a withdrawn write`, async (t) => {
    const host = await start(t)
    const { id, guest, ask, count } = await openTill(t, host, className)
    const till = tills.get(id.key)!
    for (const sum of [0, 1]) {
      host.spoil = 'stopped'
      const [{ records }, open] = [host, host.holdCommits()]
      const write = ask(POST)
      await until('it is with the store', () => host.records > records)
      // What has read the write must not be sent.
      till.tell(sum === 0 ? 'early' : `early ${till.sum()}`)
      await Promise.resolve()
      open()
      t.match(await write, REFUSED)
      till.tell(`tick ${till.sum()}`)
      await ask()
      till.tell('tock')
      host.spoil = 'nothing'
      t.equal(await whenServed(() => ask(POST)), String(sum + 1))
    }
    await until('all has arrived', () => guest.received.includes('sum 2'))
    t.same(guest.received, ['early', 'tick 0', 'tock', 'sum 1', 'tick 1', 'tock', 'sum 2'])
    t.same([count('start'), guest.faults], [1, []])
  })
}

t.test(
  'a turn that runs while a write is withdrawn fails, and so does its later work',
  async (t) => {
    const host = await start(t)
    const { id, guest, ask, count } = await openTill(t, host, 'till')
    const till = tills.get(id.key)!
    const gate = Promise.withResolvers<void>()
    till.gate = gate.promise
    host.spoil = 'stopped'
    const open = host.holdCommits()
    const first = ask({ ...POST, path: '/?later' })
    await until('the first has run', () => count('POST') === 1)
    const second = ask({ ...POST, path: '/?wait' })
    await until('the second waits', () => count('POST') === 2)
    open()
    t.match(await first, REFUSED)
    host.spoil = 'nothing'
    const other = { class: 'counter', key: `k${++keys}` }
    await host.open(other)
    await whenServed(() => host.request(other, POST))
    gate.resolve()
    await t.rejects(till.later!, { code: 'ARIES_E_NOT_OWNER' })
    t.match(await second, REFUSED)
    t.equal(await whenServed(() => ask(POST)), '1')
    await until('it is told', () => guest.received.length > 0)
    t.same([guest.received, count('start')], [['sum 1'], 1])
  },
)

t.test('a raw connection ends if what a timer wrote to it is withdrawn', async (t) => {
  const host = await start(t)
  const { id, ask, count, tell } = await openTill(t, host, 'till')
  const link = await LinkClient.connect(host.port, { front: 'f2', shard: 0, boot: 1 })
  t.teardown(() => link.close())
  const tcp = { remoteAddress: '127.0.0.1', localPort: 1 }
  link.send({ type: 'open', sid: 'raw', worker: `till/${id.key}`, url: '', headers: [], tcp })
  await link.next('accept', 'raw')
  host.spoil = 'stopped'
  const open = host.holdCommits()
  const write = ask(POST)
  await until('it has run', () => count('POST') === 1)
  tell(`sum ${tills.get(id.key)!.sum()}`)
  await Promise.resolve()
  open()
  t.match(await write, REFUSED)
  tell('after the gap')
  host.spoil = 'nothing'
  await whenServed(ask)
  await until('it hears something', () => link.onMessage.length > 1)
  t.match(link.onMessage[1], { type: 'close', code: 1006 })
})

t.test('serves events that change nothing until the lease ends, then runs none', async (t) => {
  const host = await start(t)
  const { guest, ask, count } = await openTill(t, host, 'till')
  await ask(KEYED)
  await loseStore(host)
  t.equal((await ask(callOf('sum'))).status, 200)
  t.equal((await ask(KEYED)).body, '1')
  guest.say('relayed')
  await until('a message is relayed', () => guest.received.includes('relayed'))
  host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
  t.equal((await ask()).status, 421)
  t.match(await ask(POST), REFUSED)
  t.same(['GET', 'POST'].map(count), [0, 1])
})

t.test('a relaxed worker keeps what it has acknowledged, and nothing else', async (t) => {
  const host = await start(t)
  host.standsMs = performance.now()
  const { ask } = await openTill(t, host, 'relaxed-till')
  host.spoil = 'stopped'
  const open = host.holdCommits()
  t.equal((await ask(POST)).body, '1')
  host.aheadMs += 1_500
  const before = runs.length
  const late = ask(POST)
  await until('it has run', () => runs.length > before)
  open()
  t.match(await late, REFUSED)
  host.spoil = 'nothing'
  t.equal(await whenServed(ask), '1')
})

t.test('a write that waits behind a silent store is withdrawn at its time limit', async (t) => {
  const host = await start(t)
  const { ask, count } = await openTill(t, host, 'till')
  const [{ records }, open] = [host, host.holdCommits()]
  const sent = ask(POST)
  await until('the first is with the store', () => host.records > records)
  const unsent = ask(POST)
  await until('the second has run', () => count('POST') === 2)
  host.aheadMs += 600_000
  t.match(await sent, { code: 'ARIES_E_OUTCOME_UNKNOWN' })
  t.match(await unsent, REFUSED)
  open()
  t.equal(await whenServed(ask), '1')
})

for (const bytes of [10, 3_000_000]) {
  t.test(`a database of ${bytes} bytes loses a withdrawn write`, async (t) => {
    const host = await start(t)
    const id = { class: 'bank', key: 'a' }
    await host.open(id)
    await host.request(id, { ...POST, path: `/?bytes=${bytes}` })
    for (const booked of [2, 3]) {
      host.spoil = 'stopped'
      t.match(await host.request(id, POST), REFUSED)
      host.spoil = 'nothing'
      const books: unknown = JSON.parse(await whenServed(() => host.request(id, POST)))
      t.same(books, { transfers: booked, booked, sum: 0, integrity_check: 'ok' })
    }
  })
}

t.test('the store never stands at the number of a withdrawn turn', async (t) => {
  const host = await start(t)
  const { id, ask } = await openTill(t, host, 'till')
  await ask(POST)
  const { seq } = (await host.store.owner(id))!
  host.spoil = 'stopped'
  await ask(POST)
  host.spoil = 'nothing'
  await whenServed(ask)
  t.match(await host.store.owner(id), { seq: seq + 2 })
})

for (const how of ['lost', 'stopped', 'silent'] as const) {
  t.test(`a ${how} store: the worker with the most waiting output is closed`, async (t) => {
    const host = await start(t)
    const [loud, quiet] = [await openTill(t, host, 'till'), await openTill(t, host, 'till')]
    if (how === 'lost') await loseStore(host)
    else if (how === 'stopped') {
      host.spoil = 'stopped'
      await loud.ask(POST)
    } else {
      const { records } = host
      host.holdCommits()
      quiet.guest.say('pay')
      await until('a record is with the store', () => host.records > records)
      host.passSilence()
    }
    host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
    for (let i = 0; i < 130; i++) {
      loud.tell('x'.repeat(MEGABYTE))
      quiet.tell('tick')
      await Promise.resolve()
    }
    await until('it is closed', () => loud.guest.faults.length > 0)
    t.match(loud.guest.faults, [/restarted/])
    t.same(quiet.guest.faults, [])
  })
}

t.test('a slow store does not close a worker whose output keeps leaving', async (t) => {
  const host = await start(t)
  const { guest, ask, tell } = await openTill(t, host, 'till')
  await ask(POST)
  const text = 'x'.repeat(MEGABYTE)
  const tellOnce = async (): Promise<void> => {
    tell(text)
    await Promise.resolve()
  }
  // Each turn is committed, and the next one is counted before that.
  host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
  let { records } = host
  let open = host.holdCommits()
  await tellOnce()
  for (let round = 0; round < 35 && guest.faults.length === 0; round++) {
    await until('a commit has begun', () => host.records > records)
    records = host.records
    host.passSilence()
    for (let i = 0; i < 4; i++) await tellOnce()
    open()
    open = host.holdCommits()
    await until(
      'the last has left',
      () => guest.received.length > 4 * round + 1 || guest.faults.length > 0,
    )
    // The texts would fill the memory of this test.
    guest.received.fill('')
  }
  open()
  t.same(guest.faults, [])
})

t.test('output that waits for the store does not make a client too slow', async (t) => {
  const host = await start(t)
  const { guest, tell } = await openTill(t, host, 'durable-till')
  await loseStore(host)
  for (let i = 0; i < 8; i++) {
    tell('x'.repeat(MEGABYTE))
    await Promise.resolve()
  }
  await host.request({ class: 'till', key: 'elsewhere' })
  host.ring(10_000)
  host.spoil = 'nothing'
  await until(
    'it has all, or is closed',
    () => guest.received.length + 8 * guest.faults.length >= 8,
  )
  t.same(guest.faults, [])
})
