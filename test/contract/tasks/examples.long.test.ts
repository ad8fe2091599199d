/** The tasks of the guide and of the demo. */
import { readFileSync } from 'node:fs'
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'

const page = readFileSync(new URL('../../../docs/reference/tasks.md', import.meta.url), 'utf8')
const modules = Array.from(page.matchAll(/^```ts\n(.*?)^```/gms), ([, code]) => code!)
const NAMES = ['hono', 'express', 'fastify', 'chat', 'events']
// In the repository, whose packages they import.
const folder = t.testdir({
  ...Object.fromEntries(NAMES.map((name, i) => [`${name}.ts`, modules[i]!])),
  'search.mjs': `import { fromNode } from 'aries'
    export default fromNode((request, response) => void request.pipe(response))`,
})
const routes = [...NAMES.map((name) => `${name}.ts`), 'search.mjs'].map((file) => {
  return { path: `/${file.split('.')[0]}/*`, task: `${folder}/${file}` }
})
const config = { ...PATIENT, pool: { threads: 1, taskTimeoutMs: 60_000 } }
const cluster = await TestCluster.start({ nodes: 1, routes, config })
t.teardown(() => cluster.stop())
const get = (path: string, headers = {}) => fetch(cluster.url + path, { headers })

t.test('the applications of the guide answer as it says', async (t) => {
  t.equal(modules.length, NAMES.length)
  t.equal(await (await get('/hono/anna')).text(), 'hello anna')
  t.equal(await (await get('/express/anna')).text(), 'hello anna')
  t.same(await (await get('/fastify/anna')).json(), { hello: 'anna' })
  t.equal((await get('/express/a/b')).status, 404)
  t.equal((await get('/chat/a')).status, 401)
  t.same(await (await get('/chat/a', { 'x-user': 'anna' })).json(), [])
  const events = (await get('/events/a')).body!.getReader()
  t.match(Buffer.from((await events.read()).value).toString(), /^data: 1\n\n/)
  await events.cancel()
})

t.test('a handler of node:http gets the body of a GET request', async (t) => {
  const sent = request(`${cluster.url}/search/a`, { headers: { 'content-length': 3 } }).end('abc')
  t.equal(await new Promise((resolve) => sent.on('response', (got) => resolve(text(got)))), 'abc')
})

t.test('hello answers in text or JSON, as the client accepts', async (t) => {
  t.equal(await (await get('/hello')).text(), 'hello from n1\n')
  const json = await get('/hello', { accept: 'application/json' })
  t.same(await json.json(), { greeting: 'hello from n1', node: 'n1' })
})

t.test('primes counts them', async (t) => {
  // π(n): OEIS A006880 for the powers of ten.
  const known = { 0: 0, 1: 0, 2: 1, 3: 2, 4: 2, 5: 3, 9: 4, 10: 4, 100: 25, 121: 30, 1000: 168 }
  for (const [limit, count] of Object.entries({ ...known, 10000000: 664579 })) {
    t.same(await (await get(`/primes?limit=${limit}`)).json(), { limit: Number(limit), count })
  }
  t.same(await (await get('/primes')).json(), { limit: 1_000_000, count: 78_498 })
  for (const bad of ['10000001', '-1', '1.5', 'x', '', '1e3', '9'.repeat(50)]) {
    const answer = await get(`/primes?limit=${bad}`)
    t.match([answer.status, await answer.json()], [400, { error: /number from 0 to 10000000/ }])
  }
})
