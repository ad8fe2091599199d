import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import type { Test } from 'tap'
import t from 'tap'
import { PATIENT_GOSSIP, TestCluster } from '../../helpers/cluster.ts'
import { certificateOf, lacksPebble, PEBBLE_CA, startPebble } from '../../helpers/pebble.ts'
import { freePorts } from '../../helpers/ports.ts'
import { listen } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

/** Leads what comes to `port` to one front after the other; first it keeps who comes waiting. */
async function balance(t: Test, port: number) {
  let ports: readonly number[] = []
  const server = createServer((client) => {
    if (ports.length === 0) return
    const front = connect(ports[sockets.length % ports.length]!, '127.0.0.1')
    client.pipe(front.on('error', () => client.destroy())).pipe(client)
  })
  const { sockets } = await listen(t, server, { port })
  const leadTo = (to: readonly number[]): void => {
    ports = to
    for (const client of sockets) client.destroy()
  }
  return { held: sockets, leadTo }
}

t.test(
  'two fronts share a certificate; one is killed while it orders',
  { skip: lacksPebble },
  async (t) => {
    const [tls, closed] = (await freePorts(2)) as [number, number]
    const directory = await startPebble(t, { tls, http: closed })
    const balancer = await balance(t, tls)
    const cluster = await TestCluster.start({
      nodes: 1,
      fronts: 2,
      config: { gossip: PATIENT_GOSSIP },
      tls: { acme: { domains: ['shop.example'], directory } },
      env: () => ({ NODE_EXTRA_CA_CERTS: PEBBLE_CA }),
    })
    t.teardown(() => cluster.stop())
    const ports = cluster.urls.map((url) => Number(new URL(url).port))
    const logOf = (id: string): string => readFileSync(join(cluster.dir, `${id}.log`), 'utf8')
    await until('the authority asks for the proof', () => balancer.held.length > 0)
    const ordering = cluster.frontIds.filter((id) => logOf(id).includes('ordering a certificate'))
    t.equal(ordering.length, 1, 'one front orders')
    const [killed] = ordering
    await cluster.kill(killed!)
    const left = cluster.frontIds.findIndex((id) => id !== killed)
    balancer.leadTo([ports[left]!])
    await until('the other one has it', async () => {
      return (await certificateOf(ports[left]!, 'shop.example')) !== undefined
    })
    cluster.startFront(killed)
    await cluster.readyFront(killed)
    const [one, other] = await Promise.all(ports.map((port) => certificateOf(port, 'shop.example')))
    t.same(one, other)
    t.equal(one?.name, 'DNS:shop.example')

    balancer.leadTo(ports)
    for (const file of readdirSync(cluster.dir).filter((name) => /^aries.*yaml$/.test(name))) {
      const text = readFileSync(join(cluster.dir, file), 'utf8')
      writeFileSync(join(cluster.dir, file), text.replace('- shop.example', '- new.example'))
    }
    await until('both answer for a new domain and have its certificate', async () => {
      const found = await Promise.all(ports.map((port) => certificateOf(port, 'new.example')))
      return found.every((each) => each?.name === 'DNS:new.example')
    })

    await cluster.kill('n1')
    const pid = async () => (await cluster.get('/api/status')).find(({ id }) => id === 'f1')?.pid
    const before = await pid()
    t.equal((await cluster.post('/api/fronts/f1/restart')).status, 200)
    await until('another process has the admin port', async () => (await pid()) !== before)
    const kept = await certificateOf(ports[0]!, 'new.example')
    t.equal(kept?.name, 'DNS:new.example', 'a new process has it without the store')
    await cluster.kill('f2')
    cluster.startFront('f2')
    await until('a front that starts without the store has its local copy', async () => {
      return (await certificateOf(ports[1]!, 'new.example'))?.name === 'DNS:new.example'
    })
    const status = JSON.stringify([
      await cluster.get('/api/status'),
      await cluster.get('/api/cluster'),
    ])
    for (const text of [status, ...[...cluster.frontIds, 'n1'].map(logOf)]) {
      t.notMatch(text, /PRIVATE KEY/)
    }
  },
)
