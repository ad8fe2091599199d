/** Releases that an earlier Aries has stored or still runs. `test/promises/` upgrades a real cluster of that Aries. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { stringify } from 'yaml'
import { tlsWithKey } from '../../helpers/admin.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, KEY, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web, frontAdmin, nodeAdmin, ...ports] = (await freePorts(6)) as [
  number,
  number,
  number,
  ...number[],
]
const CLUSTER = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${frontAdmin} }]
nodes: [{ id: n1, host: 127.0.0.1, gossip: ${ports[1]}, admin: ${nodeAdmin}, data: ${ports[2]} }]
`
const TASK = { path: '/*', task: '../task.js' }

function configure(settings: object): void {
  const config = {
    store: 'sqlite:../data/aries.db',
    gossip: { preset: 'lan' },
    front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m' },
    host: { spare: false, leaseMs: '10s' },
    pool: { threads: 1 },
    listeners: [{ http: `127.0.0.1:${web}` }],
    routes: [TASK],
    ...withHeuristics('none'),
    ...settings,
  }
  fleet.write({ 'config/aries.yaml': stringify(config) })
}

function push(settings: object): Promise<string> {
  configure(settings)
  return fleet.push('--yes')
}

async function start(env: Record<string, string>): Promise<void> {
  await Promise.all([
    fleet.start('a', 'f1', frontAdmin, env),
    fleet.start('a', 'n1', nodeAdmin, env),
  ])
}

/** Makes a release look as if Aries 0.9.0 had stored it. */
function makeOld(release: string): void {
  const file = fleet.pathOn('a', 'releases', `${release}.summary`)
  const { worksInRelease: _, ...summary } = JSON.parse(readFileSync(file, 'utf8'))
  writeFileSync(file, JSON.stringify(summary))
}

const status = async (): Promise<string> => {
  const { stdout, stderr } = await fleet.aries('status')
  return stdout + stderr
}

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { skip: !t.passing() && 'an earlier step failed' }, run)
}

fleet.write({
  'config/cluster.yaml': CLUSTER,
  'package.json': '{"type":"module"}',
  'task.js': 'export default () => new Response(process.cwd())',
})
fleet.setUp('a', { 'cluster.yaml': CLUSTER })
await start({ ROLLOUT: 'parallel' })

await step('a stored release with a retired value serves, and is rolled back to', async (t) => {
  const retired = { push: { rollout: `\${ROLLOUT}` } }
  const release = await push(retired)
  t.notMatch(await status(), 'warning')
  await start({ ROLLOUT: 'serial' })
  await until('the node is ready', () => isOk(nodeAdmin, '/readyz'), PATIENCE_MS)
  const root = fleet.pathOn('a', 'releases', release)
  await until('the task runs', async () => (await get(web, '/')) === root, PATIENCE_MS)
  const note = `release ${release}: push.rollout: is retired, and a push without a trial gives`
  t.match(await status(), `n1: ${note}`)

  await push({})
  t.notMatch(await status(), 'retired')
  configure(retired)
  t.match(await fleet.aries('push', '--trial', '0'), {
    code: 1,
    stderr: /config\/aries.yaml:\d+:\d+.*push.rollout: is retired/,
  })
  t.match(await fleet.aries('rollback'), { code: 0, stderr: note })
  t.match(await status(), note)
})

await step('a rollback asks if the code has had the directory of the member', async (t) => {
  const [without, withEdition] = [await push({}), await push({ edition: 2 })]
  await push({ push: { linkedFolders: ['uploads'] } })
  for (const release of [without, withEdition]) makeOld(release)
  t.equal((await fleet.aries('rollback')).code, 0, 'this release has always worked in its folder')
  t.match(await fleet.aries('rollback'), { code: 2, stderr: 'will not find the files' })
  t.notMatch(await status(), 'directory')
  t.equal((await fleet.aries('rollback', '--yes')).code, 0)
  t.match(await status(), `release ${without}: its tasks and workers work in the release`)
})

await step('a new machine learns from its peer which releases are old', async (t) => {
  const nodeNote = /n1: release \w+: its tasks and workers work in the release/
  const replaceNode = async (machine: string): Promise<void> => {
    fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
    await fleet.start(machine, 'n1', nodeAdmin)
    await until('the node is ready', () => isOk(nodeAdmin, '/readyz'), PATIENCE_MS)
    await until('the task runs', () => isOk(web, '/'), PATIENCE_MS)
  }
  await replaceNode('b')
  t.match(await status(), nodeNote)
  await push({ log: { level: 'warn' } })
  await replaceNode('c')
  t.notMatch(await status(), 'work in the release')
})

await step('`aries restart` does not change the working directory under 0.9.0', async (t) => {
  // The admin port as 0.9.0 has it, whose status lacks `release`. It passes on no change of a member.
  const old = createServer(tlsWithKey(KEY), async (request, response) => {
    const { method, url = '' } = request
    if (method === 'POST' && !url.startsWith('/api/releases/')) {
      response.writeHead(503).end('{"error":{"code":"ARIES_E_STORE","message":"it has begun"}}')
      return
    }
    const answer = await fetch(`http://127.0.0.1:${frontAdmin}${url}`, {
      method: method!,
      headers: request.headers as Record<string, string>,
      ...(method === 'POST' && { body: await buffer(request) }),
    })
    const text = await answer.text()
    const withoutRelease = (key: string, value: unknown) => (key === 'release' ? undefined : value)
    response
      .writeHead(answer.status)
      .end(url === '/api/status' ? JSON.stringify(JSON.parse(text, withoutRelease)) : text)
  }).listen(0, '127.0.0.1')
  await once(old, 'listening')
  t.teardown(() => old.close())
  const admin = `127.0.0.1:${(old.address() as AddressInfo).port}`
  const refused = {
    code: 1,
    stderr: /nothing was restarted.*another working directory on n1.*upgrade step 1 of 0.10.0/,
  }
  const begun = { stdout: 'n1 was not restarted' }
  const routes = [{ path: '/*', respond: { body: 'a' } }]
  for (const [name, settings, outcome] of [
    ['a task', { log: { level: 'info' } }, refused],
    ['a variable, which only the node knows', { edition: `\${EDITION:-2}` }, refused],
    ['edition 2', { edition: 2 }, begun],
    ['the setting', { push: { workingDirectory: 'release' } }, begun],
    ['no task or worker', { routes }, begun],
  ] as const) {
    await push(settings)
    t.match(await fleet.aries('restart', '--admin', admin), outcome, name)
  }
  await push({ log: { level: 'info' } })
  t.match(await fleet.aries('restart'), { code: 0, stdout: 'n1 is back' }, "today's node restarts")
})
