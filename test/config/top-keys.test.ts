import { join } from 'node:path'
import t from 'tap'
import { parse } from 'yaml'
import { adminsOf } from '../../src/config/admin.ts'
import { onlySettings } from '../../src/config/text/top-keys.ts'

const NAMES = ['map', 'key']

t.test('finds settings as a parser of the whole file does', async (t) => {
  const texts = {
    'in any order': 'routes:\n  - map: 1\nmap: ./a.yaml\nhost: { key: 2 }\nkey: b\n',
    'lists that are not indented': 'key:\n- a\n- b\nroutes:\n- { path: /, key: c }\n- path: /x\n',
    'with quotes, comments and a start': '# x: 1\n---\n"map": "a b" # why\n\'key\': |\n  x\n  y\n',
    'over several lines': 'key: [\n  a,\n  b\n]\nmap: a\n  b\nroutes: []\r\n',
    'without them': 'routes: []\n',
  }
  for (const [name, text] of Object.entries(texts)) {
    const { map, key } = parse(text) as Record<string, unknown>
    const part = onlySettings(text, NAMES)
    t.not(part, undefined, name)
    t.strictSame({ map: undefined, key: undefined, ...parse(part!) }, { map, key }, name)
    t.equal(part!.split('\n').length, text.split('\n').length, 'positions stay the same')
  }
})

t.test('leaves aliases, merges and several documents to the parser', async (t) => {
  const texts = [
    'x: &a b\nmap: *a\n',
    'x: &a { map: b }\n<<: *a\n',
    'map: { <<: *a }\n',
    '{ map: a, key: b }\n',
    'map: a\n---\nmap: b\n',
    '',
  ]
  for (const text of texts) t.equal(onlySettings(text, NAMES), undefined, JSON.stringify(text))
})

t.test('finds the admin address although the routes are invalid', async (t) => {
  const folder = t.testdir({
    'aries.yaml': 'routes: [ {\nmap: ./map.yaml\n',
    'map.yaml': 'join: }\nfronts:\n  - { id: f1, host: 127.0.0.1, admin: 7311 }\n',
  })
  const refused = adminsOf({ configFile: join(folder, 'none.yaml') })
  await t.rejects(refused, { code: 'ARIES_E_CONFIG' })
  t.strictSame(await adminsOf({ configFile: join(folder, 'aries.yaml') }), ['127.0.0.1:7311'])
})
