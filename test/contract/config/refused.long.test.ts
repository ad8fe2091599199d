import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { CONFIG, configFolder, MAP } from '../../helpers/config-folder.ts'
import { REFUSED } from './refused-cases.ts'
import { folder, refusal, startSite } from './site.ts'

const SECRET = 'hunter2hunter2'
const front = await startSite({ SECRET })
const refused = (config: string, says: RegExp): Promise<string> =>
  refusal(() => configFolder(folder, { config }), says)

for (const { name, says, ...files } of REFUSED) {
  await t.resolves(
    refusal(() => configFolder(folder, files), ...says),
    `refuses ${name}`,
  )
}

t.test('refuses members that may not join, or are none', async (t) => {
  const fronts = MAP.replace(/nodes:.*(?=fronts:)/s, '')
  const config = CONFIG.replace(/.*(task|worker): .*\n/g, '')
  for (const [map, says] of [
    [`${fronts}join: {}\n`, /cluster\.yaml:5:\d+: join: needs a node in the cluster file/],
    ['cluster: none\nepoch: 1\n', /must have a node or a front/],
    [`${MAP}join: { max: 201 }\n`, /join\.max: expected at most 200/],
  ] as const) {
    await t.resolves(refusal(() => configFolder(folder, { config, map }), says))
  }
})

t.test('refuses two modules of one name, wrong merges and malformed variables', async (t) => {
  mkdirSync(join(folder, 'other'))
  writeFileSync(join(folder, 'other/hello.ts'), '')
  for (const [route, says] of [
    ['{ path: /x, task: ../other/hello.ts }', /another module is already called hello: .*workers/],
    ['{ <<: app, path: /b }', /:8:\d+: needs the alias of a map/],
    ['{ <<: *none, path: /b }', /:8:\d+: there is no such anchor/],
    ['&self { <<: *self, path: /b }', /:8:\d+: is an alias for something around it/],
    [`{ path: /b, redirect: '/\${SECRET-x}' }`, /:8:\d+: .*\$\{/],
  ] as const) {
    await t.resolves(refused(`${CONFIG}  - ${route}\n`, says))
  }
})

t.test('refuses invalid key files', async (t) => {
  const file = join(folder, 'config/aries.key')
  const key = `${SECRET} and more`
  for (const [text, mode, says] of [
    [key, 0o644, /aries\.yaml:\d+:\d+: keyFile.*other users can access.*mode 644/],
    [SECRET, 0o600, /shorter than 16/],
    ['# nothing\n\n', 0o600, /keyFile.*empty/],
    [`${key}\n${key}`, 0o600, /the same as another/],
    [[1, 2, 3, 4, 5].map((i) => key + i).join('\n'), 0o600, /more than 4/],
  ] as const) {
    writeFileSync(file, text)
    chmodSync(file, mode)
    await t.resolves(refused(`${CONFIG}keyFile: ./aries.key\n`, says))
  }
  await t.resolves(refused(`${CONFIG}keyFile: ./none.key\n`, /the key file does not exist/))
  await t.resolves(refused(`${CONFIG}key: ${key}\nkeyFile: ./a.key\n`, /`key` is set as well/))
})

t.test('never shows a secret in an error', async (t) => {
  const keys = ['S', `\${SECRET}`, '[[S]]', '[S]', '"S" "S"', '*S', '!S x', `\${K:S}`]
  const stores = ['postgres://me:S@:bad:/db', 'mysql://me:S@host/db']
  const lines = [...keys.map((key) => `key: ${key}`), ...stores.map((store) => `store: ${store}`)]
  // Each stands in a line of its own, which tells the refusals apart.
  for (const [i, line] of lines.entries()) {
    const config = `${CONFIG.replace(/^store: .*/, '')}${'\n'.repeat(i)}${line.replace(/\bS\b/g, SECRET)}\n`
    await refused(config, new RegExp(`aries\\.yaml:${8 + i}:`))
  }
  t.notMatch(front.stderr(), SECRET)
})
