/** Where `aries front` and `aries node` listen, by the map and by their options. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { stringify } from 'yaml'
import { askAdmin, type ClusterInfo, type NodeStatusInfo } from '../../helpers/admin.ts'
import { aries, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { CONFIG, configFolder, MAP } from '../../helpers/config-folder.ts'
import { makePatient } from '../../helpers/make-patient.ts'
import { freePorts } from '../../helpers/ports.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const [http, ...ports] = await freePorts(1 + 2 + 3 * 3)
const portsOf = (at: number) => ({
  gossip: ports[at]!,
  admin: ports[at + 1]!,
  data: ports[at + 2]!,
})
const [f1, n1, x1, x2] = [
  { gossip: ports[0]!, admin: ports[1]! },
  portsOf(2),
  portsOf(5),
  portsOf(8),
]
const host = '127.0.0.1'
const folder = t.testdir()
const { config } = configFolder(folder, { map: 'not: a map' })
const map = join(folder, 'other.yaml')
writeFileSync(
  config,
  stringify({
    listeners: [{ http: `${host}:${http}` }],
    routes: [{ path: '/counter/:key', worker: '../workers/counter.ts' }],
    front: { shards: 1 },
    host: { spare: false },
  }),
)
makePatient(config)
// The system gives other tests lower ports, and takes those of connections below 61,000.
const RANGE = [61_100, 61_199] as const
writeFileSync(
  map,
  stringify({
    cluster: 'places',
    epoch: 1,
    join: { max: 1 },
    nodes: [{ id: 'n1', host, ...n1, bind: host, adminHost: '127.0.0.3', ports: RANGE.join('-') }],
    fronts: [{ id: 'f1', host, ...f1, bind: '127.0.0.9', adminHost: '127.0.0.2' }],
  }),
)
const files = ['--config', config, '--map', map]
const joining = ({ gossip, data, admin }: typeof n1): string => [gossip, data, admin].join()

async function ready(t: Test, member: RunningCommand, address: string): Promise<void> {
  t.teardown(async () => {
    member.kill('SIGKILL')
    await member.ended
  })
  await until(`${address} is ready`, async () => (await fetch(`http://${address}/readyz`)).ok)
}

t.test('members listen where the map and their options say', async (t) => {
  await ready(t, startAries(['node', '--id', 'n1', ...files]), `127.0.0.3:${n1.admin}`)
  await ready(t, startAries(['front', ...files, '--bind', host]), `127.0.0.2:${f1.admin}`)
  await t.rejects(fetch(`http://${host}:${n1.admin}/healthz`), 'only at `adminHost`')
  t.equal((await fetch(`http://${host}:${http}/counter/a`)).status, 200)
  const read = async (path: string) => (await askAdmin(`http://127.0.0.2:${f1.admin}${path}`)).body
  const { processes } = ((await read('/api/status')) as NodeStatusInfo[]).find(
    ({ id }) => id === 'n1',
  )!
  const used = processes.map((each) => Number(each['port']))
  t.ok(used.length > 0 && used.every((port) => port >= RANGE[0] && port <= RANGE[1]), `${used}`)

  const own = ['--bind', '127.0.0.4', '--advertise', '127.0.0.4', '--speed', '2.5']
  const joined = startAries(['node', '--id', 'x1', ...files, ...own, '--ports', joining(x1)])
  await ready(t, joined, `127.0.0.4:${x1.admin}`)
  await until('the front has its address and its speed', async () => {
    const member = ((await read('/api/cluster')) as ClusterInfo).members.find(
      ({ id }) => id === 'x1',
    )
    return member?.['host'] === '127.0.0.4' && member['speed'] === 2.5
  })
  t.match(await aries(['node', '--id', 'x2', ...files, '--join', host, '--ports', joining(x2)]), {
    code: 1,
    stderr: /1 joined already, and the cluster file allows no more.*ARIES_E_JOIN_REFUSED/s,
  })
})

t.test('a port in use ends a member with 78', async (t) => {
  await serve(t, () => {}, http)
  t.match(await aries(['front', ...files, '--bind', host]), {
    code: 78,
    stderr: 'ARIES_E_PORT_IN_USE',
  })
})

t.test('check and keys rotate take another map', async (t) => {
  t.match(await aries(['check', ...files]), { code: 0, stdout: /cluster places/ })
  t.match(await aries(['keys', 'rotate', ...files]), {
    code: 1,
    stderr: /only keys in a key file.*\n.*ARIES_E_KEYS/,
  })
})

t.test('a member refuses addresses at which it would be unreachable or unprotected', async (t) => {
  const open = configFolder(t.testdir(), { map: `${MAP}join: {}\n` })
  const apart = join(t.testdirName, 'apart.yaml')
  writeFileSync(apart, `${MAP.replaceAll(host, '10.0.0.1')}join: {}\n`)
  const keyed = join(t.testdirName, 'config/keyed.yaml')
  writeFileSync(keyed, `${CONFIG}key: a key of the cluster\nmap: ${apart}\n`)
  const joins = ['--id', 'x1', '--ports', '1,2,3', '--advertise']
  for (const [file, args, code, stderr] of [
    [open.config, ['--id', 'n1', '--advertise', 'n1.nodes'], 2, /ARIES_ADVERTISE.*not "n1.nodes"/],
    [open.config, ['--id', 'n1', '--advertise', 'fe80::1%eth0'], 2, /not "fe80::1%eth0"/],
    [open.config, ['--id', 'n1', '--bind', 'eth0'], 2, /ARIES_BIND.*not "eth0"/],
    [open.config, [...joins, '10.0.0.9', '--bind', host], 2, /cannot be reached at 10.0.0.9/],
    [open.config, ['--id', 'n1', '--bind', '10.0.0.9'], 78, /can reach n1 .* no key is set/],
    [open.config, [...joins, '10.0.0.9'], 78, /cannot both be reached/],
    [
      open.config,
      ['--id', 'x1', '--ports', '17101,2,3', '--advertise', host],
      78,
      /port 17101 .* used by n1/,
    ],
    [keyed, [...joins, '10.0.0.9'], 78, /SQLite works on one machine only/],
  ] as const) {
    t.match(await aries(['node', '--config', file, ...args]), { code, stderr }, args.join(' '))
  }
})
