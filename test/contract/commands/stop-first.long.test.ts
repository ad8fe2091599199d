/** A named command with local files: one node, and never two copies at a time. */
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
/** It takes its time to save, and notes whether its predecessor still runs. */
const SAVES = `const last = (await import('node:fs')).readFileSync('${fleet.root}/events', 'utf8').match(/(?<=^start \\S+ )\\d+/gm).at(-2)
if (last && existsSync('/proc/' + last + '/fd/1')) note('overlap')
process.on('SIGINT', () => setTimeout(() => process.exit(note('saved')), 300))`

function configure(backend: object = {}): void {
  shop.configure({
    listeners: [{ http: `127.0.0.1:${web}` }, { tcp: `127.0.0.1:${shop.spare}`, backend: 'notes' }],
    routes: [{ path: '/*', backend: 'notes' }],
    backends: {
      notes: {
        command: 'node server.js; echo ended',
        pin: 'n2',
        lifecycle: 'stop-first',
        stopSignal: 'SIGINT',
        readyPath: '/env',
        ...backend,
      },
    },
  })
}

await t.test('the command serves a route and a TCP listener on its node', async (t) => {
  configure()
  shop.code('v1', { before: SAVES })
  await fleet.push()
  t.equal(await get(web, '/'), 'v1')
  t.match(await shop.settled(1), [{ node: 'n2', command: 'notes' }])
  const socket = connect(shop.spare, '127.0.0.1')
  socket.write('GET / HTTP/1.0\r\n\r\n')
  t.match(await text(socket), /^HTTP\/1.1 200.*v1$/s)
})

await t.test('the old copy serves during a long response, and then requests wait', async (t) => {
  const stop = shop.post()
  const { answer } = await shop.beginWait('first')
  shop.code('v2', { before: SAVES })
  const push = fleet.begin('push', '--trial', '0')
  const isFinishing = async (): Promise<boolean> => (await shop.copies())[0]?.state === 'finishing'
  await until('the old copy is no longer wanted', isFinishing, PATIENCE_MS)
  t.equal(await get(web, '/'), 'v1')
  writeFileSync(join(fleet.root, 'first'), '')
  t.equal(await answer, 'v1')
  t.equal((await push.ended).code, 0)
  t.equal(await get(web, '/'), 'v2')
  t.same(await stop(), ['v1', 'v2'])
  t.match(shop.events.slice(-2), [/^saved v1/, /^start v2/])
})

await t.test('the old release starts again if the new copy listens elsewhere', async (t) => {
  const stop = shop.post()
  configure({ command: ['node', 'server.js'], startTimeoutMs: '5s', stopTimeoutMs: '1s' })
  shop.code('deaf', { before: `process.on('SIGINT', () => {}); process.env.PORT = '0'` })
  const { code, stderr } = await fleet.aries('push', '--trial', '0')
  t.equal(code, 1)
  t.match(stderr, /startTimeoutMs\): it (listens on port \d+, and not|does not listen) on \$PORT/)
  t.equal(await get(web, '/'), 'v2')
  t.same(await stop(), ['v2'])
})

await t.test('a trial compares the new copy with the past of the old one', async (t) => {
  const stop = shop.post()
  configure()
  shop.code('bad', { before: SAVES, status: 500 })
  const { code, stderr } = await fleet.aries('push', '--trial', '20s')
  t.equal(code, 1)
  t.match(stderr, /requests to the command notes have failed with the new code/)
  t.equal(await get(web, '/'), 'v2')
  t.same(await stop(), ['500 bad', 'v2'])
})

await t.test('a drain leaves the only copy, and requests wait through a restart', async (t) => {
  const stop = shop.post()
  const { stdout } = await fleet.aries('drain', 'n2', '--json')
  t.match(JSON.parse(stdout), { commands: ['notes'] })
  t.match(await shop.settled(1), [{ node: 'n2' }])
  await fleet.aries('undrain', 'n2')
  t.equal((await fleet.aries('restart')).code, 0)
  t.same(await stop(), ['v2'])
})

await t.test('after a crash of its node, the next copy waits for its predecessor', async (t) => {
  const [{ pid: group }] = (await shop.settled(1)) as unknown as [{ pid: number }]
  const { pid, processes } = await shop.status('n2')
  const relay = processes.find(({ role }) => role === 'relay')!.pid
  // A relay that does not run does not notice the end of its node, so the copy lives on.
  process.kill(relay, 'SIGSTOP')
  t.teardown(() => void (isAlive(relay) && process.kill(relay, 'SIGKILL')))
  process.kill(pid, 'SIGKILL')
  await until('the node has ended', () => !isAlive(pid))
  await shop.start('n2')
  const says = async (): Promise<boolean> =>
    (await fleet.aries('status')).stdout.includes(`the process group ${group}`)
  await until('the node says what the copy waits for', says, PATIENCE_MS)
  process.kill(relay, 'SIGCONT')
  await shop.settled(1)
  t.equal(await get(web, '/'), 'v2')
  t.notMatch(shop.events.join(), 'overlap')
})
