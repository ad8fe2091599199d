import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import t from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { StoreAway, StoreRefusal } from '../../src/store/common.ts'
import { openStore } from '../../src/store/drivers/open.ts'
import type { Store } from '../../src/store/store.ts'
import { administer, adminOf, setReadOnly, startPostgres } from '../helpers/postgres.ts'
import { storeOf } from '../helpers/store.ts'
import { until } from '../helpers/until.ts'
import { claimOf, ownedWorker, stateOf, turn } from './helpers.ts'

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
/** Parameters that PgBouncer and the proxy of RDS take as they are. */
const PASSED_ON = ['user', 'database', 'client_encoding', 'application_name']
/** The message that ends an answer outside of a transaction. */
const READY = Buffer.from('Z\0\0\0\x05I')

t.test('a restart under load loses nothing that was acknowledged, and fails few', async (t) => {
  const store = await storeOf(t, postgres.url)
  const loads = await Promise.all(Array.from({ length: 8 }, () => startLoad(store)))
  await Promise.all(loads.map((load) => load.reaches(20)))
  await postgres.restart()
  await Promise.all(loads.map((load) => load.reaches(20)))
  await Promise.all(loads.map((load) => load.stop()))
  for (const load of loads) {
    const { seq } = (await store.load(load.id))!
    t.equal(seq, load.acknowledged())
    t.same(await stateOf(store, load.id), { v: String(seq) })
  }
})

t.test('connections that are cut in the middle: each turn is applied once', async (t) => {
  const store = await storeOf(t, postgres.url)
  const admin = await adminOf(t, postgres)
  const load = await startLoad(store)
  for (let cut = 0; cut < 20; cut++) {
    await load.reaches(5)
    await admin.query(
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'aries'",
    )
  }
  await load.reaches(5)
  await load.stop()
  t.match(await store.load(load.id), { seq: load.acknowledged() })
})

t.test('an answer that is lost after the work was done', async (t) => {
  const proxy = await startProxy(t)
  const store = await storeOf(t, proxy.url)
  const { node, id } = await ownedWorker(store)
  proxy.loseNextAnswer('aries-commit')
  t.same(await store.commit(node, 1, [turn(id, 1, 1, { v: '1' })]), ['ok'], 'found to be done')
  t.match(await store.load(id), { seq: 1 })
  proxy.loseNextAnswer('aries-claim')
  const claim = store.claim(claimOf(id, 1, node, 1))
  await t.rejects(claim, { code: 'ARIES_E_STORE', message: /\bclaim\b/ })
  t.match(await store.owner(id), { epoch: 2 })
  await store.evict(node, 1)
  proxy.loseNextAnswer('aries-commit')
  const late = store.commit(node, 1, [turn(id, 2, 2, { v: '2' })])
  await t.rejects(late, { code: 'ARIES_E_STORE', message: /\bcommit\b/ }, 'not known')
})

t.test('four connections stay open when they are idle, and further ones close', async (t) => {
  const parameters = 'application_name=idle&connections=6&connect_timeout=60'
  const store = await storeOf(t, `${postgres.url}?${parameters}`)
  const admin = await adminOf(t, postgres)
  const count = async (): Promise<number> =>
    (await admin.query("SELECT FROM pg_stat_activity WHERE application_name = 'idle'")).rows.length
  await Promise.all(Array.from({ length: 6 }, () => store.nodes()))
  t.ok((await count()) > 4)
  await until('the idle connections have closed', async () => (await count()) <= 4)
  await store.nodes()
  t.equal(await count(), 4)
})

t.test('a pooler that does not reach the server is asked again', async (t) => {
  const proxy = await startProxy(t)
  const store = await storeOf(t, proxy.url)
  const { node, id } = await ownedWorker(store)
  const refused = proxy.refuse()
  const commit = store.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
  await refused
  proxy.accept()
  t.same(await commit, ['ok'])
  t.same(
    proxy.parameters.filter((name) => !PASSED_ON.includes(name)),
    [],
    'poolers take no other parameter in the packet that opens a connection',
  )
})

for (const code of ['XX000', '58000', '0A000']) {
  t.test(`a proxy that reports an outage as ${code} is asked again`, async (t) => {
    const proxy = await startProxy(t)
    const store = await storeOf(t, proxy.url)
    const { node, id } = await ownedWorker(store)
    const refused = proxy.refuse(code)
    const commit = store.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
    await refused
    proxy.accept()
    t.same(await commit, ['ok'])

    const refusedAgain = proxy.refuse(code)
    await store.close()
    const opening = storeOf(t, proxy.url)
    await refusedAgain
    proxy.accept()
    t.ok(await opening, 'also by a process that starts during the outage')
  })
}

t.test('the error of a proxy does not say that a commit was undone', async (t) => {
  const proxy = await startProxy(t)
  const store = await storeOf(t, proxy.url)
  const { node, id } = await ownedWorker(store)
  proxy.replaceAnswers(1)
  t.same(await store.commit(node, 1, [turn(id, 1, 1, { v: '1' })]), ['ok'])

  const reading = setInterval(() => void store.nodes().catch(() => undefined), 50)
  t.teardown(() => clearInterval(reading))
  proxy.replaceAnswers(Number.POSITIVE_INFINITY)
  const error = await store.commit(node, 1, [turn(id, 1, 2)]).catch((thrown: unknown) => thrown)
  t.match(error, { code: 'ARIES_E_STORE' }, 'the call ends although reads get answers')
  t.notOk(error instanceof StoreRefusal)
})

t.test('a database that takes no connections is away, and refuses no write', async (t) => {
  await administer(postgres, 'CREATE DATABASE closed')
  const store = await storeOf(t, postgres.url.replace(/postgres$/, 'closed'))
  const { node } = await ownedWorker(store)
  await administer(
    postgres,
    'ALTER DATABASE closed ALLOW_CONNECTIONS false',
    "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = 'closed'",
  )
  await until('no connection is left', () =>
    store.nodes().then(
      () => false,
      () => true,
    ),
  )
  t.type(await store.commit(node, 1, []).catch((thrown: unknown) => thrown), StoreAway)
})

t.test('a server that takes no writes for a moment is asked again', async (t) => {
  const store = await storeOf(t, postgres.url)
  const { node, id } = await ownedWorker(store)
  await setReadOnly(postgres, 'on')
  await until('it takes none', async () => {
    const client = new pg.Client({ connectionString: postgres.url })
    await client.connect()
    const { rows } = await client.query('SHOW transaction_read_only')
    await client.end()
    return rows[0].transaction_read_only === 'on'
  })
  const commit = store.commit(node, 1, [turn(id, 1, 1, { v: '1' })])
  await setReadOnly(postgres, 'off')
  t.same(await commit, ['ok'])
})

t.test('a standby is not taken for the store', async () => {
  await postgres.halt()
  writeFileSync(join(postgres.data, 'standby.signal'), '')
  await postgres.restart()
  const written: string[] = []
  const log = createLogger({ role: 'node', id: 'test' }, 'warn', {
    write: (line) => void written.push(line),
  })
  const opening = openStore({ log }, postgres.url)
  await until('it says why it waits', () => written.join('').includes('the server is a standby'))
  await administer(postgres, 'SELECT pg_promote()')
  await (await opening).close()
})

/** Passes bytes between the store and the server; may cut the connection instead of an answer. */
async function startProxy(t: { teardown(end: () => void): void }): Promise<{
  url: string
  /** Takes the name of a statement, because the store also asks the server by itself. */
  loseNextAnswer(statement: string): void
  /** The server runs the next commits, but the proxy reports an error of its own and keeps the connection. */
  replaceAnswers(count: number): void
  /** Cuts all connections, and answers new ones as PgBouncer does when its server is away; resolves then. */
  refuse(code?: string): Promise<void>
  accept(): void
  /** Names of those in the packets that opened connections. */
  readonly parameters: readonly string[]
}> {
  const target = new URL(postgres.url)
  let toLose: string | undefined
  let toReplace = 0
  let refusalCode = ''
  let refuse: (() => void) | undefined
  const parameters: string[] = []
  const clients = new Set<Socket>()
  const server = createServer((client) => {
    clients.add(client)
    client.once('data', (packet) => {
      const texts = packet.toString('latin1', 8).split('\0')
      parameters.push(...texts.filter((text, i) => i % 2 === 0 && text !== ''))
    })
    if (refuse) {
      client.on('error', () => undefined)
      client.once('data', () => client.end(poolerError(refusalCode)))
      refuse()
      return
    }
    const upstream = createConnection(Number(target.port), target.hostname)
    for (const socket of [client, upstream]) {
      socket.on('error', () => undefined)
      socket.on('close', () => {
        client.destroy()
        upstream.destroy()
      })
    }
    client.pipe(upstream)
    let isLost = false
    let isReplaced = false
    client.on('data', (packet) => {
      if (toLose !== undefined && packet.includes(toLose)) {
        isLost = true
        toLose = undefined
      }
      isReplaced = packet.includes('aries-commit') && toReplace-- > 0
    })
    upstream.on('data', (answer) => {
      if (isLost) client.destroy()
      else if (isReplaced) client.write(Buffer.concat([poolerError('XX000'), READY]))
      else client.write(answer)
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => void server.close())
  const url = new URL(postgres.url)
  url.port = String((server.address() as AddressInfo).port)
  return {
    url: url.href,
    loseNextAnswer(statement) {
      toLose = statement
    },
    replaceAnswers(count) {
      toReplace = count
    },
    refuse(code = '08P01') {
      refusalCode = code
      for (const client of clients) client.destroy()
      return new Promise((resolve) => {
        refuse = resolve
      })
    },
    accept() {
      refuse = undefined
    },
    parameters,
  }
}

/** An error that names no function of the server. */
function poolerError(code: string): Buffer {
  const body = Buffer.from(`SFATAL\0C${code}\0Mthe server cannot be reached\0\0`)
  const head = Buffer.alloc(5, 'E')
  head.writeInt32BE(body.length + 4, 1)
  return Buffer.concat([head, body])
}

interface Load {
  readonly id: { class: string; key: string }
  acknowledged(): number
  /** Resolves when so many more turns were acknowledged; rejects when one failed. */
  reaches(count: number): Promise<void>
  stop(): Promise<void>
}

/** One worker that commits turn after turn. */
async function startLoad(store: Store): Promise<Load> {
  const { node, id } = await ownedWorker(store)
  let acknowledged = 0
  let stopped = false
  const loop = (async () => {
    while (!stopped) {
      const seq = acknowledged + 1
      const [result] = await store.commit(node, 1, [turn(id, 1, seq, { v: String(seq) })])
      if (result !== 'ok') throw new Error(`turn ${seq} was ${result}`)
      acknowledged = seq
    }
  })()
  const failed = loop.then(() => undefined)
  failed.catch(() => undefined)
  return {
    id,
    acknowledged: () => acknowledged,
    async reaches(count) {
      const wanted = acknowledged + count
      while (acknowledged < wanted) await Promise.race([failed, sleep(1)])
    },
    stop() {
      stopped = true
      return loop
    },
  }
}
