import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { get as request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { aries } from '../../helpers/aries.ts'
import { freePorts } from '../../helpers/ports.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, KEY, PATIENCE_MS, watch } from './fleet.ts'

const fleet = new Fleet(t)
const upstream = await serve(t, (_request, response) => response.end('upstream'))
const [web1, web2, admin1, admin2, gossip1, gossip2] = (await freePorts(6)) as [
  number,
  number,
  number,
  number,
  number,
  number,
]

const CLUSTER = `cluster: edge
epoch: 1
fronts:
  - { id: f1, host: 127.0.0.1, gossip: ${gossip1}, admin: ${admin1} }
  - { id: f2, host: 127.0.0.1, gossip: ${gossip2}, admin: ${admin2} }
`
const config = (
  name: string,
  { url = upstream.url, path = '/app' } = {},
): string => `gossip: { preset: lan }
front: { shards: 1 }
admin: { password: "\${PASSWORD}" }
accessLog: { file: ../logs/access.log }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes:
  - { path: /name, respond: { body: ${name} } }
  - { path: ${path}, upstreams: [${url}] }
`
const PASSWORD = 'the password for reading'
const start1 = () => fleet.start('a', 'f1', admin1, { WEB: String(web1), PASSWORD })
const start2 = () => fleet.start('b', 'f2', admin2, { WEB: String(web2), PASSWORD })
const names = (): Promise<string[]> => Promise.all([get(web1, '/name'), get(web2, '/name')])
const serves = (name: string): Promise<void> =>
  until(`${name} serves`, async () => (await names()).every((each) => each === name), PATIENCE_MS)
const write = (...args: Parameters<typeof config>): void =>
  fleet.write({ 'config/aries.yaml': config(...args) })

/** Each step needs the ones before it. */
async function step(name: string, run: (t: Test) => Promise<void>): Promise<void> {
  await t.test(name, { skip: !t.passing() && 'an earlier step failed' }, run)
}

const OWN = `releases: { folder: ../var }
key: \${ARIES_CLUSTER_KEY}
gossip: { preset: lan }
front: { shards: 1 }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes: [{ path: /name, respond: { body: own } }]
`
fleet.write({ 'config/cluster.yaml': CLUSTER })
fleet.setUp('a', { 'cluster.yaml': CLUSTER, 'aries.yaml': OWN })
fleet.setUp('b', { 'cluster.yaml': CLUSTER, 'aries.yaml': OWN.replace(/^releases.*/, '') })
await Promise.all([start1(), start2()])

await step(
  'a machine serves its own configuration until the first push, and must opt in',
  async (t) => {
    await serves('own')
    write('one')
    t.match(await fleet.aries('push'), { code: 1, stderr: 'f2: its machine accepts no releases' })
    t.notOk(existsSync(fleet.pathOn('b')))
    await fleet.cutPower('f2')
    t.match(
      (await fleet.aries('push')).stderr,
      /needs every member, because no store is in use\n {2}f2: /,
    )
    t.equal(await get(web1, '/name'), 'own')
    fleet.setUp('b', {})
    await start2()
    await fleet.push()
    await serves('one')
    await until('the log is on the machine', () =>
      readFileSync(fleet.pathOn('b', 'logs/access.log'), 'utf8').includes('/name'),
    )
    const env = { ARIES_CLUSTER_KEY: KEY, WEB: '1', PASSWORD }
    t.match(await aries(['check'], { cwd: join(fleet.root, 'b/etc'), env }), {
      code: 0,
      stdout: /releases\/\w+\/config\/aries.yaml is valid/,
    })
  },
)

await step('releases need the cluster key, also from loopback', async (t) => {
  const headers = { 'content-type': 'application/x-aries-release' }
  for (const more of [{}, { authorization: `Basic ${btoa(`a:${PASSWORD}`)}` }]) {
    for (const name of ['state', 'manifest', 'decide']) {
      const init = { method: 'POST', headers: { ...headers, ...more }, body: '{}' }
      t.equal((await fetch(`http://127.0.0.1:${admin1}/api/releases/${name}`, init)).status, 401)
    }
  }
  for (const command of ['push', 'rollback', 'releases']) {
    t.match(await aries([command], { cwd: fleet.project }), {
      code: 1,
      stderr: 'ARIES_E_UNAUTHORIZED',
    })
  }
})

await step('a typo in the port of an upstream meets one front, and is undone', async (t) => {
  const stops = [watch(web1, ['/app'], 200), watch(web2, ['/app', '/app', '/app'], 20)]
  write('typo', { url: CLOSED_URL })
  const { code, stderr } = await fleet.aries('push', '--trial', '10m')
  const answers = await Promise.all(stops.map((stop) => stop()))
  t.equal(code, 1)
  t.match(
    stderr,
    /routes changed: \/name, \/app.*is undone.*f\d does worse with the new configuration/s,
  )
  t.same(
    answers.map((each) => each.length).sort((a, b) => a - b),
    [1, 2],
    'the clients of the other front notice nothing',
  )
  t.same(await names(), ['one', 'one'])
})

await step(
  'a good configuration passes, and the removal of a route with traffic is confirmed',
  async (t) => {
    const stop = watch(web1, ['/name'])
    write('two', { path: '/moved' })
    t.match(await fleet.aries('push'), { code: 2, stderr: /removes the route \/app.*--yes/ })
    t.match(await fleet.aries('push', '--yes', '--trial', '2s'), {
      code: 0,
      stderr: 'tries the configuration',
    })
    t.same(await names(), ['two', 'two'])
    await stop()
  },
)

await step('the first nodes are confirmed if their store cannot be opened', async (t) => {
  const node = 'nodes: [{ id: n1, host: 127.0.0.1, gossip: 2, data: 3, admin: 4 }]'
  const store = `store: postgres://aries@${new URL(CLOSED_URL).host}/aries`
  fleet.write({
    'config/aries.yaml': config('two', { path: '/moved' }) + store,
    'config/cluster.yaml': CLUSTER.replace('epoch: 1', 'epoch: 2') + node,
  })
  t.match(await fleet.aries('push'), { code: 2, stderr: /cannot open the store.*--yes/s })
  fleet.write({ 'config/cluster.yaml': CLUSTER })
})

await step('Ctrl-C undoes a push, and so does the death of the command', async (t) => {
  const stop = watch(web1, ['/name'])
  write('three', { path: '/moved' })
  for (const [signal, outcome] of [
    ['SIGINT', 'undone'],
    ['SIGKILL', 'interrupted'],
  ] as const) {
    const running = fleet.begin('push', '--trial', '10m')
    await until('a front has it', async () => (await names()).includes('three'), PATIENCE_MS)
    running.kill(signal)
    await running.ended
    await serves('two')
    await until(outcome, async () => (await fleet.history())[0]!.outcome === outcome, PATIENCE_MS)
  }
  t.ok(
    (await stop()).every((name) => ['two', 'three'].includes(name)),
    'no request fails',
  )
})

await step('pushes at the same time never mix', async (t) => {
  const outcomes = await Promise.all(
    ['x', 'y', 'z'].map((name) => {
      fleet.write({
        [`${name}/config/aries.yaml`]: config(name, { path: '/moved' }),
        [`${name}/config/cluster.yaml`]: CLUSTER,
      })
      return fleet.aries('push', '--config', `${name}/config/aries.yaml`, '--trial', '0')
    }),
  )
  for (const { code, stderr } of outcomes) if (code !== 0) t.match(stderr, 'ARIES_E_PUSH_RUNS')
  const history = await fleet.history()
  const { release } = history.find(({ isCurrent }) => isCurrent)!
  const winner = ['x', 'y', 'z'][outcomes.findIndex(({ stdout }) => stdout.includes(release))]
  t.same(await names(), [winner, winner])
})

await step('a front that was replaced follows the next push', async (t) => {
  t.match(await fleet.aries('restart', 'f1'), { code: 0 })
  write('replaced', { path: '/moved' })
  await fleet.push()
  const [response] = await once(
    request(`http://127.0.0.1:${web1}/name`, { agent: false }),
    'response',
  )
  t.equal(await text(response), 'replaced', 'a new connection gets the release at once')
  // The old process still responds once on each connection that it has kept.
  await serves('replaced')
})

await step('ten releases are kept', async (t) => {
  const pushed: string[] = []
  for (let i = 0; i < 11; i++) {
    write(`r${i}`, { path: '/moved' })
    pushed.push(await fleet.push())
  }
  const kept = pushed.slice(1).sort().join()
  await until('the others are deleted', () => fleet.releasesOn('b').sort().join() === kept)
  const object = createHash('sha256')
    .update(config('r0', { path: '/moved' }))
    .digest('hex')
  await until(
    'with their files',
    () => !readdirSync(fleet.pathOn('b', 'releases/objects')).includes(object),
  )
  t.match(
    (await fleet.aries('rollback', pushed[0]!)).stderr,
    'names no release that the machines keep',
  )
  await fleet.aries('rollback')
  const anywhere = { cwd: fleet.root, env: { ARIES_CLUSTER_KEY: KEY } }
  await aries(['rollback', '--admin', `127.0.0.1:${admin2}`], anywhere)
  t.match(
    (await aries(['releases', '--admin', `127.0.0.1:${admin1}`], anywhere)).stdout,
    'no longer kept',
  )
  t.same(await names(), ['r8', 'r8'], 'each rollback goes further back')
})

await step('a member that reaches no peer serves the last release that it accepted', async (t) => {
  await fleet.cutPower()
  await start2()
  await until('f2 serves', async () => (await get(web2, '/name')) === 'r8', PATIENCE_MS)
  t.match((await fleet.aries('releases')).stdout, /rollback +accepted, current/)
})

const MOUNT = 'mount -t tmpfs -o size=20m tmpfs "$0" && exec "$@"'
const smallDisk = ['unshare', '--map-root-user', '--mount', 'sh', '-c', MOUNT, fleet.pathOn('a')]
const mayMount = spawnSync('unshare', [...smallDisk.slice(1), 'true']).status === 0
const skip =
  (!t.passing() && 'an earlier step failed') ||
  (!mayMount && 'this user may not mount a small file system')

await t.test(
  'an empty machine fetches the release, and its full disk refuses a push',
  { skip },
  async (t) => {
    await fleet.start('a', 'f1', admin1, { WEB: String(web1), PASSWORD }, smallDisk)
    await serves('r8')
    fleet.write({ large: Buffer.alloc(24_000_000) })
    t.match(await fleet.aries('push'), { code: 1, stderr: /f1: the disk of \S+ is full/ })
    t.same(await names(), ['r8', 'r8'])
  },
)
