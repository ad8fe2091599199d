/** Where passing on cannot work, `aries status` says why, and the address moves with its connections. */
import { once } from 'node:events'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { HELD_ROUTE, HeldAnswers } from '../../addresses/held-answers.ts'
import { checkSources } from '../../addresses/network.ts'
import { isInstalled } from '../../addresses/programs.ts'
import { ADDRESS, PORTS, Rig, whyNoVirtualIps } from '../../addresses/rig.ts'
import { inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const skip = whyNoVirtualIps() || (!isInstalled('nft') && 'needs nftables')

t.test('two fronts', { skip }, async (t) => {
  const front = { passOn: true, shards: 1 }
  const rig = await Rig.create({
    fronts: 2,
    virtualAddresses: [ADDRESS],
    config: { gossip: { preset: 'lan' }, front, routes: [HELD_ROUTE] },
  })
  const upstream = new HeldAnswers()
  t.teardown(() => {
    if (!t.passing()) t.comment(rig.logs())
    upstream.close()
    return rig.stop()
  })
  await rig.startAll()
  const otherThan = (id: string): string => (id === 'f1' ? 'f2' : 'f1')
  const says = async (why: RegExp): Promise<void> => {
    const holder = await rig.holder(ADDRESS)
    await until(`the status says ${why}`, async () =>
      why.test(String((await rig.status(holder)).notes)),
    )
  }
  /** A front that starts is probed at once. */
  const restartStandby = async (before: string[] = []): Promise<void> => {
    const standby = otherThan(await rig.holder(ADDRESS))
    await rig.end(standby, 'SIGTERM')
    await rig.start(standby, before)
  }
  const movesAsBefore = async (t: Test): Promise<void> => {
    const socket = connect(PORTS.http, ADDRESS)
    const ask = (): Promise<unknown> => {
      socket.write('GET /front HTTP/1.1\r\nHost: a\r\n\r\n')
      return once(socket, 'data')
    }
    await ask()
    const [move] = await rig.handOver(await rig.holder(ADDRESS))
    t.match(move, { failure: null, moved: { http1: 1 } })
    t.match(String(await ask()), /^HTTP\/1.1 200/)
    socket.destroy()
    t.equal(move!.finishedMs, undefined)
    await until('nothing is left', () => rig.ids.every((id) => rig.tracesAt(id).length === 0))
  }

  await t.test(
    'a front that was killed leaves no table, and removes its route when it starts',
    async (t) => {
      const from = await rig.holder(ADDRESS)
      const answers = await upstream.start(ADDRESS, ['HTTP/1.1'])
      const drained = rig.aries(from, 'drain', from)
      await rig.holder(ADDRESS, (id) => id !== from)
      t.match(rig.tracesAt(from).join(), /aries_.*lookup 7500.*table 7500/)
      await rig.end(from, 'SIGKILL')
      await drained
      t.equal((await answers.ended()).length, answers.count, 'its clients are told')
      await until(
        'the tables are gone',
        () => !/aries_/.test(rig.ids.map((id) => rig.tracesAt(id)).join()),
      )
      await rig.start(from)
      await until('nothing is left', () => rig.tracesAt(from).length === 0)
    },
  )

  await t.test('a network that checks source addresses', async (t) => {
    t.teardown(checkSources(rig, otherThan(await rig.holder(ADDRESS)), [ADDRESS]))
    await restartStandby()
    await says(/would move to f\d without passing on.*verifies source addresses/)
    t.match((await rig.aries('f1', 'status')).stdout, /without passing on/)
    await movesAsBefore(t)
  })

  const addRule = (t: Test, hook: string, rule: string): void => {
    const table = `table inet host { chain only { type filter hook ${hook} priority 0; ${rule}; }; }`
    for (const id of rig.ids) rig.run(id, 'nft', table)
    t.teardown(() => rig.ids.forEach((id) => void rig.run(id, 'nft', 'delete table inet host')))
  }
  for (const [hook, rule] of Object.entries({
    input: 'fib daddr type != { local, broadcast, multicast } drop',
    output: 'ct state untracked accept; meta l4proto tcp fib saddr type != local drop',
  })) {
    await t.test(`an ${hook} chain that allows only the addresses of its machine`, async (t) => {
      addRule(t, hook, rule)
      await restartStandby()
      await says(/at f\d, the listeners do not answer at the virtual IP/)
      await movesAsBefore(t)
    })
  }

  await t.test("a firewall that opens only one listener's port passes the probe", async (t) => {
    addRule(t, 'prerouting', `ip daddr ${ADDRESS} tcp dport != ${PORTS.http} drop`)
    const [move] = await rig.handOver(await rig.holder(ADDRESS))
    t.type(move!.finishedMs, 'number')
  })

  await t.test('clients whose port a DNAT rule changes', async (t) => {
    const holder = await rig.holder(ADDRESS)
    const chain = `chain in { type nat hook prerouting priority 0; tcp dport 80 dnat to :${PORTS.http}; }`
    rig.run(holder, 'nft', `table ip ports { ${chain}; }`)
    const socket = connect(80, ADDRESS).on('error', () => {})
    t.teardown(() => {
      socket.destroy()
      rig.run(holder, 'nft', 'delete table ip ports')
    })
    socket.write('GET /held HTTP/1.1\r\nHost: a\r\n\r\n')
    await once(socket, 'data')
    await restartStandby()
    await says(/at f\d, a DNAT rule changes the destination of clients/)
    upstream.responses.pop()!.end()
    await movesAsBefore(t)
  })

  await t.test('a front without room refuses the address, and nothing closes', async (t) => {
    const holder = await rig.holder(ADDRESS)
    const sockets = Array.from({ length: 30 }, () => connect(PORTS.http, ADDRESS))
    const askAll = async (): Promise<void> => {
      for (const socket of sockets) socket.write('GET /front HTTP/1.1\r\nHost: a\r\n\r\n')
      await Promise.all(sockets.map((socket) => once(socket, 'data')))
    }
    await askAll()
    const config = JSON.parse(readFileSync(join(rig.folder, 'aries.yaml'), 'utf8'))
    const small = join(rig.folder, 'small.yaml')
    writeFileSync(
      small,
      JSON.stringify({ ...config, front: { ...config.front, connectionsMax: 20 } }),
    )
    await restartStandby(['env', `ARIES_CONFIG=${small}`])
    await says(/at f\d, `front.connectionsMax` leaves no room/)
    t.match(await rig.aries(holder, 'drain', holder), { code: 1, stdout: /connectionsMax/ })
    await askAll()
    for (const socket of sockets) socket.destroy()
  })

  await t.test('no nft, and one that the kernel refuses', async (t) => {
    const folder = t.testdir()
    symlinkSync(process.execPath, join(folder, 'node'))
    await restartStandby(['env', `PATH=${folder}`])
    await says(/at f\d, `nft` is not in the PATH; install nftables/)
    await movesAsBefore(t)
    const powerless = `#!/bin/sh\nPATH=${process.env['PATH']} exec setpriv --bounding-set -net_admin --inh-caps -net_admin nft "$@"`
    writeFileSync(join(folder, 'nft'), powerless, { mode: 0o755 })
    await restartStandby()
    await says(/at f\d, `nft` .*not permitted/)
    await movesAsBefore(t)
  })

  await t.test('the restart of a holder waits while it passes packets on', async (inner) => {
    await restartStandby()
    const from = await rig.holder(ADDRESS)
    await rig.handOver(from)
    await restartStandby()
    const answers = await upstream.start(ADDRESS, ['HTTP/1.1'])
    const drained = rig.succeed(from, 'drain', otherThan(from))
    await rig.holder(ADDRESS, (id) => id === from)
    const restarted = rig.succeed(from, 'restart', from)
    await until(`${from} waits`, () => rig.log(from).includes('connections that it passes on'))
    inner.same(await answers.end(), [])
    await Promise.all([drained, restarted])
    const { pid } = await rig.status(from)
    t.teardown(() => void process.kill(pid, 'SIGKILL'))
    await rig.succeed(from, 'undrain', otherThan(from))
  })

  await t.test('an address that a command moves', async () => {
    rig.setAddresses([{ address: ADDRESS, command: ['/bin/true'] }])
    await until('the status says why', async () => {
      const statuses = await Promise.all(rig.ids.map((id) => rig.status(id)))
      return /a command moves the address/.test(statuses.flatMap(({ notes }) => notes).join())
    })
  })
})
