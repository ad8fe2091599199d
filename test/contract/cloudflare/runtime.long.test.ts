/** What projects count on at Cloudflare: its limits, its time zone, and the modules and globals of its runtime. */
import { once } from 'node:events'
import t from 'tap'
import { WebSocket } from 'ws'
import { PATIENT } from '../../helpers/cluster.ts'
import { objects, startProject } from '../../helpers/project-cluster.ts'

const MIB = 1024 * 1024

const POLYFILLS = `
const scope = globalThis
globalThis['process'] = {}
Object.assign(scope, { process: {} })
Object.defineProperty(scope, 'process', { value: { env: { MODE: 'own' }, nextTick: queueMicrotask } })
const original = fetch
globalThis.fetch = (...args) => original(...args)`

const APP = `
import express from 'express'
import { env } from 'cloudflare:workers'
import { createServer, METHODS } from 'node:http'
const app = express()
app.patch('/app', express.json(), async (request, response) => {
  await env.KV.put('town', request.body.town)
  response.json([await env.KV.get('town'), request.cloudflare.env.NAME, METHODS[0]])
})
export const server = createServer(app)
app.listen(8080)`

const MAIN = `
import { server } from './app.ts'
import './polyfills.ts'
import { promisify } from 'node:util'
import { httpServerHandler } from 'cloudflare:node'
import { DurableObject, WorkerEntrypoint, env as imported, tracing, withEnv } from 'cloudflare:workers'

const noon = () => [new Date('2027-01-15T12:00:00').toISOString(), (1234.5).toLocaleString()]

export class Room extends DurableObject {
  async fetch(request) {
    if (request.method === 'POST') return new Response(await request.arrayBuffer())
    const [client, own] = new WebSocketPair()
    this.ctx.acceptWebSocket(own)
    return new Response(null, { status: 101, webSocket: client })
  }
  webSocketMessage(socket, message) { socket.send(message) }
  noon() { return noon() }
  echo(value) { return value }
  named() { return imported.NAME }
}

export class Files extends WorkerEntrypoint {
  whose() { return [this.ctx.props.users.pop(), imported.NAME] }
}

const app = httpServerHandler(server)
const cases = {
  noon: async ({ ROOM }) => [noon(), await ROOM.getByName('a').noon()],
  async kv({ KV }) {
    await KV.put('a', new Uint8Array(25 * ${MIB}))
    const refusal = await KV.put('a', new Blob([new Uint8Array(25 * ${MIB} + 1)]).stream()).catch(String)
    return [(await KV.get('a', 'arrayBuffer')).byteLength, refusal]
  },
  call: async ({ ROOM }) => (await ROOM.getByName('a').echo(new Uint8Array(31 * ${MIB}))).length,
  limit: async ({ LIMIT }) => [await LIMIT.limit({ key: 1 }), await LIMIT.limit({ key: '1' })],
  props: async ({ FILES }) => [await FILES.whose(), await FILES.whose()],
  env: ({ FILES, ROOM }) => withEnv(Object.freeze({ NAME: 'other' }), async () => {
    const others = [(await FILES.whose())[1], await ROOM.getByName('a').named()]
    return [{ ...imported }, ...others]
  }),
  process: async () => [process.env.MODE, globalThis.process.env.MODE, await (await fetch('data:,a')).text()],
  wait: () => promisify(globalThis.setTimeout)(1, 'over'),
  defined() {
    Object.defineProperty(imported, 'FIXED', { value: 'fixed' })
    return [imported.FIXED, { ...imported }.NAME]
  },
  circle(_, ctx) {
    const props = { users: ['bob'] }
    return ctx.exports.Files({ props: Object.assign(props, { props }) }).whose()
  },
  secrets: (env) => Promise.try(() => env.OLD).catch((error) => [env.TOKEN, error.message]),
  count: ({ VISITS }) => tracing.enterSpan('count', (span) => {
    VISITS.writeDataPoint({ doubles: [1] })
    return span.setAttribute('a', 1).isTraced
  }),
}

export default {
  async fetch(request, env, ctx) {
    const name = new URL(request.url).pathname.slice(1)
    if (name === 'app') return app.fetch(request, env, ctx)
    if (name === 'object') return env.ROOM.getByName('a').fetch(request)
    return Response.json(await cases[name](env, ctx))
  },
}`

// So long that the test does not meet its end.
const simple = { limit: 1, period: 1e9 }
const cluster = await startProject(
  t,
  {
    files: { 'index.ts': MAIN, 'app.ts': APP, 'polyfills.ts': POLYFILLS },
    wrangler: {
      ...objects('Room'),
      vars: { NAME: 'own' },
      kv_namespaces: [{ binding: 'KV' }],
      unsafe: { bindings: [{ name: 'LIMIT', type: 'ratelimit', namespace_id: 1, simple }] },
      services: [
        { binding: 'FILES', service: 'test', entrypoint: 'Files', props: { users: ['ann'] } },
      ],
      analytics_engine_datasets: [{ binding: 'VISITS' }],
    },
  },
  {
    nodes: 1,
    config: PATIENT,
    env: () => ({
      TZ: 'America/Los_Angeles',
      LC_ALL: 'de_DE.UTF-8',
      TOKEN: 'a\r',
      OLD: 'K\ufffdln',
    }),
  },
)

async function ask(name: string, init?: RequestInit): Promise<unknown> {
  return (await fetch(`${cluster.url}/${name}`, init)).json()
}

t.test('local time is UTC and formats are English, whatever the machine has', async (t) => {
  const noon = ['2027-01-15T12:00:00.000Z', '1,234.5']
  t.same(await ask('noon'), [noon, noon])
})

t.test('values, calls, bodies and messages may be as large as at Cloudflare', async (t) => {
  t.match(await ask('kv'), [25 * MIB, /KV PUT failed: 413 Value length of 26214401 exceeds/])
  t.equal(await ask('call'), 31 * MIB)
  const body = new Uint8Array(20 * MIB)
  const response = await fetch(`${cluster.url}/object`, { method: 'POST', body })
  t.equal((await response.arrayBuffer()).byteLength, body.length)
  t.ok(await ask('noon', { headers: { cookie: 'a'.repeat(100_000) } }).then(Array.isArray))

  const socket = new WebSocket(`${cluster.url}/object`)
  await once(socket, 'open')
  socket.send(new Uint8Array(32 * MIB))
  const [answer] = await Promise.race([once(socket, 'message'), once(socket, 'close')])
  t.equal(answer.length, 32 * MIB)
  socket.send(new Uint8Array(32 * MIB + 1))
  t.equal((await once(socket, 'close'))[0], 1009)
})

t.test('secrets of the environment lose a carriage return, and are never garbled', async (t) => {
  t.match(await ask('secrets'), [/^a$/, /variable OLD has a character in an older encoding/])
})

t.test('a rate limit of `unsafe` limits', async (t) => {
  t.same(await ask('limit'), [{ success: true }, { success: false }])
})

t.test('each call of a service binding gets its props', async (t) => {
  t.same(await ask('props'), [
    ['ann', 'own'],
    ['ann', 'own'],
  ])
})

t.test('props may refer to themselves', async (t) => {
  t.same(await ask('circle'), ['bob', 'own'])
})

t.test('withEnv applies to its function, and not to what that calls', async (t) => {
  t.same(await ask('env'), [{ NAME: 'other' }, 'own', 'own'])
})

t.test('a project has the globals that its polyfills set', async (t) => {
  t.same(await ask('process'), ['own', 'own', 'a'])
})

t.test('setTimeout can be promisified', async (t) => {
  t.equal(await ask('wait'), 'over')
})

t.test('a project can define a property of env', async (t) => {
  t.same(await ask('defined'), ['fixed', 'own'])
})

t.test('data points and spans are taken', async (t) => {
  t.equal(await ask('count'), false)
})

t.test('an app of Express answers by httpServerHandler', async (t) => {
  const headers = { 'content-type': 'application/json' }
  const body = JSON.stringify({ town: 'Köln' })
  t.same(await ask('app', { method: 'PATCH', headers, body }), ['Köln', 'own', 'ACL'])
})
