import t from 'tap'
import { parse } from 'yaml'
import { z } from 'zod'
import { schemaFiles } from '../../config/generate.ts'
import { outdated } from '../../docs/generated.ts'
import { referenceFiles } from '../../docs/reference/generate.ts'
import { commandsOf, nameOf, notesOf } from '../../docs/reference/pages/cli-page.ts'
import { buildProgram } from '../../src/cli/program.ts'
import { mapSchema } from '../../src/config/schema/map.ts'
import { configSchema } from '../../src/config/schema.ts'
import { onlySettings } from '../../src/config/text/top-keys.ts'

t.test('the JSON schemas are up to date', async (t) => {
  t.strictSame(outdated(schemaFiles()), [], 'run: node config/generate.ts')
})

t.test('every key is described in a sentence', async (t) => {
  interface Schema {
    description?: string
    properties?: Record<string, Schema>
    items?: Schema
    anyOf?: Schema[]
    additionalProperties?: Schema | boolean
  }
  let count = 0
  const look = (name: string, schema: Schema): void => {
    for (const [key, each] of Object.entries(schema.properties ?? {})) {
      count++
      t.match(each.description, /^[A-Z`].*\.$/, `${name}${key}`)
      look(`${name}${key}.`, each)
    }
    if (schema.items) look(`${name}[].`, schema.items)
    const named = schema.additionalProperties
    if (typeof named === 'object') look(`${name}<name>.`, named)
    for (const branch of schema.anyOf ?? []) look(name, branch)
  }
  look('', z.toJSONSchema(configSchema, { io: 'input' }) as Schema)
  look('', z.toJSONSchema(mapSchema, { io: 'input' }) as Schema)
  t.ok(count > 60, `${count} keys`)
})

t.test('the reference pages are up to date', async (t) => {
  t.strictSame(outdated(referenceFiles()), [], 'run: node docs/reference/generate.ts')
})

t.test('the help of every command has an example', async (t) => {
  const commands = commandsOf(buildProgram())
  t.ok(commands.length > 30)
  for (const command of commands.filter((each) => each.commands.length === 0)) {
    t.match(notesOf(command), `Example:\n  $ ${nameOf(command)}`)
  }
})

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
