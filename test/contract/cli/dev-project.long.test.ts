/** `aries dev` in a folder that has only a project for Cloudflare Workers. */
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { WebSocket } from 'ws'
import { aries } from '../../helpers/aries.ts'
import { DEV_TIMEOUT_MS, startDev, untilReady } from '../../helpers/dev-process.ts'
import { freePort } from '../../helpers/ports.ts'
import { objects, writeProject } from '../../helpers/project-cluster.ts'
import { until } from '../../helpers/until.ts'

const index = (
  answer: string,
  name = 'Room',
): string => `import { DurableObject } from 'cloudflare:workers'
import { punctuated } from './lib/text'
export class ${name} extends DurableObject {
  fetch() {
    const { 0: client, 1: server } = new WebSocketPair()
    this.ctx.acceptWebSocket(server)
    return new Response(null, { status: 101, webSocket: client })
  }
  async webSocketMessage(socket) {
    const first = (await this.ctx.storage.get('first')) ?? '${answer}'
    this.ctx.storage.put('first', first)
    socket.send(punctuated('${answer} ' + this.env.NAME + ', ' + first))
  }
}
export default { fetch: (request, env) => env.ROOM.getByName('lobby').fetch(request) }
`

t.setTimeout(240_000)

t.test('a saved file of a project is deployed, and its WebSockets stay open', async (t) => {
  const taken = await freePort()
  const server = createServer().listen(taken, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  const wrangler = { ...objects('Room'), dev: { port: taken }, vars: { NAME: 'you' } }
  const lib = (end: string): string =>
    `export const punctuated = (text: string) => text + '${end}'\n`
  const folder = writeProject({
    wrangler,
    files: { 'index.ts': index('hello'), 'lib/text.ts': lib('.') },
  })
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const file = join(folder, 'wrangler.json')
  // Without an aries.yaml, the cluster has `times: 'production'`, so this file runs alone.
  const dev = startDev(t, file)
  await untilReady(dev)
  t.match(dev.stderr, `another program has port ${taken}`)
  t.equal(readFileSync(join(folder, '.aries/.gitignore'), 'utf8'), '*\n')

  const [, url] = /serves at http:\/\/(\S+),/.exec(dev.stdout) ?? []
  const client = new WebSocket(`ws://${url}/`)
  t.teardown(() => client.terminate())
  await once(client, 'open')
  const answer = async (): Promise<string> => {
    client.send('?')
    return String((await once(client, 'message'))[0])
  }
  t.equal(await answer(), 'hello you, hello.')
  // A node hears of a new worker a moment after its first response.
  await until('ps lists the object', async () => {
    const { stdout, stderr } = await aries(['ps'], { cwd: folder })
    if (!/^Room\/lobby /m.test(stdout)) throw new Error(stdout + stderr)
    return true
  })

  const changes: [path: string, text: string, answer: string][] = [
    ['index.ts', index('bye'), 'bye you, hello.'],
    ['lib/text.ts', lib('!'), 'bye you, hello!'],
    ['wrangler.json', readFileSync(file, 'utf8').replace('you', 'me'), 'bye me, hello!'],
  ]
  for (const [path, text, expected] of changes) {
    writeFileSync(join(folder, path), text)
    await until(`${path} is deployed`, async () => (await answer()) === expected, DEV_TIMEOUT_MS)
  }
  // The objects of the class keep their data and their clients.
  writeFileSync(join(folder, 'index.ts'), index('welcome', 'Hall'))
  const renamed = { tag: 'v2', renamed_classes: [{ from: 'Room', to: 'Hall' }] }
  const settings = JSON.parse(readFileSync(file, 'utf8')) as { migrations: object[] }
  const bindings = [{ name: 'ROOM', class_name: 'Hall' }]
  const migrations = [...settings.migrations, renamed]
  writeFileSync(file, JSON.stringify({ ...settings, durable_objects: { bindings }, migrations }))
  await until(
    'the class has its new name',
    async () => (await answer()) === 'welcome me, hello!',
    DEV_TIMEOUT_MS,
  )

  writeFileSync(join(folder, 'index.ts'), `${index('x')}let x = ;`)
  const mistake = /error: .*index\.ts:\d+:9: Unexpected ";"\n.*not deployed/
  await until('the mistake is told', () => mistake.test(dev.stderr), DEV_TIMEOUT_MS)
  const refused = await aries(['deploy'], { cwd: folder })
  t.equal(refused.code, 1)
  t.match(refused.stdout + refused.stderr, /stays on the old code.*Unexpected ";"/)
  t.equal(await answer(), 'welcome me, hello!')
})
