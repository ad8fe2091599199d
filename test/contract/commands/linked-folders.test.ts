/** What `push.linkedFolders` means for the lifecycle and the nodes of a command, and for tasks and workers. */
import t, { type Test } from 'tap'
import { aries, type Outcome } from '../../helpers/aries.ts'

const nodeOf = (n: number): string =>
  `{ id: n${n}, host: 192.0.2.${n}, gossip: 7101, data: 7201, admin: 7301 }`

function check(
  t: Test,
  folders: string,
  backends: Record<string, string>,
  nodes = [1, 2],
): Promise<Outcome> {
  const names = Object.keys(backends)
  const served = `routes: [${names.map((name) => `{ path: /${name}, backend: ${name} }`).join()}]
backends: { ${names.map((name) => `${name}: { command: node, ${backends[name]} }`).join()} }`
  return checkServed(t, folders, served, nodes)
}

function checkServed(t: Test, folders: string, served: string, nodes?: number[]): Promise<Outcome> {
  const listeners = 'listeners: [{ http: 127.0.0.1:1 }]'
  return checkFile(t, `push: { linkedFolders: [${folders}] }\n${listeners}\n${served}`, nodes)
}

function checkFile(t: Test, settings: string, nodes = [1, 2]): Promise<Outcome> {
  const config = {
    'api.mjs': 'export default () => new Response()',
    'app.mjs': "import { Worker } from 'aries'; export default class extends Worker { fetch() {} }",
    'aries.yaml': `${settings}
key: a key of more than sixteen characters
store: postgres://aries@127.0.0.1:1/aries
`,
    'cluster.yaml': `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 192.0.2.1, gossip: 7100, admin: 7300 }]
nodes: [${nodes.map(nodeOf).join()}]
`,
  }
  return aries(['check'], { cwd: t.testdir({ config }) })
}

t.test('the only copy of a command is `stop-first`, unless it says otherwise', async (t) => {
  const { stdout } = await check(t, 'db', {
    pinned: 'pin: n1',
    chosen: 'pin: n1, lifecycle: start-first',
    several: 'pin: n1, copies: 2',
  })
  t.match(stdout, /pinned has .* with stop-first/)
  t.match(stdout, /chosen has .* with start-first/)
  t.match(stdout, /several has .* with start-first/)
})

t.test('so is the copy on the only node', async (t) => {
  t.match((await check(t, 'db', { web: '' }, [1])).stdout, /web has .* with stop-first/)
})

t.test('caches need neither one node nor `stop-first`', async (t) => {
  const folders = './apps/web/.next/cache/, { path: thumbnails, kind: cache }'
  const { stdout } = await check(t, folders, { pinned: 'pin: n1', web: '' })
  t.match(stdout, /pinned has .* with start-first/)
  t.match(stdout, /web has .* with start-first/)
})

t.test('a shared folder may have copies on several machines', async (t) => {
  const settings = `push: { linkedFolders: [{ path: media, kind: shared }] }
listeners: [{ http: 127.0.0.1:1 }]
routes: [{ path: /*, command: node }]`
  t.match(await checkFile(t, settings), { code: 0 })
})

t.test('copies on several machines are refused for each folder without a kind', async (t) => {
  const folders = '{ path: media, kind: shared }, uploads'
  const { code, stderr } = await check(t, folders, { web: '', both: 'pin: [n1, n2]' })
  t.equal(code, 78)
  for (const name of ['web', 'both'])
    t.match(
      stderr,
      new RegExp(`yaml:1:.*linkedFolders\\[1\\].*command ${name} .*pin.*kind: shared`),
    )
  t.notMatch(stderr, 'media')
})

t.test('so are tasks and workers, unless a class stays on one machine', async (t) => {
  const routes = 'routes: [{ path: /api, task: api.mjs }, { path: /*, worker: app.mjs, key: all }]'
  const folders = '.next/cache, uploads'
  t.match(await checkServed(t, folders, routes), {
    code: 78,
    stderr: /linkedFolders\[1\].* uploads, so tasks and workers would .*pin.*kind: shared/,
  })
  t.match(await checkServed(t, folders, `${routes}\nclasses: { app: { pin: n1 } }`), { code: 0 })
  t.match(await checkServed(t, folders, routes, [1]), { code: 0 })
})
