/** The names and variables of commands. */
import t from 'tap'
import { loadConfig } from '../../src/config/load.ts'
import { configFolder } from '../helpers/config-folder.ts'

Object.assign(process.env, { SHOP_KEY: 'k'.repeat(40), SHOP_PASSWORD: 'a-password' })

async function load(settings: string): ReturnType<typeof loadConfig> {
  const config = `listeners: [{ http: 127.0.0.1:18080 }]\n${settings}`
  return loadConfig(configFolder(t.testdir(), { config }).config)
}

await t.test('a command behind an alias gets the port of its copy', async (t) => {
  const { commands } = await load(`x-app: &app
  command: serve --port \${PORT:-3000}
  env: { LISTEN: '127.0.0.1:\${PORT:-3000}' }
routes: [{ path: /*, <<: *app }]`)
  const { command, env } = commands!.get('web')!
  t.equal(command, `serve --port \${PORT:-3000}`)
  t.same(env, { LISTEN: `127.0.0.1:\${PORT}` })
})

await t.test('the variables of a key and store behind aliases are secret', async (t) => {
  const { secretVariables } = await load(`x-key: &key \${SHOP_KEY}
x-store: &store postgres://shop:\${SHOP_PASSWORD}@127.0.0.1/shop
key: *key
store: *store
routes: [{ path: /*, command: serve }]`)
  t.same(secretVariables, ['SHOP_KEY', 'SHOP_PASSWORD'])
})

await t.test('the main program keeps its name when the routes before it change', async (t) => {
  for (const before of [
    '{ path: /api/*, command: shop }',
    '{ path: /api/*, command: api }',
    '{ path: /*, methods: [POST], command: orders }',
  ]) {
    const { commands } = await load(`routes: [${before}, { path: /*, command: shop }]`)
    t.equal(commands!.get('web')?.command, 'shop', before)
  }
})
