/** Which modules count for the fingerprint of code. */
import { execFileSync } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { basename, join } from 'node:path'
import t from 'tap'
import { CodeImage } from '../../src/host/authors/code-image.ts'
import { modulesOf } from '../../src/host/authors/module-graph.ts'
import { cleanEnv } from '../helpers/aries.ts'

const source = (file: string): string =>
  JSON.stringify(new URL(`../../src/${file}`, import.meta.url).href)

const FILES = {
  'task.mjs': `import { rate } from './rate.mjs'
import {
  tax,
} from './tax.cjs'
// import './late.mjs'
export default () => import('./late.mjs').then(() => tax() + rate)`,
  'rate.mjs': 'export const rate = 1',
  'late.mjs': 'export default 1',
  'tax.cjs': "require('./early.cjs')\nexports.tax = () => require('./lazy.cjs')",
  'early.cjs': 'module.exports = 1',
  'lazy.cjs': 'module.exports = 2',
}

/** Loads the task in a process that keeps its code, and returns the hash of each module that counts. */
async function hashesIn(folder: string, then: string): Promise<Record<string, string>> {
  const file = openSync(join(folder, 'image'), 'ax+')
  const task = join(folder, 'task.mjs')
  const program = `process.argv[2] = '3'
    ;(await import(${source('host/authors/code-image.ts')})).installCodeHooks()
    const task = await (await import(${source('host/tasks/task-modules.ts')})).loadTask(${JSON.stringify(task)})
    ${then}`
  execFileSync(process.execPath, ['--input-type=module', '-e', program], {
    env: cleanEnv(),
    stdio: ['ignore', 'inherit', 'inherit', file],
  })
  const modules = await modulesOf(new CodeImage(file), [task], () => true)
  t.match(await modulesOf(new CodeImage(file), [join(folder, 'other.mjs')], () => true), {
    isComplete: false,
  })
  closeSync(file)
  return Object.fromEntries(Array.from(modules!.byUrl, ([url, { hash }]) => [basename(url), hash]))
}

t.test(
  'the folder and late imports do not count, but each module that is needed to load does',
  async (t) => {
    const folder = t.testdir({ idle: FILES, used: { ...FILES, 'early.cjs': 'module.exports = 3' } })
    const { 'early.cjs': early, ...idle } = await hashesIn(join(folder, 'idle'), '')
    const { 'early.cjs': changed, ...used } = await hashesIn(join(folder, 'used'), 'await task()')
    t.same(Object.keys(idle), ['task.mjs', 'rate.mjs', 'tax.cjs'])
    t.same(used, idle)
    t.not(changed, early)
  },
)
