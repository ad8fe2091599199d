import { fork } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, rmSync, symlinkSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { CodeImage } from '../../src/host/authors/code-image.ts'
import { openFile } from '../../src/node/processes/code-images.ts'

const THREAD = fileURLToPath(new URL('./fixtures/loads-task.ts', import.meta.url))

function image(t: Test): number {
  const file = openFile(createLogger({ role: 'cli', id: 'test' }, 'silent'), 'ax+')!
  t.teardown(() => closeSync(file))
  return file
}

/** What the task answers in a new process that has the image. */
async function run(file: number, task: string): Promise<unknown> {
  const child = fork(THREAD, ['4', task], {
    env: { ...process.env, NODE_OPTIONS: '' },
    stdio: ['ignore', 'inherit', 'inherit', 'ipc', file],
  })
  const [answer] = await once(child, 'message')
  return answer
}

const TASK = `import { createRequire } from 'node:module'
import { Worker } from 'aries'
import { named, own, said } from 'common'
import { text } from 'modern'
import data from './data.json' with { type: 'json' }
import { typed } from './typed.cts'
const require = createRequire(import.meta.url)
const elsewhere = (path: string) => require(require.resolve('plugin', { paths: [import.meta.dirname + path] }))
const stack = (): string => new Error().stack!.split('\\n')[1]!
export default async () => ({
  named, own, said, text, data, typed, again: require('modern').text, aries: typeof Worker,
  lazy: (await import('./lazy.js')).default, plugins: [elsewhere('/a'), elsewhere('/b')],
  place: stack().replace(/.*\\//, ''),
})
`
const ANSWER = {
  named: 'other',
  own: 'common',
  said: { in: 'json' },
  text: 'modern',
  data: { in: 'data' },
  typed: 'typed',
  again: 'modern',
  aries: 'function',
  lazy: 'lazy',
  plugins: ['a', 'b'],
  place: 'task.ts:9:29)',
}

const plugin = (name: string) => ({
  node_modules: { plugin: { 'index.js': `module.exports = '${name}'` } },
})

t.test('a later process loads the code that the first one has read', async (t) => {
  const folder = t.testdir({
    first: {
      'package.json': '{ "type": "module" }',
      'task.ts': TASK,
      'data.json': '{ "in": "data" }',
      'typed.cts': `const typed: string = 'typed'\nmodule.exports = { typed }`,
      'lazy.js': `export default 'lazy'`,
      a: plugin('a'),
      b: plugin('b'),
      node_modules: {
        common: {
          'package.json': '{ "main": "lib/main.js" }',
          lib: {
            'main.js': `Object.defineProperty(exports, '__esModule', { value: true })
__exportStar(require('./other'), exports)
function __exportStar(m, e) { Object.assign(e, m) }
exports.own = 'common'
exports.said = require('./said.json')`,
            'other.js': `exports.named = 'other'`,
            'said.json': '{ "in": "json" }',
          },
        },
        modern: {
          'package.json': '{ "type": "module", "exports": "./modern.js" }',
          'modern.js': `export const text = 'modern'`,
        },
      },
    },
  })
  const [first, current] = [join(folder, 'first'), join(folder, 'current')]
  symlinkSync(first, current)
  const task = join(current, 'task.ts')
  const file = image(t)
  t.same(await run(file, task), ANSWER)

  const common = join(first, 'node_modules/common')
  writeFileSync(join(common, 'package.json'), '{ "type": "module", "main": "main.js" }')
  writeFileSync(join(common, 'lib/other.js'), `export const named = 'newer'`)
  writeFileSync(join(common, 'lib/said.json'), '{}')
  writeFileSync(join(first, 'task.ts'), 'export default () => "newer"')
  rmSync(join(first, 'lazy.js'))
  t.same(await run(file, task), ANSWER, 'changed in place')
  t.equal(await run(image(t), task), 'newer', 'another generation')

  rmSync(first, { recursive: true })
  t.same(await run(file, task), ANSWER, 'all of it is gone')
})

t.test('reads a file again that the code has changed', async (t) => {
  const folder = t.testdir({
    'task.cjs': `const { writeFileSync } = require('node:fs')
module.exports = () => {
  const before = require('./settings.json').n
  writeFileSync(require.resolve('./settings.json'), JSON.stringify({ n: before + 1 }))
  delete require.cache[require.resolve('./settings.json')]
  return [before, require('./settings.json').n]
}`,
    'settings.json': '{ "n": 1 }',
  })
  t.same(await run(image(t), join(folder, 'task.cjs')), [1, 2])
})

t.test('a code image keeps the first entry, and survives a broken one', async (t) => {
  const file = image(t)
  const [one, other] = [new CodeImage(file), new CodeImage(file)]
  one.put('a', { text: 'tab \t, line\n, ü' })
  t.same(other.get('a'), { text: 'tab \t, line\n, ü' })
  other.put('a', { text: 'late' })
  t.match(one.get('a'), { text: 'tab' }, 'the first counts')

  writeSync(file, '\nb\t{"text":"cut o')
  t.equal(one.get('b'), undefined)
  one.put('c', { text: 'after it' })
  other.put('b', { text: 'whole' })
  t.same([other.get('b'), other.get('c')], [{ text: 'whole' }, { text: 'after it' }])
  t.equal(one.get('d'), undefined)
})
