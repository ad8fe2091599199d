/**
 * `npm run test:passing-on`: two Debians under real systemd have the package, its units and a firewall, and share a virtual IP.
 * Answers outlive a reload and a shutdown. With a folder as its argument, it tests the package in there.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import t from 'tap'
import { frontAt, HELD_ROUTE, HeldAnswers } from '../addresses/held-answers.ts'
import { ADDRESS, KEY, PORTS } from '../addresses/rig.ts'
import { canMakeMachines, inOwnNetwork, Machines } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { Debian, prepareImage, whyNoDebian } from './debian.ts'

const lack = whyNoDebian()
if (lack !== undefined) {
  console.error(`the test of passing on ${lack}`)
  process.exit(1)
}
t.setTimeout(0)
const work = mkdtempSync(join(tmpdir(), 'aries-passing-test-'))
process.on('exit', () => rmSync(work, { recursive: true, force: true }))
if (!canMakeMachines()) {
  // The network of the test has no way to any packages.
  prepareImage('bookworm')
  if (process.argv[2] === undefined) {
    const args = [join(import.meta.dirname, '../../packaging/main.ts'), '--arch', process.arch]
    execFileSync(process.execPath, [...args, '--out', work], { stdio: ['ignore', 2, 2] })
    process.argv.push(work)
  }
  process.exit((await inOwnNetwork()) ?? 1)
}

const machines = await Machines.start(2)
const fronts = [0, 1].map((i) => {
  const mounts = { '/opt': resolve(process.argv[2]!) }
  const init = { networkOfPid: machines.pidOf(i), mounts }
  return {
    id: `f${i + 1}`,
    host: machines.address(i),
    debian: new Debian(join(work, `machine${i}`), init),
  }
})
const upstream = new HeldAnswers()
t.teardown(async () => {
  upstream.close()
  await Promise.all(fronts.map(({ debian }) => debian.halt()))
  await machines.stop()
})

const FILES = {
  'etc/aries/aries.yaml': JSON.stringify({
    key: KEY,
    gossip: { preset: 'lan' },
    front: { passOn: true, shards: 1 },
    listeners: [{ http: `0.0.0.0:${PORTS.http}` }],
    routes: [{ path: '/front', respond: { status: 200, body: 'ok' } }, HELD_ROUTE],
  }),
  'etc/aries/cluster.yaml': JSON.stringify({
    cluster: 'shop',
    epoch: 1,
    virtualAddresses: [ADDRESS],
    fronts: fronts.map(({ id, host }) => ({ id, host, gossip: 7100, admin: 7300 })),
  }),
  'etc/systemd/system/aries-front@.service.d/override.conf': `[Service]
AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
RestrictAddressFamilies=AF_PACKET
`,
}
await Promise.all(
  fronts.map(async ({ id, debian }) => {
    await debian.boot()
    await debian.run('dpkg --install /opt/aries_*_$(dpkg --print-architecture).deb')
    writeFiles(debian.root, FILES)
    await debian.run(`chmod go=r /etc/aries/*.yaml
      systemctl daemon-reload
      systemctl enable --now nftables aries-front@${id}`)
  }),
)

const EVENTS: Record<string, (front: (typeof fronts)[number]) => Promise<unknown>> = {
  'a reload': ({ id, debian }) => debian.run(`systemctl reload aries-front@${id}`),
  'a shutdown': ({ debian }) => debian.halt(),
}
for (const [name, event] of Object.entries(EVENTS)) {
  await t.test(`answers outlive ${name} of the holder`, { timeout: 300_000 }, async (t) => {
    await until('a front stands by', async () =>
      / f\d .*f\d: stands by/.test(await fronts[0]!.debian.run('aries status')),
    )
    const holder = await frontAt(ADDRESS)
    const answers = await upstream.start(ADDRESS, ['HTTP/1.1'])
    const done = event(fronts.find(({ id }) => id === holder)!)
    await until('the other front serves', async () => (await frontAt(ADDRESS)) !== holder)
    await fronts.find(({ id }) => id !== holder)!.debian.run('systemctl reload nftables')
    t.same(await answers.end(), [])
    await done
  })
}
