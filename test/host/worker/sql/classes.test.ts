import t from 'tap'
import { TestWorkers } from '../../../../src/host/testing/index.ts'
import { versionOf } from '../../../../src/host/worker/migrate.ts'
import {
  isOlder,
  joinVersion,
  NO_STATE,
  splitVersion,
  versionText,
} from '../../../../src/store/class-version.ts'
import { type State, Worker } from '../../../../src/worker/index.ts'

t.test('versions of classes with and without a database', async (t) => {
  class Plain extends Worker {
    static override readonly version: number = 3
    override fetch(): Response {
      return new Response()
    }
  }
  class Tables extends Worker {
    static override readonly version: number = 3
    static override readonly schema: readonly string[] = ['CREATE TABLE a(b)']
    override fetch(): Response {
      return new Response()
    }
  }
  class Longer extends Tables {
    static override readonly schema = [...Tables.schema, 'CREATE TABLE c(d)']
  }
  class Lower extends Longer {
    static override readonly version = 2
  }
  const [plain, tables, longer, lower] = [Plain, Tables, Longer, Lower].map(versionOf)
  t.equal(plain, 3)
  t.same(splitVersion(tables!), { version: 3, schemaLength: 1 })
  t.equal(versionText(longer!), '3 (schema: 2)')
  t.ok(plain! < tables! && tables! < longer!, 'the store compares them as numbers')
  t.ok(longer! < 2 ** 51, 'which SQLite keeps as integers')
  t.ok(isOlder(plain!, tables!), 'a class without tables does not open a state with them')
  t.ok(isOlder(tables!, longer!))
  t.notOk(isOlder(longer!, tables!))
  t.ok(isOlder(lower!, tables!), 'a longer schema does not make up for an older version')
})

t.test('a database without a state is not migrated, but gets new tables', async (t) => {
  class Notes extends Worker {
    static override readonly version = 3
    static override readonly schema = ['CREATE TABLE notes(text)']
    static override migrate(state: State<{ from: number }>, from: number): void {
      state.set('from', from)
    }
    override fetch(): Response {
      const tables = this.sql`SELECT name FROM sqlite_schema`
      return Response.json({ from: this.state.get('from'), tables })
    }
  }
  const workers = new TestWorkers({ notes: Notes })
  const answerFor = async (version: number): Promise<unknown> => {
    workers.put('notes', 'a', {}, joinVersion({ version, schemaLength: 0 }))
    return (await workers.get('notes', 'a').fetch('/')).json()
  }
  const tables = [{ name: 'notes' }]
  t.same(await answerFor(NO_STATE), { tables })
  t.same(await answerFor(2), { from: 2, tables })
})
