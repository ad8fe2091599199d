/** Each member shows the state and traffic of all fronts, also when the admin port needs the key. */
import t from 'tap'
import { tokenOf } from '../../helpers/admin.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const KEY = 'a key that is long enough'

t.test('the page of each member has the traffic of all fronts', async (t) => {
  const config = { admin: { loopback: false } }
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    fronts: 2,
    key: KEY,
    config,
  })
  t.teardown(() => cluster.stop())
  const headers = tokenOf(KEY)
  const read = async (origin: string): Promise<string> => (await fetch(origin, { headers })).text()
  for (const url of cluster.urls) {
    for (let i = 0; i < 20; i++) t.equal((await fetch(`${url}/hello`)).status, 200)
  }
  const own = async () => (await cluster.get('/api/front')) as { traffic: { routes: object } }
  await until('the front has counted them', async () => '/hello' in (await own()).traffic.routes)
  t.match(await own(), { status: { id: 'f1', ready: true }, traffic: { targets: { n1: {} } } })
  for (const origin of [`http://${cluster.adminAddress}`, cluster.adminUrl('n1')]) {
    let page = ''
    await until(`${origin} has heard from both`, async () => {
      page = await read(origin)
      page = page.slice(page.indexOf('<header>'))
      return page.match(/>alive, ready</g)?.length === 3
    })
    t.notMatch(page, /does not answer/)
  }
  t.equal((await fetch(`${cluster.adminUrl('n1')}/api/front`, { headers })).status, 400)

  await cluster.kill('f2')
  await until('it is said to be away', async () =>
    /f2 does not answer/.test(await read(`http://${cluster.adminAddress}`)),
  )
})
