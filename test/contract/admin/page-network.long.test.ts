/** The page in Chromium on another machine: with `admin.tls` and a password, and when a cable is pulled. */
import t from 'tap'
import { startBrowser } from '../../helpers/admin-page.ts'
import { noBrowser } from '../../helpers/browser.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { canMakeMachines, inOwnNetwork, Machines, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { pairFiles } from '../../helpers/tls.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
const skip = noBrowser || (!canMakeMachines() && 'needs network namespaces')

t.test('the page on other machines', { skip, timeout: 180_000 }, async (t) => {
  const password = 'look: but only look'
  const machines = await Machines.start(1)
  t.teardown(() => machines.stop())
  const cluster = await TestCluster.start({
    times: 'production',
    nodes: 1,
    machines,
    key: 'a key that is long enough',
    config: { admin: { password, tls: pairFiles('shop') } },
  })
  t.teardown(() => cluster.stop())
  const open = await startBrowser(t, [SWITCH_ADDRESS, machines.address(0)])
  const admin = `https://${cluster.adminAddress}/`
  const login = (text: string) => ({
    ignoreHTTPSErrors: true,
    httpCredentials: { username: 'ann', password: text },
  })

  await t.test('says what to do without TLS, and after a wrong password', async (t) => {
    const plain = await open(t, `http://${cluster.adminAddress}/`)
    t.match(await plain.text(), /Run aries page .*browsers need admin\.tls and https/)
    const wrong = await open(t, admin, login('guess'))
    t.match(await wrong.text(), /The password is wrong or missing Try again .*admin\.password/)
    await wrong.screenshots('password')
  })

  await t.test('tells the truth on both sides of a cut, and recovers', async (t) => {
    const [ofFront, ofNode] = [
      await open(t, admin, login(password)),
      await open(t, admin, login(password)),
    ]
    await ofNode.page.click('#member-n1 h3 a')
    await ofNode.shows('header', /as n1 sees it/)
    t.match(ofNode.page.url(), /^https:/)
    t.match(await ofNode.text('#member-f1'), 'alive, ready')

    machines.cut(0)
    const cutMs = performance.now()
    await ofNode.shows('#old', /n1 does not answer/)
    t.ok(performance.now() - cutMs < 5_000)
    t.notMatch(await ofFront.shows('#member-n1.hot', /unreachable/), 'CPU')
    t.equal(await ofFront.text('#old'), '')

    machines.mend(0)
    await ofNode.shows('#old', /^$/)
    await ofFront.shows('#member-n1', /alive, ready/)
    t.same([...ofFront.errors, ...ofNode.errors], [])
  })
})
