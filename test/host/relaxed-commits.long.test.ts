import t, { type Test } from 'tap'
import { machineMs } from '../../src/base/machine-clock.ts'
import { BACKLOG_AGE_MS_MAX, BACKLOG_TURNS_MAX } from '../../src/host/worker/turns/backlog.ts'
import { SpoiledHost } from '../helpers/host-in-process.ts'
import { until } from '../helpers/until.ts'

const POST = { method: 'POST' }
const a = { class: 'relaxed', key: 'a' }
const b = { class: 'relaxed', key: 'b' }
const strict = { class: 'counter', key: 's' }
const countOf = (body: string): number => (JSON.parse(body) as { value: number }).value

async function start(t: Test): Promise<SpoiledHost> {
  const host = await SpoiledHost.start(t)
  // How old the backlog is must not depend on how fast the test is.
  host.standsMs = performance.now()
  t.teardown(() => {
    host.hold = undefined
    host.spoil = 'nothing'
  })
  return host
}

const seqOf = async (host: SpoiledHost, id = a): Promise<number | undefined> =>
  (await host.store.owner(id))?.seq

t.test('answers before its commit, unlike a strict worker', async (t) => {
  const host = await start(t)
  await host.open(a)
  await host.open(strict)
  const open = host.holdCommits()
  for (let i = 1; i <= 20; i++) t.equal(countOf((await host.request(a, POST)).body), i)
  t.equal(countOf((await host.request(a)).body), 20)
  t.equal(await seqOf(host), 0, 'nothing is committed')
  let isAnswered = false
  const waiting = host.request(strict, POST).then((answer) => {
    isAnswered = true
    return answer
  })
  t.equal(countOf((await host.request(a, POST)).body), 21)
  t.notOk(isAnswered)
  open()
  t.equal((await waiting).status, 200)
  await until('all is committed, in order', async () => (await seqOf(host)) === 21)
})

t.test('waits for commits above the limit of pending turns', async (t) => {
  const host = await start(t)
  await host.open(a)
  await host.open(b)
  const open = host.holdCommits()
  let answered = 0
  let sent = 0
  const asked: Promise<void>[] = []
  while (sent < BACKLOG_TURNS_MAX + 50) {
    const some = Array.from({ length: 50 }, async () => {
      const { status } = await host.request(a, POST)
      if (status === 200) answered++
    })
    asked.push(...some)
    sent += 50
    if (sent <= BACKLOG_TURNS_MAX) await Promise.all(some)
  }
  t.equal(answered, BACKLOG_TURNS_MAX)
  // Bytes: of another worker, which has turns to spare.
  const large = { ...POST, path: `/?bytes=${5 * 1024 * 1024}` }
  t.equal((await host.request(b, large)).status, 200)
  let isAnswered = false
  const second = host.request(b, large).then(() => (isAnswered = true))
  t.equal((await host.request({ class: 'relaxed', key: 'none' })).status, 421, 'a round later')
  t.equal(answered, BACKLOG_TURNS_MAX, 'the others wait')
  t.notOk(isAnswered)
  open()
  await Promise.all([...asked, second])
  t.equal(answered, sent)
  t.equal(await seqOf(host), sent)
})

for (const spoil of ['everything', 'answers'] as const) {
  t.test(`a lost store (${spoil}): answers for a moment, then 503, loses nothing`, async (t) => {
    const host = await start(t)
    await host.open(a)
    await host.open(b)
    await host.open(strict)
    host.ipc.tell('read-lease', { atMs: machineMs() + 60_000 })
    t.equal((await host.request(a, POST)).status, 200)
    host.spoil = spoil
    let done = 1
    for (let i = 0; i < 10; i++) {
      t.equal(countOf((await host.request(a, POST)).body), ++done)
      t.equal((await host.request(b, POST)).status, 200)
    }
    host.spoil = 'everything'
    t.not((await host.request(strict, POST)).status, 200, 'the store is known to be lost')
    t.equal(countOf((await host.request(a, POST)).body), ++done)
    host.aheadMs += 2 * BACKLOG_AGE_MS_MAX
    t.equal((await host.request(a, POST)).code, 'ARIES_E_STORE', 'its oldest turn is too old')
    t.equal(countOf((await host.request(a)).body), done, 'the refused turn is undone')
    t.notOk(
      host.sent.some((message) => message.type === 'gone' && message.id?.class === 'relaxed'),
      'it is not dropped',
    )
    host.spoil = 'nothing'
    await until('the store gets what it has not', async () => (await seqOf(host)) === done)
    await until('of both', async () => (await seqOf(host, b)) === 10)
    t.equal(countOf((await host.request(a, POST)).body), done + 1)
    await until('and goes on', async () => (await seqOf(host)) === done + 1)
  })
}

t.test('a fenced worker loses turns that were not committed', async (t) => {
  const host = await start(t)
  await host.open(a)
  t.equal(countOf((await host.request(a, POST)).body), 1)
  await until('committed', async () => (await seqOf(host)) === 1)
  const open = host.holdCommits()
  t.equal(countOf((await host.request(a, POST)).body), 2)
  await host.store.evict('n1', 1)
  const other = await host.store.register('n2', 600_000)
  const claim = { id: a, fromEpoch: 1, node: 'n2', incarnation: other, host: 1 } as const
  t.match(await host.store.claim({ ...claim, mode: 'takeover' }), { ok: true, seq: 1 })
  open()
  await until('dropped', () => host.sent.some((message) => message.type === 'gone'))
  t.match(
    host.sent.find((message) => message.type === 'gone'),
    { id: a, why: 'fenced' },
  )
  t.equal((await host.request(a)).status, 421)
  t.equal((await host.store.owner(a))?.seq, 1, 'none of it was applied')
  t.match(host.errors, [/"turns":1,.*lost turns of a relaxed worker/])
})

t.test('a fenced worker that has changed nothing reports no lost turns', async (t) => {
  const host = await start(t)
  await host.open(a)
  // Without a fresh read lease, the store has to confirm each read.
  host.ipc.tell('read-lease', { atMs: machineMs() - 1_000 })
  const open = host.holdCommits()
  const read = host.request(a)
  await until('a confirmation is with the store', () => host.records > 0)
  await host.ipc.call('forget', { id: a, epoch: 2 })
  open()
  t.equal((await read).status, 421)
  t.strictSame(host.errors, [])
})

t.test('a host that is fenced during its last commits still ends', async (t) => {
  const host = await start(t)
  await host.open(a)
  const open = host.holdCommits()
  t.equal(countOf((await host.request(a, POST)).body), 1)
  let isStopped = false
  const stopped = host.host.stop().then(() => (isStopped = true))
  await until('its port is closed', async () => {
    return await fetch(`http://127.0.0.1:${host.port}`).then(
      () => false,
      () => true,
    )
  })
  await until('its commit is with the store', () => host.records > 0)
  t.notOk(isStopped, 'not before all is committed, or never will be')
  await host.store.evict('n1', 1)
  open()
  await stopped
})

t.test('goes on when a late attempt has already stored its commit', async (t) => {
  const host = await start(t)
  await host.open(a)
  host.spoil = 'twice'
  t.equal(countOf((await host.request(a, POST)).body), 1)
  await until('it was sent', () => host.records > 0)
  host.spoil = 'nothing'
  t.equal(countOf((await host.request(a, POST)).body), 2)
  await until('both are there, each once', async () => (await seqOf(host)) === 2)
  t.notOk(host.sent.some((message) => message.type === 'gone'))
})

t.test('does not send waiting commits twice after a refusal', async (t) => {
  const host = await start(t)
  await host.open(a)
  const open = host.holdCommits()
  host.spoil = 'twice'
  t.equal(countOf((await host.request(a, POST)).body), 1)
  await until('the first is with the store', () => host.records === 1)
  // These come while it is, and wait for their turn.
  for (let i = 2; i <= 20; i++) t.equal(countOf((await host.request(a, POST)).body), i)
  host.spoil = 'nothing'
  open()
  await until('each is there once', async () => (await seqOf(host)) === 20)
  t.equal(host.records, 20)
  t.notOk(host.sent.some((message) => message.type === 'gone'))
  t.equal(countOf((await host.request(a, POST)).body), 21)
  await until('and it goes on', async () => (await seqOf(host)) === 21)
})

t.test('a node without a confirmed lease waits for its commits', async (t) => {
  const host = await start(t)
  await host.open(a)
  host.ipc.tell('read-lease', { atMs: machineMs() - 10_000 })
  const open = host.holdCommits()
  let isAnswered = false
  const write = host.request(a, POST).then(() => (isAnswered = true))
  await until('the record is with the store', () => host.records === 1)
  t.notOk(isAnswered)
  open()
  await write
})

t.test('an Idempotency-Key and its effect are one record', async (t) => {
  const host = await start(t)
  await host.open(a)
  const open = host.holdCommits()
  const keyed = { ...POST, headers: { 'idempotency-key': 'once' } }
  t.equal(countOf((await host.request(a, keyed)).body), 1)
  const again = await host.request(a, keyed)
  t.equal(again.headers.get('idempotent-replayed'), 'true')
  t.equal(countOf((await host.request(a)).body), 1)
  open()
  await until('one record', async () => (await seqOf(host)) === 1)
})
