/** Clients on the holder's own machine have the virtual IP as their source, so their connections cannot follow it. */
import { spawn, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import t from 'tap'
import { leash } from '../helpers/leash.ts'
import { inOwnNetwork } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'
import { ADDRESS, ADDRESS6, PORTS, Rig, whyNoVirtualIps } from './rig.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const cannotAbort = spawnSync('zgrep', ['DIAG_DESTROY is not set', '/proc/config.gz']).status === 0
const skip = whyNoVirtualIps() || (cannotAbort && 'needs CONFIG_INET_DIAG_DESTROY')

t.test('clients on the machine of a drained front go on at the next one', { skip }, async (t) => {
  const addresses = [ADDRESS, ADDRESS6]
  const rig = await Rig.create({
    fronts: 2,
    virtualAddresses: addresses.map((address) => ({ address, failback: false })),
    config: { front: { passOn: false, shards: 1 } },
  })
  t.teardown(() => rig.stop())
  await rig.start('f1')
  for (const address of addresses) await rig.holder(address)
  await rig.start('f2')
  const hosts = [...addresses, `::ffff:${ADDRESS}`]
  const fixture = join(import.meta.dirname, 'fixtures/local-clients.ts')
  const [program, ...args] = [
    ...rig.machines.on(0),
    process.execPath,
    fixture,
    `${PORTS.http}`,
    ...hosts,
  ]
  const clients = spawn(program!, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  leash(clients)
  t.teardown(() => void clients.kill())
  const lines: string[] = []
  createInterface(clients.stdout).on('line', (line) => lines.push(line))
  const servedBy = (id: string): Promise<void> =>
    until(`${id} serves all`, () => lines.filter((line) => line === id).length === 2 * hosts.length)
  await servedBy('f1')
  await until('f2 stands by', async () =>
    (await rig.status('f2')).addresses!.every(
      ({ holder, whyNot }) => holder === 'f1' && whyNot === null,
    ),
  )

  for (const { address, failure, moved } of await rig.handOver('f1')) {
    t.strictSame([failure, moved], [null, {}], `${address} moves without them`)
  }
  await t.resolves(servedBy('f2'), 'also those that were just connecting')
})
