/** Large databases: their pages are in a file, and not in memory. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, readlinkSync, rmSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { randomInt, realWorld, seededRandom } from '../../../../src/base/world.ts'
import { collector } from '../../../../src/host/control/memory.ts'
import { Copy } from '../../../../src/host/moves/copy.ts'
import { Replica } from '../../../../src/host/moves/protocol/replica.ts'
import {
  ArrivingSections,
  canRead,
  fileProof,
  openDatabase,
} from '../../../../src/host/worker/sql/index.ts'
import type { DatabaseSource } from '../../../../src/host/worker/sql/shared-file.ts'
import { Worker } from '../../../../src/worker/index.ts'
import { isOfDatabase } from '../../../../src/worker/section.ts'
import { type Changes, SectionState } from '../../../../src/worker/state.ts'

// A folder of its own: other processes have such files, too.
const space = /\d+/.exec(readlinkSync('/proc/self/ns/pid'))![0]
const { pid: ended } = spawnSync('true')
const LIVE = [`aries-sql-${space}-${process.pid}-x`, 'aries-sql-1-1-new'].toSorted()
const KILLED = [`aries-sql-${space}-${ended}-x`, 'aries-sql-1-1-old']
const folders = [...LIVE, ...KILLED].map((name) => [name, { db: 'half' }] as const)
process.env['TMPDIR'] = t.testdir(Object.fromEntries(folders))
utimesSync(join(tmpdir(), 'aries-sql-1-1-old'), 0, 0)

class Notes extends Worker {
  static override readonly schema = ['CREATE TABLE notes(id INTEGER PRIMARY KEY, text TEXT)']
  override fetch(): Response {
    return new Response()
  }
}

const FILL = `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ?)
  INSERT INTO notes SELECT i, hex(randomblob(400)) FROM n`

/** A worker with a database, without a host. */
class Shop {
  state: SectionState
  database: NonNullable<ReturnType<typeof openDatabase>>
  seq = 0
  readonly commits = { follow: () => undefined, unfollow: () => undefined }
  onTurn: ((changes: Changes) => void) | undefined

  constructor(sections?: ReadonlyMap<string, Uint8Array>) {
    this.state = new SectionState(sections)
    this.database = openDatabase(this.state, Notes, () => 1e9)!
  }

  turn(run: (sql: Shop['database']['sql']) => void): void {
    this.state.beginTurn()
    run(this.database.sql)
    this.database.commit()
    const changes = this.state.endTurn()
    this.database.accepted()
    this.seq++
    this.onTurn?.(changes)
  }

  get digest(): unknown {
    this.state.beginTurn()
    const found = [
      ...this.database.sql`PRAGMA integrity_check`,
      ...this.database.sql`SELECT count(*) n, sum(id * length(text)) s, max(text) m FROM notes`,
    ]
    this.database.endStatements()
    this.state.rollBack()
    return found
  }

  /** As when its code may still be running. */
  replace(): void {
    this.database.close()
    this.state = new SectionState(this.state.sections)
    this.database = openDatabase(this.state, Notes, () => 1e9)!
  }

  /** Copies it while it changes, as a move and a standby do. */
  async copy(change: () => void, sections = new ArrivingSections()): Promise<Shop> {
    const replica = new Replica(sections)
    const copy = new Copy(this as never, realWorld.clock)
    this.onTurn = (changes) => copy.onTurn(this.seq, changes)
    copy.start({
      send: (message) => {
        replica.apply(structuredClone(message))
        if (message.type === 'sections') change()
      },
      drained: async () => undefined,
      hasUnsent: () => false,
    })
    await copy.sendSections()
    for (let i = 0; i < 3; i++) change()
    this.onTurn = undefined
    return new Shop(replica.sections)
  }

  close(): void {
    this.database.close()
    this.state.source?.close()
  }
}

t.test('a database moves and becomes larger while it changes', async (t) => {
  const random = seededRandom(4)
  const shop = new Shop()
  const write = (): void =>
    shop.turn((sql) => {
      const text = 'x'.repeat(randomInt(random, 3_000))
      for (let i = 0; i < 5; i++) {
        sql`INSERT OR REPLACE INTO notes VALUES (${randomInt(random, 3_000)}, ${text})`
      }
      if (randomInt(random, 20) === 0) sql`DELETE FROM notes WHERE id % 5 = 0`
      if (randomInt(random, 20) === 0) sql`PRAGMA incremental_vacuum`
    })
  for (let i = 0; i < 100; i++) write()
  t.equal(shop.state.absentBytes, 0)
  const moved = await shop.copy(() => {
    for (let i = 0; i < 20; i++) write()
  })
  t.ok(shop.state.absentBytes > 1_000_000, 'meanwhile it has left the memory there')
  t.ok(moved.state.absentBytes > 1_000_000, 'and never was in memory here')
  t.same(moved.digest, shop.digest)
  for (let i = 0; i < 200; i++)
    moved.turn((sql) => sql`UPDATE notes SET text = 'y' WHERE id = ${i}`)
  const again = await moved.copy(() => moved.turn((sql) => sql`DELETE FROM notes WHERE id = 7`))
  t.same(again.digest, moved.digest, 'it goes on with the same sections')
  for (const each of [shop, moved, again]) each.close()
})

t.test('a copy becomes large with a turn that writes all pages again', async (t) => {
  const shop = new Shop()
  const replica = new Replica(new ArrivingSections())
  shop.onTurn = (changes) => replica.apply({ seq: shop.seq, ...structuredClone(changes) })
  shop.turn((sql) => sql.exec(FILL, 1_000))
  shop.turn((sql) => sql`UPDATE notes SET text = 'old' || substr(text, 4) WHERE id % 50 = 0`)
  shop.turn((sql) => sql.exec(`DELETE FROM notes; ${FILL}`, 1_500))
  const copy = new Shop(replica.sections)
  t.ok(copy.state.absentBytes > 1_000_000)
  t.same(copy.digest, shop.digest)
  copy.close()
  shop.close()
})

t.test('another host of the machine copies the file during changes', async (t) => {
  const random = seededRandom(9)
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 5_000))
  const changes: Changes[] = []
  shop.onTurn = (made) => changes.push(structuredClone(made))
  const write = (): void =>
    shop.turn((sql) => {
      const id = randomInt(random, 6_000)
      sql`INSERT OR REPLACE INTO notes VALUES (${id}, ${'x'.repeat(randomInt(random, 3_000))})`
      if (randomInt(random, 50) === 0) sql`DELETE FROM notes WHERE id % 7 = 0`
      if (randomInt(random, 50) === 0) sql`PRAGMA incremental_vacuum`
    })
  for (const laterTurns of [0, 10, 500]) {
    const open = shop.state.source as DatabaseSource
    changes.length = 0
    const shared = open.share()!
    for (let i = 0; i < laterTurns; i++) write()
    if (laterTurns === 10) open.share()
    const copy = new ArrivingSections()
    await copy.copyDatabase(process.pid, shared)
    for (let i = 0; i < 100; i++) write()
    for (const { set, remove } of changes) {
      for (const { name, value } of set) copy.set(name, value)
      for (const name of remove) copy.delete(name)
    }
    const names = (all: ReadonlyMap<string, unknown>) =>
      [...all.keys()].filter(isOfDatabase).toSorted()
    t.same(names(copy), names(shop.state.sections))
    const moved = new Shop(copy)
    t.same(moved.digest, shop.digest)
    for (let i = 0; i < 50; i++)
      moved.turn((sql) => sql`UPDATE notes SET text = 'y' WHERE id = ${i}`)
    const again = new Shop(new ArrivingSections().addAll(moved.state.sections))
    t.same(again.digest, moved.digest)
    for (const each of [moved, again]) each.close()
  }
  shop.state.beginTurn()
  shop.database.sql`DELETE FROM notes`
  t.equal((shop.state.source as DatabaseSource).share(), undefined, 'not during a turn')
  shop.close()
})

t.test('a host without temporary files can still offer a worker to others', async (t) => {
  const folder = tmpdir()
  process.env['TMPDIR'] = join(folder, 'missing')
  t.equal(fileProof(), undefined)
  process.env['TMPDIR'] = folder
  if (process.platform === 'linux') t.ok(canRead(fileProof()!), 'as soon as it has them again')
  else t.pass('as soon as it has them again', { skip: 'needs /proc' })
})

t.test('a copy that is given up ends with its file', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 20_000))
  const copy = new ArrivingSections()
  const copying = copy.copyDatabase(process.pid, (shop.state.source as DatabaseSource).share()!)
  copy.source!.close()
  await t.rejects(copying, { message: /^the copy is not needed any more/ })
  t.same(readdirSync(tmpdir()).toSorted(), LIVE)
  shop.close()
})

t.test('a file that another process has removed is written again', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 5_000))
  const copy = await shop.copy(() => undefined)
  const [folder] = readdirSync(tmpdir()).filter((name) => !LIVE.includes(name))
  rmSync(join(tmpdir(), folder!), { recursive: true })
  t.same(copy.digest, shop.digest)
  for (const each of [shop, copy]) each.close()
})

t.test('a closed database reads no file that has got its number', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 2_000))
  const arrived = await shop.copy(() => undefined)
  const shared = (arrived.state.source as DatabaseSource).share()!
  arrived.close()
  const next = await shop.copy(() => undefined)
  const copy = new ArrivingSections()
  await t.rejects(copy.copyDatabase(process.pid, shared), 'nor does another host')
  copy.source!.close()
  shop.close()
  for (const { state } of [arrived, shop]) t.throws(() => [...state.sections], /is closed/)
  next.close()
})

t.test('a database that fails to open is opened by the next statement', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 2_000))
  const copy = await shop.copy(() => undefined)
  const [folder] = readdirSync(tmpdir()).filter((name) => !LIVE.includes(name))
  const obstacle = join(tmpdir(), folder!, 'db-wal')
  mkdirSync(obstacle)
  t.throws(() => copy.digest, { code: 'ARIES_E_DATABASE_FILE' })
  rmSync(obstacle, { recursive: true, force: true })
  t.same(copy.digest, shop.digest)
  for (const each of [shop, copy]) each.close()
})

t.test('to delete many rows takes a small record', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 5_000))
  let bytes = 0
  shop.onTurn = ({ set }) => {
    for (const { value } of set) bytes += value.length
  }
  shop.turn((sql) => sql`DELETE FROM notes`)
  t.ok(bytes < 100_000, `${bytes} bytes, though all pages are cleared`)
  shop.close()
})

t.test('sections may come in any order', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 3_000))
  for (let i = 0; i < 1_500; i++) {
    shop.turn((sql) => sql`UPDATE notes SET text = ${'y'.repeat(200)} WHERE id = ${i}`)
  }
  const plain = new Map(shop.state.sections)
  for (const isReversed of [false, true]) {
    // As stores have them: number 10 of a log comes before number 2.
    const names = Array.from(plain.keys()).toSorted()
    const arriving = new ArrivingSections()
    for (const name of isReversed ? names.reverse() : names) {
      arriving.set(name, Uint8Array.from(plain.get(name)!))
    }
    const loaded = new Shop(arriving)
    t.ok(loaded.state.absentBytes > 1_000_000)
    t.same(loaded.digest, shop.digest)
    loaded.close()
  }
  shop.close()
})

t.test('a large database is not in memory', async (t) => {
  const { collect } = collector()
  const usedBytes = (): number => {
    collect()
    return process.memoryUsage().arrayBuffers
  }
  const before = usedBytes()
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 20_000))
  for (let i = 0; i < 500; i++)
    shop.turn((sql) => sql`UPDATE notes SET text = 'y' WHERE id = ${i * 40}`)
  t.ok(shop.state.bytes > 15_000_000)
  // Only the 500 pages that the last turns have changed.
  t.ok(usedBytes() - before < 4_000_000, `${usedBytes() - before} bytes`)
  const moved = await shop.copy(() => undefined)
  t.ok(usedBytes() - before < 5_000_000, `${usedBytes() - before} bytes after a move`)
  t.same(moved.digest, shop.digest)
  const onwards = await moved.copy(() => undefined)
  t.same(onwards.digest, shop.digest, 'one that was only read here moves on')
  for (const each of [shop, moved, onwards]) each.close()
})

t.test('a turn that is given up costs no copy of a large database', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 20_000))
  const { digest } = shop
  shop.state.beginTurn()
  const late = shop.database
  late.sql`DELETE FROM notes`
  shop.state.rollBack()
  const { source } = shop.state
  shop.replace()
  t.equal(shop.database.prepare(), undefined)
  t.same(shop.digest, digest)
  t.equal(shop.state.source, source, 'it has the same file')
  t.throws(() => late.sql`DELETE FROM notes`, /can only be used in a turn/)
  shop.close()
})

t.test('after a turn that the state refuses, the file is written again in pieces', async (t) => {
  const shop = new Shop()
  shop.turn((sql) => sql.exec(FILL, 20_000))
  const { digest } = shop
  const refuse = (): void => {
    shop.state.beginTurn()
    shop.database.sql`DELETE FROM notes WHERE id % 2 = 0`
    shop.database.commit()
    shop.state.rollBack()
    shop.database.rollBack()
  }
  refuse()
  let rounds = 0
  let isReady = false
  const count = (): void => {
    rounds++
    if (!isReady) setImmediate(count)
  }
  setImmediate(count)
  await shop.database.prepare()
  isReady = true
  t.ok(rounds > 1, `others had ${rounds} turns`)
  t.same(shop.digest, digest)
  refuse()
  t.same(shop.digest, digest, 'it is also written when nobody has waited for it')
  refuse()
  const preparing = shop.database.prepare()
  shop.close()
  await preparing
  t.same(readdirSync(tmpdir()).toSorted(), LIVE, 'only what may still be in use')
})
