/** Deleted rows and expired replies leave the store. */
import t, { type Test } from 'tap'
import { asleep } from '../helpers/asleep.ts'
import { Hosts } from '../helpers/two-hosts.ts'
import { until } from '../helpers/until.ts'

const fill = (count: number): string => `
  WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
  INSERT INTO customers SELECT i, hex(randomblob(100)) FROM n`

async function shop(t: Test, name: string, nodes = ['n1']) {
  const id = { class: name, key: 'a' }
  const classes = new Map([[name, new URL(`./fixtures/${name}.ts`, import.meta.url).pathname]])
  const hosts = await Hosts.start(t, nodes, { classes, limits: { sleepAfterMs: 100 } })
  const post = (body: string, headers = {}) => ({ method: 'POST', body, headers })
  await hosts.write(id, 'n1', post("INSERT INTO customers VALUES (0, 'first')"))
  const sql = async (text: string, headers = {}, node = 'n1') => {
    const { status, body } = await hosts.get(node).request(id, post(text, headers))
    if (status !== 200) throw new Error(body)
    return JSON.parse(body) as { starts: number; rows: unknown[] }
  }
  const has = async (text: string): Promise<boolean> =>
    (await hosts.store.load(id))!.sections.some(({ value }) => Buffer.from(value).includes(text))
  return { id, hosts, sql, has }
}

for (const name of ['customers', 'customers-interleaving']) {
  t.test(`${name}: a deleted row is erased with its turn, and the next ones soon`, async (t) => {
    const { sql, has } = await shop(t, name)
    await sql(
      "PRAGMA secure_delete = ON; INSERT INTO customers VALUES (1, 'Ash Lane'), (2, 'Birch Lane')",
    )
    await sql("INSERT INTO customers VALUES (3, 'Cedar Lane'), (4, 'Elm Lane')")
    await sql('DELETE FROM customers WHERE id = 1')
    t.notOk(await has('Ash Lane'))
    await Promise.all([2, 3].map((id) => sql(`DELETE FROM customers WHERE id = ${id}`)))
    await until('erased', async () => !(await has('Birch Lane')) && !(await has('Cedar Lane')))
    t.ok(await has('Elm Lane'))
    await sql('UPDATE customers SET address = NULL; PRAGMA incremental_vacuum')
    await until('an overwritten value is erased on request', async () => !(await has('Elm Lane')))
  })

  t.test(`${name}: an expired reply is erased while the worker sleeps`, async (t) => {
    const { id, hosts, sql, has } = await shop(t, name)
    await asleep(hosts.get('n1'), id)
    const { starts } = await sql("SELECT 'a card'", { 'idempotency-key': 'k' })
    await until('erased', async () => !(await has('a card')))
    t.same((await sql('SELECT address FROM customers')).rows, [{ address: 'first' }])
    t.ok((await sql('SELECT 1')).starts <= starts + 2)
  })
}

t.test('the next owner goes on erasing a large database', async (t) => {
  const { id, hosts, sql, has } = await shop(t, 'customers', ['n1', 'n2', 'n3'])
  await sql(fill(30_000))
  await sql("UPDATE customers SET address = 'Ash Lane ' || id WHERE id % 100 = 0")
  await sql('DELETE FROM customers WHERE id % 100 = 0 AND id > 0')
  await hosts.get('n1').kill()
  await hosts.store.evict('n1', await hosts.incarnation('n1'))
  await hosts.takeOver(id, (await hosts.store.owner(id))!.epoch, 'n2')
  await until('erased', async () => !(await has('Ash Lane 30000')) && !(await has('Ash Lane 100')))
  await hosts.get('n2').move(id, hosts.get('n3').address)
  const { rows } = await sql(
    'SELECT count(*) n, (SELECT * FROM pragma_integrity_check) ok FROM customers',
    {},
    'n3',
  )
  t.same(rows, [{ n: 29_701, ok: 'ok' }])
})
