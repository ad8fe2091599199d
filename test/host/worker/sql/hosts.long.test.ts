/** Workers with a database in real host processes. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import t, { type Test } from 'tap'
import { encodeCheckpoint } from '../../../../src/store/checkpoint.ts'
import { asleep } from '../../../helpers/asleep.ts'
import { decodeCheckpoint } from '../../../helpers/checkpoint.ts'
import { type HostOptions, Requester } from '../../../helpers/host-process.ts'
import { Hosts } from '../../../helpers/two-hosts.ts'
import { until } from '../../../helpers/until.ts'

const bank = { class: 'bank', key: 'b' }
const POST = { method: 'POST' }

const classes = (name: string): ReadonlyMap<string, string> =>
  new Map([['bank', fileURLToPath(new URL(`../../fixtures/${name}.ts`, import.meta.url))]])

const start = (t: Test, nodes: string[], options: Partial<HostOptions> = {}): Promise<Hosts> =>
  Hosts.start(t, nodes, { classes: classes('bank'), ...options })

const books = (transfers: number) => ({
  transfers,
  booked: transfers,
  sum: transfers > 0 ? 0 : null,
  integrity_check: 'ok',
})

/** Ends a host without warning. Another one takes the worker over. */
async function crash(hosts: Hosts, node: string, to: string): Promise<void> {
  await hosts.get(node).kill()
  await hosts.store.evict(node, await hosts.incarnation(node))
  await hosts.takeOver(bank, (await hosts.store.owner(bank))!.epoch, to)
}

t.test('acknowledged writes survive a crash of the host', async (t) => {
  const hosts = await start(t, ['n1', 'n2'])
  await hosts.create(bank, 'n1')
  const n1 = hosts.get('n1')
  for (let i = 1; i <= 150; i++) {
    const { status, body } = await n1.request(bank, { ...POST, path: `/?bytes=${i}` })
    t.equal(status, 200)
    if (i % 50 === 0) t.same(JSON.parse(body), books(i))
  }
  await crash(hosts, 'n1', 'n2')
  t.same(JSON.parse((await hosts.get('n2').request(bank)).body), books(150))
})

t.test('transfers go on while the worker moves; each counts once', async (t) => {
  const hosts = await start(t, ['n1', 'n2'])
  await hosts.create(bank, 'n1')
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  // More than the host keeps in memory.
  await n1.request(bank, { ...POST, path: '/?bytes=1500000' })
  let isOver = false
  let booked = 1
  const clients = Array.from({ length: 4 }, async () => {
    const client = new Requester(hosts.all)
    while (!isOver) {
      const { status, body } = await client.request(bank, POST)
      if (status !== 200) throw new Error(`${status} ${body}`)
      booked++
    }
  })
  for (let i = 0; i < 4; i++) {
    await (i % 2 ? n2 : n1).move(bank, (i % 2 ? n1 : n2).address)
    const before = booked
    await until('it serves there', () => booked > before + 20)
  }
  isOver = true
  await Promise.all(clients)
  t.same(JSON.parse((await n1.request(bank)).body), books(booked))
  await crash(hosts, 'n1', 'n2')
  t.same(JSON.parse((await n2.request(bank)).body), books(booked), 'and all is in the store')
})

t.test(
  'a standby has a large database on its disk, and takes over without the store',
  async (t) => {
    const hosts = await start(t, ['n1', 'n2'], { classOptions: { bank: { standby: 1 } } })
    const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
    await hosts.create(bank, 'n1')
    for (let i = 0; i < 3; i++) await n1.request(bank, { ...POST, path: '/?bytes=1500000' })
    n1.send({ type: 'standby-hosts', hosts: [n2.address] })
    for (let i = 0; i < 20; i++) await n1.request(bank, POST)
    await until('the standby is in step', () => n1.figures.get('bank/b')?.standby === 'n2')
    t.ok(n1.figures.get('bank/b')!.diskBytes! > 8_000_000)
    for (let i = 0; i < 20; i++) await n1.request(bank, POST)
    await n1.kill()
    await hosts.store.evict('n1', await hosts.incarnation('n1'))
    const owner = (await hosts.store.owner(bank))!
    const by = { node: 'n2', incarnation: await hosts.incarnation('n2'), host: 1 }
    const claim = await hosts.store.claim({
      ...by,
      id: bank,
      fromEpoch: owner.epoch,
      mode: 'takeover',
    })
    // What a load would find from now on: nothing.
    const store = new DatabaseSync(hosts.url.slice('sqlite:'.length), { timeout: 5_000 })
    store.exec('DELETE FROM aries_sections')
    store.close()
    await n2.open(bank, owner.epoch + 1, { epoch: owner.epoch, seq: owner.seq })
    t.match(claim, { ok: true, seq: owner.seq })
    t.same(JSON.parse((await n2.request(bank, POST)).body), books(44))
  },
)

t.test('a worker with a database sleeps and wakes', async (t) => {
  const hosts = await start(t, ['n1'], { classOptions: { bank: { sleepAfterMs: 50 } } })
  for (const [key, bytes] of [
    ['small', 0],
    ['large', 50_000],
  ] as const) {
    const id = { class: 'bank', key }
    await hosts.write(id, 'n1', { ...POST, path: `/?bytes=${bytes}` })
    await asleep(hosts.get('n1'), id)
    const { body } = await hosts.get('n1').request(id, POST)
    t.match(JSON.parse(body), { sum: 0, integrity_check: 'ok' })
    t.equal(JSON.parse(body).booked, JSON.parse(body).transfers)
    t.ok(JSON.parse(body).booked > 1)
  }
})

t.test('a large database that has moved falls asleep unopened', async (t) => {
  const hosts = await start(t, ['n1', 'n2'], {
    classOptions: { bank: { sleepAfterMs: 700 } },
    classes: classes('shelf'),
  })
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  await hosts.write(bank, 'n1', POST)
  await n1.move(bank, n2.address)
  await asleep(n2, bank)
  t.equal((await n2.request(bank)).body, '2000000')
})

t.test('a turn that throws or takes too long has changed nothing', async (t) => {
  const hosts = await start(t, ['n1'], { limits: { requestTimeoutMs: 300 } })
  await hosts.create(bank, 'n1')
  const n1 = hosts.get('n1')
  t.equal((await n1.request(bank, POST)).status, 200)
  const { seq } = (await hosts.store.owner(bank))!
  t.equal((await n1.request(bank, { ...POST, path: '/?fails' })).status, 500)
  t.equal((await n1.request(bank, { ...POST, path: '/?waits' })).status, 504)
  t.same(JSON.parse((await n1.request(bank)).body), books(1))
  t.equal((await hosts.store.owner(bank))?.seq, seq)
  t.same(JSON.parse((await n1.request(bank, POST)).body), books(2))
})

t.test('reads run at the same time once the tables exist, and cannot write', async (t) => {
  const options = { classes: classes('desk'), classOptions: { bank: { readsMax: 3 } } }
  const hosts = await start(t, ['n1'], options)
  await hosts.create(bank, 'n1')
  const n1 = hosts.get('n1')
  const read = (query = ''): Promise<string> =>
    n1.request(bank, { path: `/?${query}`, headers: { 'aries-node': 'n1' } }).then((it) => it.body)
  t.equal(await read(), '0', 'the first one creates the table')
  t.equal((await n1.request(bank, POST)).body, '1')
  // Each waits for the others, in the middle of its rows.
  t.same(await Promise.all([read('together=3'), read('together=3'), read('together=3')]), [
    '1',
    '1',
    '1',
  ])
  t.match(await read('writes'), /the database cannot be changed in a read.*readsMax/)
  t.equal(await read(), '1')
})

t.test('a database over its limit: the turn is undone', async (t) => {
  const classOptions = { bank: { sqlBytesMax: 200_000 } }
  const hosts = await start(t, ['n1'], { classOptions })
  await hosts.create(bank, 'n1')
  const n1 = hosts.get('n1')
  t.equal((await n1.request(bank, { ...POST, path: '/?bytes=50000' })).status, 200)
  const refused = await n1.request(bank, { ...POST, path: '/?bytes=60000' })
  t.equal(refused.status, 500)
  t.match(JSON.parse(refused.body), {
    error: { code: 'ARIES_E_STATE_TOO_LARGE', message: /\b200000\b.*sqlBytesMax/ },
  })
  t.same(JSON.parse((await n1.request(bank)).body), books(1))
})

t.test('a longer schema extends the database; older code does not open it then', async (t) => {
  const hosts = await start(t, ['n1'])
  await hosts.add('n2', { classes: classes('bank-2') })
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  for (const key of ['moved', 'failed']) {
    const id = { class: 'bank', key }
    await hosts.create(id, 'n1')
    await n1.request(id, POST)
    if (key === 'moved') {
      await n1.move(id, n2.address)
      await t.rejects(n2.move(id, n1.address), { code: 'ARIES_E_CLASS_OLDER' })
    } else {
      await hosts.store.evict('n1', await hosts.incarnation('n1'))
      await hosts.takeOver(id, (await hosts.store.owner(id))!.epoch, 'n2')
    }
    t.same(JSON.parse((await n2.request(id, POST)).body), { ...books(2), euros: 2 })
  }
})

t.test('a checkpoint has the database', async (t) => {
  const hosts = await start(t, ['n1'])
  await hosts.create(bank, 'n1')
  const n1 = hosts.get('n1')
  for (let i = 0; i < 3; i++) await n1.request(bank, POST)
  const saved = (await hosts.store.load(bank))!
  const file = Buffer.concat([...encodeCheckpoint(bank, saved, new Date(0).toISOString())])
  const { sections, version } = decodeCheckpoint(file)
  const other = { class: 'bank', key: 'copy' }
  const claim = { id: other, fromEpoch: 0, node: 'n1', incarnation: 1, host: 1 }
  const claimed = await hosts.store.claim({ ...claim, mode: 'takeover' })
  if (!claimed.ok) throw new Error(claimed.reason)
  const record = { id: other, epoch: claimed.epoch, seq: 1, set: sections, remove: [], version }
  t.same(await hosts.store.commit('n1', 1, [record]), ['ok'])
  await n1.open(other, claimed.epoch)
  t.same(JSON.parse((await n1.request(other)).body), books(3))
})

t.test('a standby has the database, too', async (t) => {
  const hosts = await start(t, ['n1', 'n2'], { classOptions: { bank: { standby: 1 } } })
  const [n1, n2] = [hosts.get('n1'), hosts.get('n2')]
  n1.send({ type: 'standby-hosts', hosts: [n2.address] })
  await hosts.create(bank, 'n1')
  await until('the standby is in step', () => n1.figures.get('bank/b')?.standby === 'n2')
  for (let i = 0; i < 60; i++) await n1.request(bank, { ...POST, path: '/?bytes=30000' })
  await n1.kill()
  await hosts.store.evict('n1', await hosts.incarnation('n1'))
  const owner = (await hosts.store.owner(bank))!
  const claim = { id: bank, fromEpoch: owner.epoch, node: 'n2', incarnation: 1, host: 1 }
  const claimed = await hosts.store.claim({ ...claim, mode: 'takeover' })
  if (!claimed.ok) throw new Error(claimed.reason)
  await n2.open(bank, claimed.epoch, { epoch: owner.epoch, seq: claimed.seq })
  t.same(JSON.parse((await n2.request(bank)).body), books(60))
})

t.test('a full disk: the turn is undone, and the host goes on', async (t) => {
  const isRoot = process.getuid?.() === 0
  if (process.platform !== 'linux' || !isRoot) return t.pass('needs root on Linux')
  const folder = mkdtempSync(join(tmpdir(), 'aries-full-'))
  const fill = fileURLToPath(new URL('../../fixtures/fill-disk.ts', import.meta.url))
  const command = 'mount -t tmpfs -o size=3m none "$0" && TMPDIR="$0" exec "$1" "$2"'
  const run = ['--mount', 'sh', '-c', command, folder, process.execPath, fill]
  const { stdout } = await promisify(execFile)('unshare', run)
  rmSync(folder, { recursive: true })
  t.same(JSON.parse(stdout), {
    first: 'ARIES_E_DATABASE_FILE',
    next: [{ n: 1 }],
    checkpoint: 'the folder: ENOSPC: no space left on device, write',
    small: 'no error',
    larger: 'ARIES_E_DATABASE_FILE',
  })
  return undefined
})
