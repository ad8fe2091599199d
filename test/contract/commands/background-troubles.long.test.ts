/** Background processes that crash late, leak, resist their end, or cannot start on one node. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { io } from 'socket.io-client'
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { get } from '../releases/fleet.ts'
import { backgroundOf, mustTakeTurns, ticksIn } from './background.ts'
import { Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
const { root } = fleet
const clock = { command: ['node', 'job.js'], stopTimeoutMs: '2s' }

function configure(commands: object, backend: object = {}): void {
  shop.configure({
    routes: [{ path: '/*', backend: 'chat' }],
    backends: { chat: { command: 'node server.js', ...backend } },
    commands,
  })
}

async function run(...args: string[]): Promise<{ code: number | null; text: string }> {
  const { code, stdout, stderr } = await fleet.aries(...args)
  return { code, text: stdout + stderr }
}

const nodeOf = async (name: string, copies: number): Promise<string> =>
  (await shop.settled(copies)).find(({ command }) => command === name)!.node

async function failOver(fault: () => unknown): Promise<void> {
  const { token } = ticksIn(root).at(-1)!
  await fault()
  await until('another copy runs', () => ticksIn(root).at(-1)!.token !== token)
}

/** The work is done by a child in a session of its own, and both ignore SIGTERM. */
fleet.write({
  'job.js': `import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
if (existsSync('${root}/broken-' + process.ppid)) throw new Error('no route to the database')
process.on('SIGTERM', () => {})
spawn(process.execPath, ['work.js'], { detached: true, stdio: 'inherit' }).on('exit', process.exit)
`,
})
const work = (version: string, before = ''): void =>
  fleet.write({ 'work.js': backgroundOf(root, version, `process.exit = () => {}\n${before}`) })

configure({ clock }, { count: 1 })
fleet.write({
  'server.js': `import { createServer } from 'node:http'
import { Server } from '${import.meta.resolve('socket.io')}'
const server = createServer((_, response) => response.end('v1')).listen(process.env.PORT)
new Server(server).on('connection', (socket) => socket.on('say', (text) => socket.broadcast.emit('said', text)))
`,
})
work('v1')
await fleet.push()

await t.test('a drain moves Socket.IO, and a program that resists its end', async (t) => {
  const options = { forceNew: true, reconnectionDelay: 100 }
  const [speaker, listener] = [io(shop.url, options), io(shop.url, options)]
  t.teardown(() => void [speaker.close(), listener.close()])
  const heard = new Set<string>()
  listener.on('said', (text) => heard.add(text))
  const talk = (text: string) =>
    until('one client hears the other', () => speaker.emit('say', text) && heard.has(text))
  await talk('hello')
  for (const node of ['n1', 'n2']) {
    t.match(await run('drain', node), { code: 0 })
    t.same(await shop.copies([node]), [])
    await talk(node)
    await run('undrain', node)
  }
  mustTakeTurns(t, root)
})

await t.test('the copy ends with the control loop or the relay of its node', async (t) => {
  const node = await nodeOf('clock', 2)
  await failOver(async () => {
    fleet.signal(node, 'SIGKILL')
    await shop.start(node)
  })
  const { processes } = await shop.status(await nodeOf('clock', 2))
  await failOver(() => process.kill(processes.find(({ role }) => role === 'relay')!.pid, 'SIGKILL'))
  await shop.settled(2)
  mustTakeTurns(t, root)
})

await t.test('a trial undoes a single copy that crashes late or leaks', async (t) => {
  work('v2', `setTimeout(() => { throw new Error('late') }, 6_000)`)
  t.match(await run('push', '--trial', '30s'), { code: 1, text: /clock ended with code 1/ })
  work('v3', 'const kept = []; setInterval(() => kept.push(Buffer.alloc(6e6, 1)), 200)')
  t.match(await run('push', '--trial', '30s'), { code: 1, text: /command clock .* keeps growing/ })
  await shop.settled(2)
  t.match(ticksIn(root).at(-1), { version: 'v1' })
  mustTakeTurns(t, root)
})

await t.test('a copy that cannot start on its node moves to another', async (t) => {
  const node = await nodeOf('clock', 2)
  const { processes } = await shop.status(node)
  writeFileSync(join(root, `broken-${processes.find(({ role }) => role === 'relay')!.pid}`), '')
  await failOver(() => process.kill(ticksIn(root).at(-1)!.pid, 'SIGKILL'))
  t.not(await nodeOf('clock', 2), node)
  mustTakeTurns(t, root)
})

await t.test(
  'a node that stops keeps its last server until its background process has ended',
  async (t) => {
    fleet.write({
      'mailer.js': `import { appendFileSync, existsSync } from 'node:fs'
process.on('SIGTERM', () => appendFileSync('${root}/events', 'stopping\\n'))
setInterval(() => existsSync('${root}/done') && process.exit(), 20)
`,
    })
    configure({ mailer: { command: 'node mailer.js', pin: 'n1' } }, { pin: 'n1' })
    await fleet.push()
    fleet.signal('n1', 'SIGTERM')
    await until('the mailer has its signal', () => shop.events.includes('stopping'))
    for (let i = 0; i < 100; i++)
      if ((await get(web, '/')) !== 'v1') throw new Error('the site is down')
    const states = (await shop.copies(['n1'])).map(({ command, state }) => `${command} ${state}`)
    t.same(states.sort(), ['chat ready', 'mailer stopping'])
    writeFileSync(join(root, 'done'), '')
  },
)
