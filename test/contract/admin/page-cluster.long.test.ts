/** The page in Chromium, while two fronts and two nodes serve, hang and die. */
import t from 'tap'
import { NARROW, sendSteadily, startBrowser, WIDE } from '../../helpers/admin-page.ts'
import { noBrowser } from '../../helpers/browser.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { Operator } from '../../helpers/operator.ts'

if (noBrowser) {
  t.plan(0, noBrowser)
  process.exit()
}

const cluster = await TestCluster.start({
  times: 'production',
  nodes: 2,
  fronts: 2,
  legacy: true,
  routes: [
    { path: '/orders', methods: ['GET'], respond: { body: 'all' } },
    { path: '/orders', methods: ['POST'], respond: { body: 'thanks' } },
  ],
})
t.teardown(() => cluster.stop())
const open = await startBrowser(t)
const admin = `http://${cluster.adminAddress}/`
const tab = await open(t, admin)
const { page } = tab
const operator = new Operator(cluster.adminAddress)
const route = (text: string): string => `#routes tr:has(td:text-is("${text}"))`
const count = async (key: string): Promise<void> => {
  await (
    await fetch(`${cluster.url}/counter/${encodeURIComponent(key)}`, { method: 'POST' })
  ).text()
}
const LONG_KEY = 'a'.repeat(300)
const MARKUP = '"><img src=x onerror=alert(1)>`b`'

await t.test('an idle site is ready, and is not said to serve', async (t) => {
  t.match(await tab.text('#site'), 'The site is ready')
  t.match(await tab.text('#release'), 'Not pushed')
})

const loads = [
  // The fronts add up.
  ...cluster.urls.map((url) => sendSteadily(t, `${url}/nothing`, 20)),
  sendSteadily(t, `${cluster.url}/orders`, 5, { method: 'POST' }),
]
const stopLegacy = sendSteadily(t, `${cluster.url}/legacy/`, 20, { timeoutMs: 2_000 })

await t.test('keys are found and shown as written, and all columns stay in view', async (t) => {
  for (const key of ['ann@example.com', 'Zürich', MARKUP, LONG_KEY]) await count(key)
  await tab.shows('#workers', /4 open/)
  for (const size of [NARROW, WIDE]) {
    await page.setViewportSize(size)
    t.notOk(await tab.overflows(), `at ${size.width} px`)
  }
  for (const key of ['ann@example.com', 'Zürich', MARKUP, LONG_KEY]) {
    await page.fill('#search', key)
    await Promise.all([page.waitForEvent('load'), page.press('#search', 'Enter')])
    t.equal(await tab.text('#workers td:first-child'), `counter/${key}`)
    await page.click('#workers td a')
    t.equal(await tab.shows('#worker bdi', /counter/), `counter/${key}`)
  }
  t.equal(await page.locator('img').count(), 0)
})

await t.test('a refresh loses no scrolling, selection, focus, typing or click', async (t) => {
  const scrolled = `document.querySelector('#worker pre').scrollLeft`
  await page.evaluate(`${scrolled} = 200`)
  await page.fill('#search', 'half typed')
  await page.keyboard.press('Tab')
  await page.evaluate(`window.focused = document.activeElement`)
  await page.evaluate(
    `getSelection().selectAllChildren(document.querySelector('#member-n1 p small'))`,
  )
  await tab.refreshed()
  t.equal(await page.evaluate(scrolled), 200)
  t.equal(await page.inputValue('#search'), 'half typed')
  t.ok(await page.evaluate(`focused.nodeName === 'A' && document.activeElement === focused`))
  t.match(await page.evaluate('String(getSelection())'), /requests\/s.*up \d+/)

  await page.evaluate(`window.clicks = 0; addEventListener('click', (event) => {
    event.preventDefault()
    if (event.target.closest('#workers td a')) clicks++
  })`)
  for (let i = 0; i < 10; i++) await page.locator('#workers td a').first().click({ delay: 300 })
  t.equal(await page.evaluate('clicks'), 10)
})

await t.test('a bad address gets a page that says what to do', async (t) => {
  await page.goto(`${admin}?order=colour`)
  t.match(await tab.text(), /Correct the address.*order must be one of/)
  await page.click('text=open the overview')
  await tab.shows('#site', /The site/)
})

await t.test('shows the total of the workers, and a new epoch', async (t) => {
  for (let i = 4; i < 156; i++) await count(`k${i}`)
  await tab.shows('#workers h2', /156 open; the busiest 100 are shown/)
  cluster.declare(2)
  t.match(await tab.shows('header', /epoch 2/), 'as f1 sees it')
})

await t.test('traffic is on its own row, steady, and as in `aries status`', async (t) => {
  await tab.shows(route('(no route)'), / (39|40|41) /)
  for (let i = 0; i < 4; i++) {
    await tab.refreshed()
    t.match(await tab.text(route('(no route)')), / (38|39|40|41|42) 0\.0% 0\.0% /)
  }
  t.match(await tab.text(route('/orders (GET)')), / 0\.0 - - /)
  t.match(await tab.text(route('/orders (POST)')), / (4\.[7-9]|5\.[0-3]) /)
  t.match(await tab.text(route('/legacy/*')), / (19|20|21) 0\.0% /)
  t.match(await tab.text(route('/compat/*')), / 0\.0 - - /)
  t.equal(
    await page.locator('#targets tr:has-text("/legacy/*, /compat/*")').count(),
    2,
    'a shared server has one row',
  )
  t.match(await operator.reads('status'), /^\(no route\) +(38|39|40|41|42) /m)
  t.match(await tab.text('#site'), 'The site serves')
  await tab.screenshots('healthy')
  for (const stop of loads) stop()
})

await t.test('servers that hang are an outage, although no request gets an error', async (t) => {
  const pids = cluster.legacyPorts.map((port) => cluster.pid(`legacy-${port}`))
  for (const pid of pids) process.kill(pid, 'SIGSTOP')
  t.teardown(() => pids.map((pid) => process.kill(pid, 'SIGCONT')))
  await tab.shows('#site.hot', /The site is down \/legacy\/\*: clients give up waiting/)
  t.match(await tab.text('#warnings'), /route \/legacy\/\* fails: .* clients gave up waiting/)
  t.match(await page.title(), 'The site is down')
  await tab.shows('#targets tr:has-text("http:")', /^(.*?\d\d% - \d+){2}$/)
  await tab.screenshots('hanging')
  stopLegacy()
})

await t.test('when its own member hangs, a warning comes and stays in view', async (t) => {
  const ofNode = await open(t, cluster.adminUrl('n1'))
  await page.evaluate('scrollTo(0, 1500)')
  process.kill(cluster.pid('f1'), 'SIGSTOP')
  const stoppedMs = performance.now()
  try {
    await tab.shows('#old', /f1 does not answer\. This page is \d+ s old/)
    t.ok(performance.now() - stoppedMs < 5_000)
    t.equal((await page.locator('#old').boundingBox())!.y, 0)
    await ofNode.shows('#member-f1.hot', /It does not answer/)
    t.match(await ofNode.text('#site'), 'n1 gets no answer from f1')
    await tab.shows('#old', /is \d\d s old/)
    t.equal(await ofNode.text('#old'), '', 'a peer that hangs does not make the page old')
    await tab.screenshots('old')
  } finally {
    process.kill(cluster.pid('f1'), 'SIGCONT')
  }
  await tab.shows('#old', /^$/)
})

await t.test('a paused page says how old it is', async (t) => {
  await page.uncheck('#live')
  t.match(await tab.shows('#old', /Paused/), /This page is \d+ s old/)
  await page.check('#live')
  await tab.shows('#old', /^$/)
})

await t.test('a dead node stands out, and has no figures', async (t) => {
  await cluster.kill('n2')
  t.notMatch(
    await tab.shows('#member-n2.hot', /unreachable.*last heard of \d+s ago/),
    /CPU|requests/,
  )
  t.match(await tab.text('#warnings'), 'n2 does not answer')
  await cluster.kill('n1')
  await tab.shows(`${route('/hello')}.hot`, /hello/)
  t.match(await tab.text('#site.hot'), /\/hello, .*: no node is alive/)
  await tab.screenshots('dead')
  t.same(tab.errors, [])
})
