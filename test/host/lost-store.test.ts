import t from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import { type Answer, SpoiledHost } from '../helpers/host-in-process.ts'
import { until } from '../helpers/until.ts'

const POST = { method: 'POST' }
const a = { class: 'counter', key: 'a' }
const b = { class: 'counter', key: 'b' }

const countOf = (body: string): number => (JSON.parse(body) as { value: number }).value

/** Repeats a write until the store is seen to be back. */
async function countWhenBack(host: SpoiledHost, id: typeof a): Promise<number> {
  let answer: Answer | undefined
  await until('the store is back', async () => {
    answer = await host.request(id, POST)
    return answer.code !== 'ARIES_E_STORE'
  })
  return countOf(answer!.body)
}

for (const spoil of ['answers', 'everything'] as const) {
  t.test(`a commit in doubt is looked up and counts once: the store loses ${spoil}`, async (t) => {
    const host = await SpoiledHost.start(t)
    await host.open(a)
    t.equal((await host.request(a, POST)).status, 200)
    host.spoil = spoil
    const { records } = host
    const held = Promise.withResolvers<void>()
    host.hold = held.promise
    const inDoubt = host.request(a, POST)
    await until('the commit has begun', () => host.records > records)
    // Otherwise the host could look the commit up before the next request.
    host.spoil = 'everything'
    held.resolve()
    t.match(await inDoubt, { status: 502, code: 'ARIES_E_OUTCOME_UNKNOWN' })
    t.equal((await host.request(a)).status, 421, 'no read sees what may not be in the store')
    t.equal((await host.request(a, POST)).code, 'ARIES_E_STORE')

    host.spoil = 'nothing'
    t.equal(await countWhenBack(host, a), 3)
    t.match(await host.store.owner(a), { epoch: 1, seq: 3 }, 'the worker has stayed open')
  })
}

t.test('a worker with a commit in doubt is dropped if its node was evicted', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a)
  host.spoil = 'everything'
  t.equal((await host.request(a, POST)).code, 'ARIES_E_OUTCOME_UNKNOWN')
  const { node, incarnation } = (await host.store.owner(a))!
  await host.store.evict(node, incarnation)
  host.spoil = 'nothing'
  await until('it is gone', () => host.sent.some(({ type }) => type === 'gone'))
  t.match(await host.store.owner(a), { seq: 0 })
})

t.test('a lost store: reads go on, writes are refused before anything is sent', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a)
  await host.open(b)
  t.equal((await host.request(b, POST)).status, 200)
  host.spoil = 'everything'
  t.equal((await host.request(a, POST)).code, 'ARIES_E_OUTCOME_UNKNOWN')
  const sent = host.records
  for (let i = 0; i < 3; i++) {
    const answer = await host.request(b, POST)
    t.equal(answer.status, 503)
    t.equal(answer.code, 'ARIES_E_STORE')
    t.ok(answer.headers.get('retry-after'))
    t.equal(countOf((await host.request(b)).body), 1, 'the refused turn is undone')
  }
  host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
  t.equal((await host.request(b)).status, 421, 'a read that nobody can confirm is asked again')
  host.ipc.tell('read-lease', { atMs: machineMs() + 60_000 })
  t.equal(countOf((await host.request(b)).body), 1, 'and answered when the read lease is renewed')
  t.equal(host.records, sent, 'nothing was sent')
  host.spoil = 'nothing'
  t.equal(await countWhenBack(host, b), 2)
  t.match(await host.store.owner(b), { epoch: 1, seq: 2 }, 'b was never dropped')
})

t.test('a request behind a failed commit is told the truth', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a)
  await host.open(b)
  host.spoil = 'everything'
  const open = host.holdCommits()
  const first = host.request(a, POST)
  await until('a is with the store', () => host.records === 1)
  const second = host.request(b, POST)
  await host.request({ class: 'probe', key: 'none' })
  open()
  t.equal((await first).code, 'ARIES_E_OUTCOME_UNKNOWN')
  const answer = await second
  t.match(answer.code, /^ARIES_E_(OUTCOME_UNKNOWN|STORE)$/)
  t.equal(host.records, 1)
  host.spoil = 'nothing'
  t.equal(await countWhenBack(host, b), answer.code === 'ARIES_E_STORE' ? 1 : 2)
})

t.test(
  'fenced while a commit is under way: its outcome is unknown, not "not applied"',
  async (t) => {
    const host = await SpoiledHost.start(t)
    await host.open(a)
    const open = host.holdCommits()
    const write = host.request(a, POST)
    await until('the record is with the store', () => host.records === 1)
    host.ipc.tell('fenced')
    t.equal((await write).code, 'ARIES_E_OUTCOME_UNKNOWN')
    open()
    await until('it has been applied', async () => (await host.store.owner(a))?.seq === 1)
  },
)

t.test('a slow store counts as lost, but sent commits are awaited', async (t) => {
  const host = await SpoiledHost.start(t)
  await host.open(a)
  await host.open(b)
  const open = host.holdCommits()
  const write = host.request(a, POST)
  await until('the record is with the store', () => host.records === 1)
  host.passSilence()
  t.equal((await host.request(b, POST)).code, 'ARIES_E_STORE')
  t.equal((await host.request(b)).status, 200)
  open()
  t.equal((await write).status, 200)
  t.equal((await host.request(b, POST)).status, 200)
})

t.test('an alarm rings once, whether the store is lost before its turn or in it', async (t) => {
  const host = await SpoiledHost.start(t)
  const [first, second] = ['a', 'b'].map((key) => ({ class: 'reminder', key })) as [
    typeof a,
    typeof a,
  ]
  const ask = async (id: typeof a, path = '/') =>
    JSON.parse((await host.request(id, { path })).body)
  for (const id of [first, second]) await host.open(id)
  const times = [
    (await ask(first, '/?in=3600000')).alarm,
    (await ask(second, '/?in=7200000')).alarm,
  ]
  host.spoil = 'everything'
  host.passTime(3_600_000)
  await until('the first is in doubt', async () => (await host.request(first)).status === 421)
  const { records } = host
  host.passTime(3_600_000)
  t.equal((await ask(second)).calls, 0, 'the second waits')
  t.match(
    await host.store.dueAlarms(0, times[1], 9),
    times.map((dueMs) => ({ dueMs })),
    'neither is put off',
  )
  t.equal(host.records, records)
  host.spoil = 'nothing'
  for (const [i, id] of [first, second].entries()) {
    await until('it rings', async () => (await ask(id)).alarm === null)
    t.same((await ask(id)).rang, [times[i]])
  }
  t.match(await host.store.owner(second), { epoch: 1 })
})

for (const name of ['caller', 'relaxed-caller']) {
  t.test(`${name}: a call leaves when the turns before it are durable`, async (t) => {
    const host = await SpoiledHost.start(t)
    const [caller, ledger] = [name, 'ledger'].map((name) => ({ class: name, key: 'a' })) as [
      typeof a,
      typeof a,
    ]
    // How old a backlog is must not depend on how fast the test is.
    host.standsMs = performance.now()
    for (const id of [caller, ledger]) await host.open(id)
    const open = host.holdCommits()
    const noted = host.request(caller, { path: '/note' })
    await until('the commit is under way', () => host.records > 0)
    const added = host.request(caller, { path: '/add' })
    for (let i = 0; i < 5; i++) t.equal((await host.request(ledger)).body, '{"sum":0}')
    open()
    t.same([(await noted).status, (await added).body], [200, '1'])
  })
}
