/** A full disk or an edited file on one machine keeps no release from the others. */
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'

const fleet = new Fleet(t)
const [web1, web2, ...ports] = (await freePorts(6)) as [number, number, ...number[]]
const CLUSTER = `cluster: edge
epoch: 1
fronts:
  - { id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[2]} }
  - { id: f2, host: 127.0.0.1, gossip: ${ports[1]}, admin: ${ports[3]} }
`
const PID = join(fleet.root, 'pid')
// A machine keeps 16 MiB free, so three releases of 2 MB fit.
const MOUNT = `echo $$ > ${PID} && mount -t tmpfs -o size=23m tmpfs "$0" && exec "$@"`
const smallDisk = ['unshare', '--map-root-user', '--mount', 'sh', '-c', MOUNT, fleet.pathOn('a')]
mkdirSync(fleet.pathOn('a'), { recursive: true })
const mayMount = spawnSync('unshare', [...smallDisk.slice(1), 'true']).status === 0
const skip = !mayMount && 'this user may not mount a small file system'

const onSmallDisk = (name: string): string =>
  `/proc/${readFileSync(PID, 'utf8').trim()}/root${fleet.pathOn('a', name)}`
const names = (): Promise<string[]> => Promise.all([get(web1, '/name.txt'), get(web2, '/name.txt')])
const write = (name: string): void =>
  fleet.write({ 'public/name.txt': name, 'public/bundle': randomBytes(2_000_000) })

await t.test('two machines, of which the first has a small disk', { skip }, async (t) => {
  fleet.write({
    'config/cluster.yaml': CLUSTER,
    'config/aries.yaml': `gossip: { preset: lan }
front: { shards: 1 }
listeners: [{ http: "127.0.0.1:\${WEB}" }]
routes: [{ path: /*, files: ../public }]`,
    'public/about.txt': 'as pushed',
  })
  for (const machine of ['a', 'b']) fleet.setUp(machine, { 'cluster.yaml': CLUSTER })
  await Promise.all([
    fleet.start('a', 'f1', ports[2]!, { WEB: String(web1) }, smallDisk),
    fleet.start('b', 'f2', ports[3]!, { WEB: String(web2) }),
  ])
  const pushed: string[] = []
  const kept = (): string[] =>
    pushed.filter((release) => readdirSync(onSmallDisk('releases')).includes(release))

  await t.test('old releases give way, but not for a release that cannot fit', async (t) => {
    for (const name of ['r0', 'r1', 'r2', 'r3', 'r4']) {
      write(name)
      pushed.push(await fleet.push())
    }
    t.same(kept(), pushed.slice(2))
    fleet.write({ large: randomBytes(6_000_000) })
    t.match(await fleet.aries('push'), {
      code: 1,
      stderr: /f1: the disk of \S+ is full.*`aries push --force` goes on without f1/,
    })
    t.same(kept(), pushed.slice(2))
    rmSync(join(fleet.project, 'large'))
  })

  await t.test('a file that was edited on a machine is replaced', async (t) => {
    const edit = (): void => {
      const file = fleet.pathOn('b', 'releases', pushed[4]!, 'public/about.txt')
      chmodSync(file, 0o644)
      writeFileSync(file, 'by a hand')
    }
    edit()
    t.match(await fleet.aries('rollback'), { code: 0 })
    t.equal(await get(web2, '/about.txt'), 'as pushed', 'in a rollback, from a peer')
    edit()
    t.equal(await fleet.push(), pushed[4])
    t.equal(await get(web2, '/about.txt'), 'as pushed', 'in a push')
  })

  await t.test('the first machine cannot even record the ledger', async (t) => {
    t.throws(() => writeFileSync(onSmallDisk('log'), Buffer.alloc(24_000_000)), /ENOSPC/)
    t.match(await fleet.aries('rollback'), { code: 0, stderr: 'f1 cannot record the outcome' })
    t.same(await names(), ['r3', 'r3'])
    write('fixed')
    t.match(await fleet.aries('push', '--force', '--trial', '0'), {
      code: 0,
      stdout: /accepted on f2\nf1 is left behind.*is full/,
    })
    t.same(await names(), ['r3', 'fixed'])
    rmSync(onSmallDisk('log'))
    await until('f1 catches up', async () => (await names())[0] === 'fixed', PATIENCE_MS)
  })

  await t.test('without a store, a dead front is not left behind', async (t) => {
    await fleet.cutPower('f2')
    t.match(await fleet.aries('rollback', '--force'), {
      code: 1,
      stderr: /needs every member.*remove what is gone for good from the cluster file/s,
    })
  })
})
