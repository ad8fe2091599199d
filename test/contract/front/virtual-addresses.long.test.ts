import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { isInstalled } from '../../addresses/programs.ts'
import { ADDRESS, ADDRESS6, KEY, PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { askAdmin } from '../../helpers/admin.ts'
import { inOwnNetwork, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps()
const BOTH = [ADDRESS, ADDRESS6]
const NAMED = { address: ADDRESS6, interface: 'eth0' }

/** Resolves with a connection that has been answered by the front, and is idle. */
async function servedBy(address: string, id: string): Promise<Socket> {
  let served: Socket | undefined
  await until(`${id} serves ${address}`, async () => {
    const socket = connect({ host: address, port: PORTS.http }).on('error', () => {})
    socket.write('GET /front HTTP/1.1\r\nHost: a\r\n\r\n')
    const signal = AbortSignal.timeout(1_000)
    const [answer] = await once(socket, 'data', { signal }).catch(() => [''])
    if (String(answer).includes(`aries-node: ${id}`)) served = socket
    else socket.destroy()
    return served !== undefined
  })
  return served!
}

t.test('fronts share addresses', { skip }, async (t) => {
  const rig = await Rig.create({
    fronts: 2,
    virtualAddresses: [ADDRESS, NAMED],
    config: { front: { shards: 1, idleTimeoutMs: 600_000 } },
  })
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    return rig.stop()
  })
  const other = (id: string): string => (id === 'f1' ? 'f2' : 'f1')
  const holds = (address: string, id: string) => rig.holder(address, (each) => each === id)
  const hasNote = (id: string, note: RegExp): Promise<void> =>
    until(`${id} notes ${note}`, async () =>
      (await rig.status(id)).notes.some((each) => note.test(each)),
    )
  const hasClients = (id: string): Promise<void> =>
    until(`${id} knows its clients`, async () => {
      const { addresses } = await rig.status(id)
      return addresses!.every(({ holder, connections }) => holder !== id || connections > 0)
    })

  await t.test('a front without the privileges says so, and the other one holds all', async (t) => {
    await Promise.all([
      rig.start('f1'),
      rig.start('f2', [
        'setpriv',
        '--bounding-set=-net_admin',
        '--inh-caps=-all',
        '--ambient-caps=-all',
      ]),
    ])
    for (const address of BOTH) await holds(address, 'f1')
    t.match(
      rig.log('f2'),
      /cannot hold 10.77.0.100: .*AmbientCapabilities=CAP_NET_ADMIN.*cap_add: \[NET_ADMIN, NET_RAW\]/,
    )
    const { stdout } = await rig.aries('f1', 'status')
    t.match(
      stdout,
      /^10.77.0.100 +f1 +\d+s +0 +f2: the process lacks CAP_NET_ADMIN or CAP_NET_RAW$/m,
    )
    t.match(
      await rig.read('f2', '/metrics'),
      /^aries_front_address_able\{address="10.77.0.100".*\} 0$/m,
    )
    t.match(
      await rig.read('f1', '/metrics'),
      /^aries_front_address_held\{address="fd77::100".*\} 1$/m,
    )
    t.match(await rig.read('f1', '/'), /Virtual IPs.*fd77::100.*f1.*f2: the process lacks/s)
    t.match(await rig.aries('f1', 'drain', 'f1'), { code: 1, stdout: /no other front can take it/ })
  })

  await t.test('a new process of the only holder goes on with its addresses', async (t) => {
    const seen = new Set<string>()
    let restarted: { code: number | null } | undefined
    void rig.aries('f1', 'restart', 'f1').then((outcome) => {
      restarted = outcome
    })
    await until(
      'the restart',
      () => seen.add(String(rig.machinesWith(ADDRESS))) && restarted !== undefined,
    )
    t.strictSame([restarted!.code, [...seen]], [0, ['f1']])
    t.equal(rig.log('f1').split('address taken').length, 3, 'only the first process has taken them')
  })

  await t.test('an address that something removes comes back', async () => {
    rig.run('f1', 'ip', 'address', 'delete', `${ADDRESS}/32`, 'dev', 'eth0')
    await hasNote('f1', /10.77.0.100: something has removed it from eth0 once/)
    await holds(ADDRESS, 'f1')
  })

  await t.test('a front that comes gets its share', async (t) => {
    await rig.end('f2', 'SIGKILL')
    await rig.start('f2')
    await until(
      'each has one',
      () => String(BOTH.flatMap((each) => rig.machinesWith(each)).sort()) === 'f1,f2',
    )
    for (const address of BOTH) (await servedBy(address, await rig.holder(address))).destroy()
    t.match(rig.log('f1'), 'address moved')
  })

  // From here on, only failures move them.
  rig.setAddresses([
    { address: ADDRESS, failback: false },
    { ...NAMED, failback: false },
  ])

  await t.test(
    'the other front takes over after `kill -9`, and nothing stays behind',
    async (t) => {
      await rig.end('f1', 'SIGKILL', (await rig.status('f1')).pid)
      for (const address of BOTH) {
        await holds(address, 'f2')
        ;(await servedBy(address, 'f2')).destroy()
      }
      t.match(await rig.read('f2', '/metrics'), /^aries_front_address_takeovers_total\{.*\} 1$/m)
      await rig.start('f1')
    },
  )

  await t.test('the silent clients of a machine that is cut off learn it', async (t) => {
    const clients = await Promise.all(BOTH.map((address) => servedBy(address, 'f2')))
    await hasClients('f2')
    await until('f1 stands by', async () =>
      (await rig.status('f1')).addresses!.every(({ holder }) => holder === 'f2'),
    )
    const ends = clients.map((client) => once(client, 'error'))
    await rig.aries('f1', 'status')
    rig.machines.cut(rig.indexOf('f2'))
    t.match(await Promise.all(ends), [[{ code: 'ECONNRESET' }], [{ code: 'ECONNRESET' }]])
    const client = await servedBy(ADDRESS, 'f1')
    rig.machines.mend(rig.indexOf('f2'))
    await until('f2 is back', async () =>
      (await rig.status('f2')).addresses!.every(
        ({ holder, connections }) => holder === 'f1' && connections === 0,
      ),
    )
    client.write('GET /front HTTP/1.1\r\nHost: a\r\n\r\n')
    t.match(String(await once(client, 'data')), '200 OK', 'its return disturbs nobody')
    client.destroy()
  })

  await t.test('fronts that do not hear each other do not both keep an address', async (t) => {
    const released = (): number =>
      rig.ids
        .map((id) => rig.log(id))
        .join()
        .split('has it, too').length - 1
    for (const id of rig.ids) rig.machines.block(rig.indexOf(id), rig.hostOf(other(id)))
    await until('one has given up each', () => released() === 2)
    const holder = await rig.holder(ADDRESS)
    await hasNote(
      other(holder),
      /10.77.0.100 is in use by the machine [\da-f:]{17}, which is no front/,
    )
    ;(await servedBy(ADDRESS, holder)).destroy()
    t.equal(rig.machinesWith(ADDRESS6).length, 1)
    for (const id of rig.ids) rig.run(id, 'ip', 'route', 'flush', 'type', 'blackhole')
  })

  await t.test('a front that has no free file descriptor keeps its address', async (t) => {
    const holder = await rig.holder(ADDRESS)
    const { pid } = await rig.status(holder)
    const limit = (soft: string) => execFileSync('prlimit', [`--pid=${pid}`, `--nofile=${soft}:`])
    const before = rig.log(holder).length
    limit('3')
    // Longer than the lifetime of an address.
    const untilMs = performance.now() + 3_500
    const seen = new Set<string>()
    await until('some seconds have passed', () => {
      return seen.add(String(rig.machinesWith(ADDRESS))) && performance.now() > untilMs
    })
    limit('1024')
    t.strictSame([...seen], [holder])
    t.notMatch(rig.log(holder).slice(before), /released|crashed/)
  })

  await t.test(
    'a firewall that stops only moves is named, and the front still stops',
    async (t) => {
      const holder = await rig.holder(ADDRESS)
      for (const id of rig.ids) {
        const rule = ['ipproto', 'tcp', 'dport', String(PORTS.fronts), 'blackhole']
        rig.run(id, 'ip', 'rule', 'add', ...rule)
      }
      await hasNote(holder, /TCP between the fronts does not get through at port 7600/)
      t.match(await rig.aries(holder, 'drain', holder), { code: 1, stdout: /at port 7600/ })
      const before = rig.log(holder).length
      t.equal(await rig.end(holder, 'SIGTERM'), 0)
      t.match(rig.log(holder).slice(before), 'address released')
      ;(await servedBy(ADDRESS, other(holder))).destroy()
      for (const id of rig.ids) rig.run(id, 'ip', 'rule', 'delete', 'blackhole')
      await rig.start(holder)
    },
  )

  await t.test('a command moves an address where an API must', async (t) => {
    const file = (name: string): string => join(rig.folder, name)
    const script =
      'echo "$@" >> calls; [ -e "hang-$3" ] && [ "$1" = take ] && sleep 100; [ ! -e "fail-$3" ] || { echo no quota >&2; exit 3; }'
    writeFileSync(file('move.sh'), script)
    writeFileSync(file('fail-f1'), '')
    writeFileSync(file('hang-f2'), '')
    rig.setAddresses([{ address: '203.0.113.7', command: ['sh', 'move.sh'], timeoutMs: '3s' }])
    await hasNote('f1', /cannot hold 203.0.113.7: `sh take` ended with 3: no quota/)
    await hasNote('f2', /cannot hold 203.0.113.7: `sh take` did not end within 3000 ms/)
    t.strictSame(
      BOTH.flatMap((each) => rig.machinesWith(each)),
      [],
      'the map has lost the others',
    )
    rmSync(file('fail-f1'))
    rmSync(file('hang-f2'))
    let holder = ''
    await until('a holder', async () => {
      const all = await Promise.all(rig.ids.map((id) => rig.status(id)))
      holder = all[0]!.addresses![0]!.holder ?? ''
      return (
        all.every(({ addresses: [info] = [] }) => info!.isAble && info!.holder === holder) &&
        holder !== ''
      )
    })
    t.match(
      readFileSync(file('calls'), 'utf8'),
      /^release /,
      'what a crash has left is removed first',
    )
    t.match(await rig.handOver(holder), [{ to: other(holder), failure: null }])
    const calls = `take 203.0.113.7 ${other(holder)}\nrelease 203.0.113.7 ${holder}\n`
    await until('both commands have run', () => readFileSync(file('calls'), 'utf8').endsWith(calls))
  })
})

t.test('a front whose shard hangs hands its address over', { skip }, async (t) => {
  const config = { front: { shards: 1 } }
  const rig = await Rig.create({ fronts: 2, virtualAddresses: [ADDRESS], config })
  t.teardown(() => rig.stop())
  const fixture = join(import.meta.dirname, 'fixtures/hang.cjs')
  await rig.start('f1', ['env', `NODE_OPTIONS=--require "${fixture}"`])
  await rig.holder(ADDRESS, (id) => id === 'f1')
  await rig.start('f2')
  const hang = join(rig.folder, `hang-${rig.pidOf('f1')}`)
  writeFileSync(hang, '')
  const client = await servedBy(ADDRESS, 'f2')
  t.equal(client.remoteAddress, ADDRESS)
  client.destroy()
  rmSync(hang)
})

t.test('a drained front stays drained after a crash', { skip }, async (t) => {
  const rig = await Rig.create({ fronts: 2, virtualAddresses: [ADDRESS] })
  t.teardown(() => rig.stop())
  await rig.start('f2')
  await rig.holder(ADDRESS, (id) => id === 'f2')
  await rig.start('f1', [], ['--supervise'])
  for (const command of ['drain', 'undrain']) {
    const { pid } = await rig.status('f1')
    t.match(await rig.aries('f2', command, 'f1'), { code: 0 })
    process.kill(pid, 'SIGKILL')
    await until('another process serves', async () => {
      const status = await rig.status('f1')
      return status.pid !== pid && !status.notes.includes('not serving')
    })
    t.match(await rig.status('f1'), { isDrained: command === 'drain' })
  }
})

t.test('a deadline ends the wait of a drain for responses', { skip }, async (t) => {
  const upstream = createServer((_, response) => response.write('begin'))
  upstream.listen(PORTS.upstream, '0.0.0.0')
  t.teardown(() => upstream.close().closeAllConnections())
  const config = {
    front: { passOn: false, shards: 1, drainTimeoutMs: '1h', moveTimeoutMs: 1_000 },
    routes: [{ path: '/stream', upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`] }],
  }
  const virtualAddresses = [{ address: ADDRESS, failback: false }]
  const rig = await Rig.create({ fronts: 2, virtualAddresses, config })
  t.teardown(() => rig.stop())
  await rig.start('f1')
  await rig.holder(ADDRESS, (id) => id === 'f1')
  await rig.start('f2')
  const response = await fetch(`http://${ADDRESS}:${PORTS.http}/stream`)
  const outcome = response.text().catch(() => 'cut')
  const earlier = rig.aries('f2', 'drain', 'f1')
  await until('the drain waits', () => rig.log('f1').includes('moving the address'))
  t.match(await rig.aries('f2', 'drain', 'f1', '--finish-timeout', '0'), { stdout: /is drained/ })
  t.match([await earlier, await outcome], [{ code: 1, stdout: /1 running response/ }, 'cut'])
})

t.test('a repeated restart begins with the front that was left drained', { skip }, async (t) => {
  const rig = await Rig.create({ fronts: 2, virtualAddresses: [ADDRESS] })
  t.teardown(() => rig.stop())
  await rig.startAll()
  await rig.holder(ADDRESS)
  // As a restart does before it is killed.
  const url = `http://${rig.hostOf('f2')}:7300/api/fronts/f2/drain`
  const body = { optional: true, forRestart: true }
  await askAdmin(url, { key: KEY, isEncrypted: true, body })
  t.equal((await rig.status('f2')).isDrained, true)
  await rig.holder(ADDRESS, (id) => id === 'f1')
  const { code, stdout } = await rig.aries('f1', 'restart', '--json')
  t.match(
    [code, JSON.parse(stdout)],
    [0, [{ node: 'f2' }, { node: 'f1', addresses: [{ to: 'f2' }] }]],
  )
  t.equal((await rig.status('f2')).isDrained, false)
})

t.test('a forced drain takes the address of a front, which stays out', { skip }, async (t) => {
  const rig = await Rig.create({ fronts: 2, virtualAddresses: [ADDRESS] })
  t.teardown(() => rig.stop())
  await rig.start('f1')
  await rig.holder(ADDRESS, (id) => id === 'f1')
  await rig.start('f2')
  const forceOut = async (id: string, by: string): Promise<void> => {
    // The command is refused until that front has heard its peer and can hold the address.
    let stdout = ''
    await until(`${id} is drained`, async () => {
      ;({ stdout } = await rig.aries(by, 'drain', '--force', id))
      return stdout !== ''
    })
    t.match(stdout, `${id} is drained by force`)
    await rig.holder(ADDRESS, (holder) => holder === by)
    ;(await servedBy(ADDRESS, by)).destroy()
    await until(`${id} has confirmed it`, async () => (await rig.status(id)).isDrained === true)
  }
  await forceOut('f1', 'f2')
  t.match(await rig.aries('f1', 'drain', '--force', 'f2'), {
    code: 1,
    stderr: /no other front can hold 10.77.0.100, so f2 stays in use/,
  })
  await rig.aries('f2', 'undrain', 'f1')
  await forceOut('f2', 'f1')
})

t.test(
  'a forced drain needs only the front that is asked, and lasts until it is confirmed',
  { skip: skip || (!isInstalled('nft') && 'needs nftables') },
  async (t) => {
    const rig = await Rig.create({ fronts: 3, virtualAddresses: [ADDRESS] })
    t.teardown(() => rig.stop())
    await rig.startAll()
    const isDrained = async () => (await rig.status('f1')).isDrained === true
    // The command cannot reach f2, and f3 hears nothing of f1.
    rig.machines.block(rig.indexOf('f2'), SWITCH_ADDRESS)
    const [mac] = /(?<=ether )\S+/.exec(rig.run('f1', 'ip', 'link', 'show', 'eth0'))!
    const chain = `chain in { type filter hook ingress device eth0 priority 0; ether saddr ${mac} drop; }`
    rig.run('f3', 'nft', `table netdev deaf { ${chain}; }`)
    await until(
      'f1 is drained',
      async () => {
        return (await rig.aries('f3', 'drain', '--force', 'f1')).stdout.includes(
          'has not confirmed',
        )
      },
      60_000,
    )
    await until('f1 has heard of it', isDrained)
    t.match(await rig.aries('f1', 'undrain', 'f1'), {
      code: 1,
      stderr: /f1 stays drained/,
    })
    rig.run('f3', 'nft', 'delete table netdev deaf')
    await until('f1 is in use', async () => (await rig.aries('f1', 'undrain', 'f1')).code === 0)
    t.notOk(await isDrained())
  },
)
