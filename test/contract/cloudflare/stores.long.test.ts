/** KV, D1, queues and cron triggers of a project. */
import t from 'tap'
import { PATIENT } from '../../helpers/cluster.ts'
import { startProject } from '../../helpers/project-cluster.ts'
import { until } from '../../helpers/until.ts'

const INDEX = `const heard = []

export default {
  async fetch(request, env) {
    const { name, args } = await request.json()
    try {
      return Response.json((await cases[name](env, ...args)) ?? null)
    } catch (error) {
      return Response.json({ error: error.message })
    }
  },
  async queue(batch, env) {
    for (const message of batch.messages) {
      const { body, attempts } = message
      await env.DB.prepare('INSERT INTO heard VALUES (?, ?, ?)').bind(batch.queue, body.text, attempts).run()
      if (body.fails) message.retry()
    }
  },
  async scheduled(event, env) {
    await env.KV.put('cron', event.cron)
  },
}

const cases = {
  kv: async ({ KV }, method, ...args) => {
    const value = await KV[method](...args)
    return value instanceof Map ? Object.fromEntries(value) : value
  },
  sql: async ({ DB }, text, ...values) => (await DB.prepare(text).bind(...values).all()).results,
  meta: async ({ DB }, text) => (await DB.prepare(text).run()).meta,
  refused: ({ DB }, text) => DB.prepare(text).run().catch(({ message, cause }) => [message, cause.message]),
  batch: async ({ DB }, ...texts) => (await DB.batch(texts.map((text) => DB.prepare(text)))).length,
  send: async ({ JOBS }, messages) => JOBS.sendBatch(messages.map((body) => ({ body }))),
}
`

const WRANGLER = {
  kv_namespaces: [{ binding: 'KV', id: 'notes' }],
  d1_databases: [{ binding: 'DB', database_name: 'main', database_id: 'x' }],
  queues: {
    producers: [{ binding: 'JOBS', queue: 'jobs' }],
    consumers: [
      { queue: 'jobs', max_batch_timeout: 1, max_retries: 1, dead_letter_queue: 'dead' },
      { queue: 'dead', max_batch_timeout: 0 },
    ],
  },
  triggers: { crons: ['* * * * *'] },
}

t.test('products that workers stand for', async (t) => {
  const files = {
    'index.ts': INDEX,
    'migrations/0001_init.sql': 'CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT UNIQUE);',
    'migrations/0002_heard.sql': 'CREATE TABLE heard (queue TEXT, text TEXT, attempts INTEGER);',
  }
  const { url } = await startProject(t, { wrangler: WRANGLER, files }, { config: PATIENT })
  const ask = async (name: string, ...args: readonly unknown[]): Promise<unknown> => {
    const body = JSON.stringify({ name, args })
    return (await fetch(`${url}/`, { method: 'POST', body })).json()
  }
  const startedMs = Date.now()

  await t.test('KV keeps texts with metadata, and lists them in order', async (t) => {
    for (const key of ['b/2', 'a', 'b/1', 'b/é']) await ask('kv', 'put', key, `value of ${key}`)
    await ask('kv', 'put', 'b/1', 'other', { metadata: { n: 1 }, expirationTtl: '3600' })
    t.equal(await ask('kv', 'get', 'a'), 'value of a')
    t.equal(await ask('kv', 'get', 'none'), null)
    t.match(await ask('kv', 'getWithMetadata', 'b/1'), { value: 'other', metadata: { n: 1 } })
    t.same(await ask('kv', 'get', ['a', 'none']), { a: 'value of a', none: null })
    type Page = { keys: { name: string }[]; cursor: string; list_complete: boolean }
    const page = (await ask('kv', 'list', { prefix: 'b/', limit: 2 })) as Page
    t.match(page, { keys: [{ name: 'b/1', metadata: { n: 1 } }, { name: 'b/2' }] })
    t.equal(page.list_complete, false)
    const rest = await ask('kv', 'list', { prefix: 'b/', cursor: page.cursor })
    t.match(rest, { keys: [{ name: 'b/é' }], list_complete: true })
    await ask('kv', 'delete', 'a')
    t.equal(await ask('kv', 'get', 'a'), null)
    for (const value of [5, null, true]) {
      await ask('kv', 'put', 'k', value)
      t.equal(await ask('kv', 'get', 'k'), String(value))
    }
    t.match(await ask('kv', 'put', 'k', { a: 1 }), { error: /Only strings, ArrayBuffers/ })
    t.equal(await ask('kv', 'get', 'k'), 'true')
    t.match(await ask('kv', 'put', 'k', 'v', { expirationTtl: 5 }), { error: /at least 60/ })
    t.match(await ask('kv', 'put', 'k'.repeat(513), 'v'), { error: /exceeds key length limit/ })
  })

  await t.test('D1 has the tables of the migrations, and a batch counts as a whole', async (t) => {
    const insert = "INSERT INTO users (name) VALUES ('Ada')"
    t.match(await ask('meta', insert), { changes: 1, last_row_id: 1, changed_db: true })
    t.match(await ask('batch', "INSERT INTO users (name) VALUES ('Bob')", insert), {
      error: /D1_ERROR: .*UNIQUE/,
    })
    const why =
      'UNIQUE constraint failed: users.name: SQLITE_CONSTRAINT (extended: SQLITE_CONSTRAINT_UNIQUE)'
    t.same(await ask('refused', insert), [`D1_ERROR: ${why}`, why])
    t.same(await ask('sql', 'SELECT name FROM users WHERE id > ?', 0), [{ name: 'Ada' }])
    const typed =
      'SELECT typeof(?) AS number, ? AS yes, 9007199254740993 AS long, \'\' = "" AS same'
    t.same(await ask('sql', typed, 1, true), [{ number: 'real', yes: 1, long: 2 ** 53, same: 1 }])
    t.match(await ask('refused', 'SAVEPOINT mine'), [/`batch` runs statements as one/])
    t.same(await ask('sql', 'SELECT name FROM d1_migrations'), [
      { name: '0001_init.sql' },
      { name: '0002_heard.sql' },
    ])
  })

  await t.test(
    'a queue retries failed messages, and moves them to the dead letter queue',
    async (t) => {
      await ask('send', [{ text: 'good' }, { text: 'bad', fails: true }])
      const heard = async (): Promise<string[]> => {
        const rows = await ask('sql', 'SELECT * FROM heard ORDER BY rowid')
        return (rows as { queue: string; text: string; attempts: number }[]).map((row) => {
          return `${row.queue} ${row.text} ${row.attempts}`
        })
      }
      await until('the dead letter arrives', async () => (await heard()).length >= 4)
      t.same((await heard()).slice(0, 4), ['jobs good 1', 'jobs bad 1', 'jobs bad 2', 'dead bad 1'])
    },
  )

  await t.test('a cron trigger fires each minute', async (t) => {
    const isLate = (): boolean => Date.now() > startedMs + 90_000
    const cron = async (): Promise<unknown> => ask('kv', 'get', 'cron')
    await until('it fires', async () => isLate() || (await cron()) !== null, 100_000)
    t.equal(await cron(), '* * * * *')
  })
})
