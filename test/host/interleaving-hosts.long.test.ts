/** Workers with `static interleaving = true` on stores that fail, and on several hosts. */
import t from 'tap'
import { encodeValue } from '../../src/worker/section.ts'
import { asleep } from '../helpers/asleep.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { classesOf } from '../helpers/host-process.ts'
import { Outside } from '../helpers/outside.ts'
import { LinkPool, SessionClient } from '../helpers/session-client.ts'
import { Hosts } from '../helpers/two-hosts.ts'
import { until } from '../helpers/until.ts'

const [a, b] = ['a', 'b'].map((key) => ({ class: 'junction', key }))
const path = (steps: string): { path: string } => ({ path: `/?do=${steps}` })
const POST = { method: 'POST' }

t.test('messages and calls wait for the changes made before them', async (t) => {
  const [host, outside] = [await SpoiledHost.start(t), await Outside.start(t)]
  await host.open(a!)
  await host.open(b!)
  const links = new LinkPool()
  t.teardown(() => links.close())
  const guest = new SessionClient(links, 's', 'junction/a')
  await guest.open(host)
  await host.request(b!)

  const before = host.records
  const { promise: held, resolve: open } = Promise.withResolvers<void>()
  host.hold = held
  guest.say(`add:x,add:y,tell:told,wait:${outside.at('1')},add:y`)
  await until('it waits', () => outside.awaits('1'))
  const answers: string[] = []
  const ask = async (steps: string): Promise<void> => {
    answers.push((await host.request(a!, path(steps))).body)
  }
  const read = ask('tell:after')
  const call = ask('call:b')
  await until('the changes are with the store', () => host.records > before)
  await new Promise((resolve) => setTimeout(resolve, 50))
  t.same([guest.received, answers], [[], []])
  t.notMatch((await host.request(b!)).body, /called/)
  t.equal(guest.acked, 0)

  open()
  host.hold = undefined
  await Promise.all([read, call])
  t.same(guest.received, ['told', 'after'])
  t.match((await host.request(b!)).body, /called/)
  t.equal(guest.acked, 1, 'though its event still waits')
  outside.answer('1')
  await until('it goes on', async () => JSON.parse((await host.request(a!)).body).y === 2)
})

t.test('a piece of a body leaves when its changes are stored', async (t) => {
  const [host, outside] = [await SpoiledHost.start(t), await Outside.start(t)]
  await host.open(a!)
  const response = await fetch(`http://127.0.0.1:${host.port}/?do=stream:${outside.at('1')}`, {
    headers: { 'aries-worker': 'junction/a' },
  })
  const pieces: string[] = []
  const read = (async () => {
    for await (const piece of response.body!) pieces.push(Buffer.from(piece).toString())
  })()
  await until('it begins', () => pieces.length === 1 && outside.awaits('1'))
  const { promise: held, resolve: open } = Promise.withResolvers<void>()
  host.hold = held
  const before = host.records
  outside.answer('1')
  await until('the change is with the store', () => host.records > before)
  await new Promise((resolve) => setTimeout(resolve, 50))
  t.same(pieces, ['begun'])
  open()
  await read
  t.equal(pieces.join(), 'begun,1')
})

t.test('events in one turn of the event loop share a commit', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a!)
  await host.request(a!)
  const before = host.records
  const links = new LinkPool()
  t.teardown(() => links.close())
  const guest = new SessionClient(links, 's', 'junction/a')
  await guest.open(host)
  const opened = host.records
  guest.say('add:x,add:y')
  guest.say('add:x')
  await until('both are received', () => guest.acked === 2)
  t.ok(opened > before)
  t.ok(host.records - opened <= 2)
  t.match(JSON.parse((await host.request(a!)).body), { x: 2, y: 1 })
})

t.test('a failed commit ends events that may have changed something', async (t) => {
  const [host, outside] = [await SpoiledHost.start(t), await Outside.start(t)]
  await host.open(a!)
  const early = host.request(a!, { ...POST, ...path(`add:x,wait:${outside.at('early')}`) })
  await until('it waits', () => outside.awaits('early'))
  await until('it is stored', async () => ((await host.store.owner(a!))?.seq ?? 0) >= 2)
  const late = host.request(a!, { ...POST, ...path(`wait:${outside.at('late')}`) })
  await until('it waits', () => outside.awaits('late'))
  host.spoil = 'everything'
  const lost = await host.request(a!, { ...POST, ...path('add:x') })
  t.equal(lost.code, 'ARIES_E_OUTCOME_UNKNOWN')
  t.equal((await early).code, 'ARIES_E_OUTCOME_UNKNOWN')
  t.equal((await late).code, 'ARIES_E_OUTCOME_UNKNOWN', 'the failed record may have its changes')
  t.match(
    host.sent.findLast((m) => m.type === 'gone'),
    { id: a, why: 'store' },
  )
  host.spoil = 'nothing'
  await host.open(a!, 1)
  await until('the store is seen to be back', async () => (await host.request(a!)).status === 200)
  t.match(JSON.parse((await host.request(a!)).body), { x: 1 }, 'the rest is kept')
})

t.test('while the store is late, events that may write do not begin', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a!)
  await host.request(a!)
  const { promise: held, resolve: open } = Promise.withResolvers<void>()
  host.hold = held
  const before = host.records
  const write = host.request(a!, { ...POST, ...path('add:x') })
  await until('the record is with the store', () => host.records > before)
  host.passSilence()
  const refused = await host.request(a!, { ...POST, ...path('add:x') })
  t.same([refused.status, refused.code], [503, 'ARIES_E_STORE'])
  open()
  t.match(JSON.parse((await write).body), { x: 1 })
})

t.test('a move waits for running events, and new events wait for the move', async (t) => {
  const [hosts, outside] = [await Hosts.start(t, ['n1', 'n2']), await Outside.start(t)]
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  await hosts.create(a!, 'n1')
  const slow = n1.request(a!, path(`add:x,wait:${outside.at('1')},call:a,add:x`))
  await until('it waits', () => outside.awaits('1'))
  await t.rejects(n1.move(a!, n2.address), { code: 'ARIES_E_MOVE_ABORTED' })
  t.match(JSON.parse((await n1.request(a!)).body), { x: 1, here: 1 }, 'it serves again')
  const moving = n1.move(a!, n2.address, true)
  await until('it is paused', async () => {
    const quick = n1.request(a!, path('add:quick'))
    const isOver = await Promise.race([
      quick.then(() => true),
      new Promise((resolve) => setTimeout(resolve, 100, false)),
    ])
    return !isOver
  })
  outside.answer('1')
  t.match(JSON.parse((await slow).body), { x: 2, called: 1, here: 1 })
  await moving
  await until('the waiting event was carried', async () => {
    return JSON.parse((await n2.request(a!)).body).quick > 0
  })
  t.match(JSON.parse((await n2.request(a!)).body), { x: 2, here: 1, starts: 2 })
})

t.test('a worker falls asleep when its events have ended', async (t) => {
  const limits = { sleepAfterMs: 50 }
  const [hosts, outside] = [await Hosts.start(t, ['n1'], { limits }), await Outside.start(t)]
  const n1 = hosts.get('n1')
  await hosts.write(a!, 'n1', path('add:x'))
  const slow = n1.request(a!, path(`wait:${outside.at('1')},add:x`))
  await until('it waits', () => outside.awaits('1'))
  await new Promise((resolve) => setTimeout(resolve, 200))
  outside.answer('1')
  t.match(JSON.parse((await slow).body), { x: 2 })
  await asleep(n1, a!)
  t.match(JSON.parse((await n1.request(a!)).body), { x: 2 }, 'it wakes')
})

t.test('events have the limits of turns', async (t) => {
  const limits = { requestTimeoutMs: 500, queueMax: 2 }
  const [hosts, outside] = [await Hosts.start(t, ['n1'], { limits }), await Outside.start(t)]
  const n1 = hosts.get('n1')
  await hosts.create(a!, 'n1')
  t.equal((await n1.request(a!, path(`wait:${outside.at('1')},add:late`))).status, 504)
  await until('it waits', () => outside.awaits('1'))
  outside.answer('1')
  await until('its code goes on', async () => JSON.parse((await n1.request(a!)).body).late === 1)
  const classes = classesOf({ limits: { queueMax: 2 } })
  n1.send({ type: 'declare', classes })
  const names = ['2', '3']
  const waiting = names.map((name) => n1.request(a!, path(`wait:${outside.at(name)}`)))
  await until('they wait', () => names.every((name) => outside.awaits(name)))
  // Of four more, two wait.
  const refused: number[] = []
  const more = Array.from({ length: 4 }, async () => {
    const { status } = await n1.request(a!)
    if (status !== 200) refused.push(status)
  })
  await until('the others are refused', () => refused.length === 2)
  for (const name of names) outside.answer(name)
  for (const { status } of await Promise.all(waiting)) t.equal(status, 200)
  await Promise.all(more)
  t.same(refused, [503, 503])
})

t.test('an operator waits for running events', async (t) => {
  const [hosts, outside] = [await Hosts.start(t, ['n1']), await Outside.start(t)]
  const n1 = hosts.get('n1')
  await hosts.create(a!, 'n1')
  const slow = n1.request(a!, path(`wait:${outside.at('1')},call:a,add:x`))
  await until('it waits', () => outside.awaits('1'))
  const frozen = n1.freeze(a!, true)
  outside.answer('1')
  t.match(JSON.parse((await slow).body), { x: 1, called: 1 })
  await frozen
  t.match((await n1.request(a!)).body, /ARIES_E_FROZEN/)
  await n1.freeze(a!, false)
  t.match(JSON.parse((await n1.request(a!)).body), { x: 1, here: 1 })
})

t.test('an operator and a move wait for a block that has outlived its event', async (t) => {
  const [hosts, outside] = [await Hosts.start(t, ['n1', 'n2']), await Outside.start(t)]
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  await hosts.create(a!, 'n1')
  const block = async (name: string): Promise<void> => {
    await n1.request(a!, path(`block:${outside.at(name)}`))
    await until('it waits', () => outside.awaits(name))
  }
  await block('1')
  const frozen = n1.freeze(a!, true)
  outside.answer('1')
  await frozen
  await n1.freeze(a!, false)
  await block('2')
  const moving = n1.move(a!, n2.address, true)
  await new Promise((resolve) => setTimeout(resolve, 100))
  outside.answer('2')
  await moving
  t.match(JSON.parse((await n2.request(a!)).body), { starts: 2 })
})

t.test('after a crash, clients go on and no event is repeated', async (t) => {
  const [hosts, outside] = [await Hosts.start(t, ['n1', 'n2']), await Outside.start(t)]
  await hosts.create(a!, 'n1')
  const links = new LinkPool()
  t.teardown(() => links.close())
  const guests = ['s', 't'].map((sid) => new SessionClient(links, sid, 'junction/a'))
  for (const guest of guests) await guest.open(hosts.get('n1'))
  guests[0]!.say(`add:x,tell:1,wait:${outside.at('1')},add:x`)
  await until('it waits', () => outside.awaits('1') && guests[1]!.received.length === 1)
  guests[0]!.say('add:x,tell:2')
  await until('the next is handled', () => guests[1]!.received.length === 2)
  await hosts.get('n1').kill()
  await hosts.store.evict('n1', await hosts.incarnation('n1'))
  await hosts.takeOver(a!, 1, 'n2')
  for (const guest of guests) await guest.moved({ ...hosts.get('n2').address, epoch: 2 })
  guests[0]!.say('add:x,tell:3')
  await until('all go on', () => guests.every(({ received }) => received.length === 3))
  for (const { received, faults } of guests) t.same([received, faults], [['1', '2', '3'], []])
  t.match(JSON.parse((await hosts.get('n2').request(a!)).body), { x: 3 })
})

const keyed = (key: string, query: string) => ({
  ...POST,
  path: `/?${query}`,
  headers: { 'idempotency-key': key },
})

t.test('the changes of a request with a key and its reply are one record', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a!)
  await host.request(a!)
  const call = keyed('call', '')
  const requests = [
    ...['do=add:x&body=bytes', 'do=add:x&body=packed', 'do=alone:x'].map((one) => keyed(one, one)),
    { ...call, headers: { ...call.headers, 'aries-call': 'do' }, body: encodeValue(['add:x']) },
  ]
  for (const request of requests) {
    const { seq } = (await host.store.load(a!))!
    t.equal((await host.request(a!, request as RequestInit)).status, 200)
    t.equal((await host.store.load(a!))!.seq, seq + 1, request.path)
  }
})

t.test('a reply whose body waits does not hold back other events', async (t) => {
  const [host, outside] = [await SpoiledHost.start(t), await Outside.start(t)]
  await host.open(a!)
  const slow = host.request(a!, keyed('slow', `do=stream:${outside.at('1')}`))
  await until('it waits', () => outside.awaits('1'))
  t.match(JSON.parse((await host.request(a!, path('add:x'))).body), { x: 1 })
  outside.answer('1')
  t.equal((await slow).body, 'begun1')
})

t.test('a refusal says that the changes are kept, and a repetition does not run', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a!)
  for (let i = 0; i < 2; i++) {
    const refused = await host.request(a!, keyed('large', 'do=add:x&body=large'))
    t.match(refused, { code: 'ARIES_E_REPLY_TOO_LARGE', body: /its changes are kept/ })
  }
  t.match(JSON.parse((await host.request(a!)).body), { x: 1 })
  await host.open(b!)
  const passed = await host.request(a!, keyed('passed', 'do=pass:b'))
  t.equal(passed.code, 'ARIES_E_WORKER_FAILED', "the refusal of its call is the worker's failure")
  t.match(await host.request(a!, path('add:x,flood')), { code: 'ARIES_E_WORKER_FAILED' }, 'not 503')
})
