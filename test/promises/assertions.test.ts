import { join } from 'node:path'
import t, { type Test } from 'tap'
import { writeFiles } from '../helpers/write-files.ts'
import { missing, readAssertions } from './assertions.ts'
import { lostAssertions } from './contract.ts'

const FILE = 'test/contract/shop.test.ts'
const SHOP = `import t from 'tap'
import { refuses } from '../helpers/refuses.ts'
const LIMIT = 10
const CODES = [['/a', 404], ['/b', 403]]
t.test('the shop answers', async (t) => {
  const shop = await start({ front: { shards: 1 } })
  t.equal(await shop.status('/'), 200, 'it serves')
  t.equal(await shop.status('/'), 200, 'it serves again')
  t.ok(shop.failures < LIMIT)
  for (const [path, status] of CODES) t.equal(await shop.status(path), status)
  await refuses(t, '/admin', /no key/)
  await until('it has saved', () => shop.saved === 2)
  await t.rejects(shop.pay(-1), { code: 'NEGATIVE' })
  await traffic.end(t)
  await comesBack(shop)
})
const traffic = { end(t) { t.same(failures, []) } }
const comesBack = (shop) => until('it is back', () => shop.isUp)`
const HELPER = `export const refuses = async (t, path, message) => t.match(await ask(path), message)`
const BEFORE = { [FILE]: SHOP, 'test/helpers/refuses.ts': HELPER }

function edited(text: string, now: string): Record<string, string> {
  if (!SHOP.includes(text)) throw new Error(`the test has no ${text}`)
  return { [FILE]: SHOP.replace(text, now) }
}

/** The folders of the contract before and after the change. */
function foldersOf(t: Test, change: Record<string, string>): [string, string] {
  const folder = t.testdir()
  writeFiles(join(folder, 'before'), BEFORE)
  writeFiles(join(folder, 'now'), { ...BEFORE, ...change })
  return [join(folder, 'before'), join(folder, 'now')]
}

const LOSSES: Record<string, [change: Record<string, string>, lines: number[]]> = {
  'one of two equal assertions is removed': [
    edited("t.equal(await shop.status('/'), 200, 'it serves')", ''),
    [8],
  ],
  'an expected value changes': [edited("'NEGATIVE'", "'OTHER'"), [13]],
  'an operator changes': [edited('< LIMIT', '<= LIMIT'), [9]],
  'a bound in a constant rises': [edited('LIMIT = 10', 'LIMIT = 20'), [9]],
  'a row of a table goes': [edited(", ['/b', 403]", ''), [4]],
  'a helper is asked for less': [edited('/no key/', '/./'), [11]],
  'a wait asks for less': [edited('=== 2', '> 0'), [12]],
  'an assertion gets a condition': [edited('t.ok(', 'if (isCalm) t.ok('), [9]],
  'an assertion follows `&&`': [edited('t.ok(', 'isCalm && t.ok('), [9]],
  'the case may return early': [
    edited('await traffic', 'if (isBusy) return\n  await traffic'),
    [14, 15],
  ],
  'the case may return after an error': [
    edited('await traffic', 'try { a() } catch { return }\n  await traffic'),
    [14, 15],
  ],
  'an assertion is still to do': [edited("'NEGATIVE' }", "'NEGATIVE' }, { todo: true }"), [13]],
  'the call of a method that asserts goes': [edited('await traffic.end(t)', ''), [14]],
  'the call of a function that waits goes': [edited('await comesBack(shop)', ''), [15]],
  'the case is skipped': [
    edited('async (t)', '{ skip: true }, async (t)'),
    [7, 8, 9, 10, 11, 12, 13, 14, 15],
  ],
}

for (const [name, [change, lines]] of Object.entries(LOSSES)) {
  t.test(`the contract has lost something when ${name}`, async (t) => {
    const places = [...lostAssertions(...foldersOf(t, change)).keys()]
    t.same(
      places,
      lines.map((line) => `${FILE}:${line}`),
    )
  })
}

t.test('the contract has lost something when a helper asserts less', async (t) => {
  const change = { 'test/helpers/refuses.ts': HELPER.replace('t.match(', 't.ok(') }
  t.same([...lostAssertions(...foldersOf(t, change)).keys()], ['test/helpers/refuses.ts:1'])
})

t.test('the contract has lost something when its file is no test any more', async (t) => {
  const change = { [FILE]: '', 'test/contract/shop.off.ts': SHOP }
  t.ok(lostAssertions(...foldersOf(t, change)).has(`${FILE}:7`))
})

const HARMLESS: Record<string, Record<string, string>> = {
  'a message and the title change': {
    [FILE]: SHOP.replace('it serves', 'it is up').replace('answers', 'responds'),
  },
  'layout, types and comments change': edited(
    'shop.pay(-1),',
    '\n  // Nobody pays that.\n  (shop as Shop)!.pay(-1),\n',
  ),
  'a wait gets more time': edited('=== 2)', '=== 2, 120_000)'),
  'a constant is renamed': { [FILE]: SHOP.replaceAll('LIMIT', 'FAILURES_MAX') },
  'a row and an assertion are added': {
    [FILE]: SHOP.replace('403]', "403], ['/c', 400]").replace('t.ok(', 't.ok(shop)\n t.ok('),
  },
  'the case moves to another file': { [FILE]: '', 'test/contract/other.long.test.ts': SHOP },
}

for (const [name, change] of Object.entries(HARMLESS)) {
  t.test(`the contract has lost nothing when ${name}`, async (t) => {
    t.same([...lostAssertions(...foldersOf(t, change))], [])
  })
}

const SETTINGS: Record<string, [change: Record<string, string>, isSame: boolean]> = {
  'another value': [edited('shards: 1', 'shards: 2'), false],
  'a further setting': [edited('{ front', '{ edition: 2, front'), false],
  'a setting in YAML': [edited('const LIMIT', "writeConfig('edition: 2')\nconst LIMIT"), false],
  'a setting of another case': [
    { [FILE]: `${SHOP}\nt.test('new', () => start({ edition: 2 }))` },
    true,
  ],
}

for (const [name, [change, isSame]] of Object.entries(SETTINGS)) {
  t.test(`${name} is ${isSame ? 'the same' : 'another'} configuration`, async (t) => {
    const [before, now] = foldersOf(t, change).map(
      (folder) => readAssertions(folder, [FILE]).get(FILE)!,
    )
    t.equal(
      missing(before!, now!, ({ demand, settings }) => demand + settings).length === 0,
      isSame,
    )
  })
}
