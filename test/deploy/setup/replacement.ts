/** The end of the scenario `growth`. */
import type { Test } from 'tap'
import type { Records } from '../product/records.ts'
import { failsNoRequest, isWhole, setUp, survivesPowerCut } from './cluster.ts'
import type { Lab, Server } from './lab.ts'

/**
 * The machines of the monitor, the standby and the primary lose their power in turn, and each is replaced by a bare one.
 * The standby's successor has its private address. `servers` begins with the primary's, and gets the new machines.
 */
export async function replaceEach(
  t: Test,
  lab: Lab,
  servers: Server[],
  records: Records,
): Promise<void> {
  const host = new URL(records.site).hostname
  const [primary, standby, monitor] = servers as [Server, Server, Server]
  const addresses = ['10.0.4.1', standby.privateAddress, '10.0.5.1']
  for (const [i, old] of [monitor, standby, primary].entries()) {
    await survivesPowerCut(t, host, old)
    await records.mustBeInOrder(t)
    t.match(await lab.laptop.run('aries status'), /one machine: no, because/)
    const successor = await lab.server({ privateAddress: addresses[i], firewall: false })
    servers.push(successor)
    await failsNoRequest(t, `replacing ${old.address}`, host, () =>
      setUp(t, lab, `--replace ${old.address} ${successor.login}`),
    )
    await isWhole(lab, servers[3]!)
  }
  await records.mustBeInOrder(t)
  t.match(await setUp(t, lab), 'nothing to do')
}
