/** With the defaults, only one copy runs of an application that has its own process and a fixed key. */
import { join } from 'node:path'
import t from 'tap'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'
import { command } from './answers.ts'

const folder = t.testdir({
  'editor.mjs': `import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { workerFromNode } from 'aries'
const file = import.meta.dirname + '/notes'
export default workerFromNode(() => {
  let notes = existsSync(file) ? readFileSync(file, 'utf8') : ''
  process.once('SIGTERM', () => writeFileSync(file, notes))
  return (request, response) => {
    if (request.method === 'POST') notes += 'milk'
    response.end(JSON.stringify({ pid: process.pid, notes }))
  }
})`,
  'plain.mjs': `import { Worker } from 'aries'
export default class extends Worker {
  fetch() { return Response.json({ pid: process.pid }) }
}`,
})
const NAMES = ['editor', 'plain']
const cluster = await TestCluster.start({
  nodes: 1,
  routes: NAMES.map((name) => ({
    path: `/${name}`,
    worker: join(folder, `${name}.mjs`),
    key: 'all',
  })),
  config: {
    host: { sleepAfterMs: 100 },
    classes: Object.fromEntries(NAMES.map((name) => [name, { isolation: 'process' }])),
  },
})
t.teardown(() => cluster.stop())

async function ask(name: string, method = 'GET'): Promise<{ pid: number; notes?: string }> {
  return (await fetch(`${cluster.url}/${name}`, { method })).json() as never
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

t.test('the new copy reads what the old copy has saved', async (t) => {
  const old = await ask('editor', 'POST')
  t.equal((await command(cluster, 'deploy').ended).code, 0)
  const { pid, notes } = await ask('editor')
  t.not(pid, old.pid)
  t.equal(notes, 'milk')
})

t.test('the application stays awake, while a worker with the same settings sleeps', async (t) => {
  const editor = await ask('editor')
  const plain = await ask('plain')
  await until('the process of the worker has ended', () => !isRunning(plain.pid))
  t.same(await ask('editor'), editor)
})
