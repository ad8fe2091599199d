/** A fleet whose members wait for an hour before they stop, and can be signalled one by one. */
import type { Test } from 'tap'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, isOk, PATIENCE_MS } from './fleet.ts'

export async function fleetOf(t: Test, ids: readonly string[], config: (fleet: Fleet) => string) {
  const fleet = new Fleet(t)
  const ports = await freePorts(4 * ids.length)
  const portsOf = (id: string) => {
    const [admin, gossip, data, web] = ports.slice(4 * ids.indexOf(id))
    return { admin: admin!, gossip: gossip!, data: data!, web: web! }
  }
  const entries = (role: string) =>
    ids
      .filter((id) => id.startsWith(role))
      .map((id) => {
        const { admin, gossip, data } = portsOf(id)
        return { id, host: '127.0.0.1', admin, gossip, ...(role === 'n' && { data }) }
      })
  const map = JSON.stringify({
    cluster: 'a',
    epoch: 1,
    join: entries('j').length > 0 ? {} : undefined,
    fronts: entries('f'),
    nodes: entries('n'),
  })
  const common = `finishTimeoutMs: 1h
gossip: { preset: lan }
front: { shards: 1, shedLagMs: 1m, bodyIdleTimeoutMs: 1h }
listeners: [{ http: '127.0.0.1:\${WEB:-1}' }]
`
  const configure = (): void =>
    fleet.write({ 'config/cluster.yaml': map, 'config/aries.yaml': common + config(fleet) })
  const start = (id: string) =>
    fleet.start(id, id, portsOf(id).admin, { WEB: `${portsOf(id).web}` })
  /** Starts a node whose id begins with `j`, and which the cluster file therefore lacks. */
  const joinNode = (id: string) => {
    const { admin, gossip, data } = portsOf(id)
    const flags = ['--advertise', '127.0.0.1', '--ports', `${gossip},${data},${admin}`]
    return fleet.start('n1', id, admin, {}, [], flags)
  }
  const ready = (id: string) =>
    until(`${id} is ready`, () => isOk(portsOf(id).admin, '/readyz'), PATIENCE_MS)
  for (const id of ids) fleet.setUp(id, { 'cluster.yaml': map })
  await Promise.all(ids.filter((id) => !id.startsWith('j')).map(start))
  const signal = async (id: string): Promise<void> => {
    const statuses = JSON.parse(await get(portsOf(id).admin, '/api/status'))
    process.kill(statuses.find((each: { id: string }) => each.id === id).pid, 'SIGTERM')
  }
  const stop = async (id: string): Promise<void> => {
    await signal(id)
    await until(`${id} waits`, async () => {
      const all = JSON.parse(await get(portsOf(id).admin, '/api/status'))
      return /waits for/.test(all.find((each: { id: string }) => each.id === id).notes.join())
    })
  }
  return { fleet, portsOf, configure, start, joinNode, ready, signal, stop }
}
