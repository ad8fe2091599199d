/** What a cluster key encrypts without further settings. */
import { hkdfSync } from 'node:crypto'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t, { type Test } from 'tap'
import { tokenOf } from '../../helpers/admin.ts'
import { Authority, mountFiles } from '../../helpers/authority.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { startFront } from '../../helpers/front.ts'
import { canMakeMachines, inOwnNetwork, Machines, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { certificateOf, lacksPebble, PEBBLE_CA, startPebble } from '../../helpers/pebble.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (canMakeMachines()) await Machines.start(0)

const KEY = 'a key that is long enough'
const skip = !canMakeMachines() && 'needs network namespaces'

t.test('other machines must encrypt, except for probes', { skip }, async (t) => {
  const password = 'look: but only look'
  const config = { admin: { password } }
  const cluster = await TestCluster.start({ nodes: 1, key: KEY, host: SWITCH_ADDRESS, config })
  t.teardown(() => cluster.stop())
  const admin = `http://${cluster.adminAddress}`
  for (const path of ['/healthz', '/readyz', '/metrics']) t.ok((await fetch(admin + path)).ok, path)
  for (const headers of [tokenOf(KEY), { authorization: `Basic ${btoa(`:${password}`)}` }]) {
    const response = await fetch(admin, { headers })
    t.match([response.status, await response.text()], [401, /browsers need `admin.tls`/])
  }
  const token = Buffer.from(hkdfSync('sha256', KEY, '', 'aries data', 32)).toString('hex')
  const call = async (): Promise<number> => {
    const url = `http://${SWITCH_ADDRESS}:${cluster.dataPort('n1')}/rpc/status`
    return (await fetch(url, { method: 'POST', headers: { 'aries-auth': token }, body: '{}' }))
      .status
  }
  await until('the node refuses a plain call', async () => (await call()) === 401)
  t.ok((await fetch(`${cluster.url}/counter/a`)).ok)
})

/** The notes in the store of a front that has got a certificate. */
async function storedNotes(t: Test, settings: object): Promise<string> {
  const [tls, http] = (await freePorts(2)) as [number, number]
  const acme = { domains: ['shop.example'], directory: await startPebble(t, { tls, http }) }
  const listeners = [{ http: `127.0.0.1:${tls}`, tls: { acme } }, { http: `127.0.0.1:${http}` }]
  const routes = [{ path: '/*', respond: {} }]
  const env = { NODE_EXTRA_CA_CERTS: PEBBLE_CA }
  const front = await startFront(t, { listeners, routes, ...settings }, { env })
  await until('it has a certificate', async () => Boolean(await certificateOf(tls, 'shop.example')))
  using db = new DatabaseSync(join(front.dir, 'aries.db'), { readOnly: true, timeout: 5_000 })
  return JSON.stringify(db.prepare("SELECT * FROM aries_meta WHERE name LIKE 'front acme%'").all())
}

t.test(
  'the keys of ACME are sealed with a key that outlives a stop',
  { skip: lacksPebble },
  async (t) => {
    const folder = t.testdir({ ca: {} })
    const authority = new Authority(join(folder, 'ca'))
    const files = mountFiles(join(folder, 'f1'), { ...authority.issue('DNS:f1'), ca: authority.ca })
    const certificate = { ...files, names: ['f1'] }
    const isSealed = /^(?!.*PRIVATE KEY).*sealed/
    t.match(await storedNotes(t, { key: KEY }), isSealed)
    t.match(await storedNotes(t, { certificate, keyFile: './saved.key' }), isSealed)
    t.notMatch(await storedNotes(t, { certificate }), 'sealed')
  },
)
