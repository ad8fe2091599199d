/**
 * Adds, removes and replaces machines in the order of `aries setup`. The project's files come from its code, and the store's
 * machines run its scripts. The benchmark itself writes the files of the machines, and starts and stops their units.
 */
import { randomBytes } from 'node:crypto'
import { withChange, withMachines } from '../../src/setup/cluster-project.ts'
import * as steps from '../../src/setup/replace-steps.ts'
import { type Cluster, GUEST } from './cluster.ts'
import { FIRST } from './managed-store.ts'

const MONITOR = FIRST.monitor
const SERVERS = [FIRST.primary, FIRST.standby]

export async function addGuest(cluster: Cluster): Promise<void> {
  cluster.project.edit((files) => withMachines(files, [], [cluster.hostOf(GUEST)], []))
  await cluster.setUp(GUEST)
  await cluster.awaitReady()
}

export async function removeGuest(cluster: Cluster): Promise<void> {
  await cluster.retire(GUEST)
  const change = { old: GUEST, host: cluster.hostOf(GUEST), hadMonitor: false }
  cluster.project.edit((files) => withChange(files, change))
  cluster.writeClusterFiles()
  await changeSecrets(cluster)
}

/** The machine is dead. Its successor has another address. */
export async function replace(cluster: Cluster, machine: string): Promise<void> {
  const { store } = cluster
  const host = cluster.hostOf(machine)
  const hadMonitor = machine === MONITOR
  if (hadMonitor) {
    for (const role of ['standby', 'primary'] as const)
      for (const id of SERVERS) await store.runStep(id, steps.leaveMonitorStep(role))
  } else {
    const stays = cluster.hostOf(SERVERS.find((id) => id !== machine)!)
    await store.runStep(MONITOR, steps.dropServerStep(host, stays))
  }
  const heir = await cluster.exchange(machine)
  const change = { old: machine, successor: machine, host, heir, hadMonitor }
  cluster.project.edit((files) => withChange(files, change))
  cluster.writeServers()
  await store.create(machine, hadMonitor ? 'monitor' : 'standby')
  for (const role of hadMonitor ? (['primary', 'standby'] as const) : [])
    for (const id of SERVERS) await store.runStep(id, steps.joinMonitorStep(role, heir))
  await cluster.setUp(machine)
  await cluster.awaitReady()
  await changeSecrets(cluster)
}

/** A machine that has left knows the passwords of the store, and the cluster key. */
async function changeSecrets(cluster: Cluster): Promise<void> {
  const { store } = cluster
  const [ofStore, ofServers] = [0, 1].map(() => randomBytes(16).toString('hex'))
  cluster.writePasswords(store.passwords.STORE_PASSWORD, ofStore!)
  for (const id of [...SERVERS, SERVERS[0]!, MONITOR]) {
    const step = steps.setPasswordsStep(cluster.hostOf(id), cluster.shippedStore)
    await store.runStep(id, step, `${ofStore}\n${ofServers}`)
  }
  store.passwords = { STORE_PASSWORD: ofStore!, FAILOVER_PASSWORD: ofServers! }
  await store.watcher!.stop()
  store.watcher!.start()
  cluster.writePasswords(ofStore!)
  await cluster.rotateKey()
}
