/** Workers with `static interleaving = true` on stores that are slow or fail. */
import t from 'tap'
import { encodeValue } from '../../src/worker/section.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { Outside } from '../helpers/outside.ts'
import { SessionClient } from '../helpers/session-client.ts'
import { until } from '../helpers/until.ts'

const [a, b] = ['a', 'b'].map((key) => ({ class: 'junction', key }))
const path = (steps: string): { path: string } => ({ path: `/?do=${steps}` })
const POST = { method: 'POST' }

/** What the host has sent before has arrived after these. */
async function roundTrips(host: SpoiledHost): Promise<void> {
  for (let i = 0; i < 5; i++) await host.request({ class: 'junction', key: 'elsewhere' })
}

t.test('messages and calls wait for the changes made before them', async (t) => {
  const [host, outside] = [await SpoiledHost.start(t), await Outside.start(t)]
  await host.open(a!)
  await host.open(b!)
  const guest = await SessionClient.open(t, host.port, 'junction/a')
  await host.request(b!)

  const before = host.records
  const open = host.holdCommits()
  guest.say(`add:x,add:y,tell:told,wait:${outside.at('1')},add:y`)
  await until('it waits', () => outside.awaits('1'))
  const answers: string[] = []
  const ask = async (steps: string): Promise<void> => {
    answers.push((await host.request(a!, path(steps))).body)
  }
  const read = ask('tell:after')
  const call = ask('call:b')
  await until('the changes are with the store', () => host.records > before)
  await roundTrips(host)
  t.same([guest.received, answers], [[], []])
  t.notMatch((await host.request(b!)).body, /called/)
  t.equal(guest.acked, 0)

  open()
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
  const open = host.holdCommits()
  const before = host.records
  outside.answer('1')
  await until('the change is with the store', () => host.records > before)
  await roundTrips(host)
  t.same(pieces, ['begun'])
  open()
  await read
  t.equal(pieces.join(), 'begun,1')
})

t.test('the loss of a worker in doubt ends events that may have changed something', async (t) => {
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
  await host.ipc.call('forget', { id: a!, epoch: 2 })
  t.equal((await early).code, 'ARIES_E_OUTCOME_UNKNOWN')
  t.equal((await late).code, 'ARIES_E_OUTCOME_UNKNOWN', 'the failed record may have its changes')
  t.match(
    host.sent.findLast((m) => m.type === 'gone'),
    { id: a, why: 'fenced' },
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
  const open = host.holdCommits()
  const before = host.records
  const write = host.request(a!, { ...POST, ...path('add:x') })
  await until('the record is with the store', () => host.records > before)
  host.passSilence()
  const refused = await host.request(a!, { ...POST, ...path('add:x') })
  t.same([refused.status, refused.code], [503, 'ARIES_E_STORE'])
  open()
  t.match(JSON.parse((await write).body), { x: 1 })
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
