/** A node that starts beside others takes requests only when its threads have the code, and knows which tasks may share them. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** As a large program on full cores. */
const SLOW_LOAD_MS = 12_000

const code = (version: number): string => `
if (isOpen('slow') && !isOpen('loaded')) {
  await new Promise((resolve) => setTimeout(resolve, ${SLOW_LOAD_MS}))
  note('has loaded slowly')
  await wait('loaded')
}
export const version = ${version}
export default task`

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  tasks: ['page'],
  before: (folder) =>
    writeFileSync(
      join(folder, 'page.mjs'),
      `import { isOpen, note, task, wait } from './scripted.mjs'\n${code(1)}`,
    ),
  config: { pool: { threads: 1 } },
  env: () => ({ ARIES_WARM_UP: 'on' }),
})
const { cluster } = app
const page = app.task('page')
const place = () => {
  const { workerData } = process.getBuiltinModule('node:worker_threads')
  return workerData?.row === undefined ? 'alone' : 'shared'
}

t.test('the same code shares a thread at once, however long it loads', async (t) => {
  await cluster.terminate('n2')
  await until('the task shares a thread on n1', async () => (await page.run(place)) === 'shared')
  app.open('slow')
  cluster.startNode('n2')
  await app.noted('has loaded slowly')
  t.equal((await fetch(`${cluster.adminUrl('n2')}/readyz`)).status, 503)
  app.open('loaded')
  await cluster.readyNode('n2')
  await cluster.terminate('n1')
  t.equal(await page.run(place), 'shared')
})

t.test('other code runs alone first', async (t) => {
  app.write('page', code(2))
  cluster.startNode('n1')
  await cluster.readyNode('n1')
  await cluster.terminate('n2')
  t.equal(await page.run(place), 'alone')
})
