/** Pushes that change the surroundings of a pinned command: its secrets, its node and its name. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { get } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const environment = join(t.testdir({ environment: 'PAYMENT_KEY=old\n' }), 'environment')
const shop = await Shop.open(t, { ARIES_ENVIRONMENT_FILE: environment, PAYMENT_KEY: 'old' })
const { fleet, web } = shop
/** It takes its time to save. */
const SAVES = `process.on('SIGTERM', () => setTimeout(() => process.exit(note('saved')), 1_500))`

function configure(name: string, pin: string, push: object = {}): void {
  shop.configure({
    routes: [{ path: '/*', backend: name }],
    backends: { [name]: { command: ['node', 'server.js'], pin, lifecycle: 'stop-first' } },
    push,
  })
}

async function push(trial = '0'): Promise<{ code: number | null; text: string }> {
  const { code, stdout, stderr } = await fleet.aries('push', '--trial', trial)
  return { code, text: stdout + stderr }
}

await t.test('push.before runs on the node of the pinned command', async (t) => {
  configure('clock', 'n2', { linkedFolders: ['db'], before: 'true' })
  shop.code('v1', { before: SAVES })
  t.match(await push(), { code: 0, text: /push\.before runs on n2/ })
})

await t.test('a push of the same files brings a changed secret to the copy, once', async (t) => {
  writeFileSync(environment, 'PAYMENT_KEY=new\n')
  t.match(await push(), { code: 0, text: /environment changed on: n1, n2/ })
  t.match(JSON.parse(await get(web, '/env')), { PAYMENT_KEY: 'new' })
  const pid = await get(web, '/pid')
  t.notMatch((await push()).text, 'environment')
  t.equal(await get(web, '/pid'), pid)
})
