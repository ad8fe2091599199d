/** The page in Chromium, from before the first push of a product to a rollback. */

import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { sendSteadily, startBrowser } from '../../helpers/admin-page.ts'
import { MAIN, startAries } from '../../helpers/aries.ts'
import { noBrowser } from '../../helpers/browser.ts'
import { NEEDS_SSHD, SshLab } from '../../helpers/sshd.ts'
import { until } from '../../helpers/until.ts'
import { Shop } from '../commands/shop.ts'
import { KEY } from '../releases/fleet.ts'

if (noBrowser) {
  t.plan(0, noBrowser)
  process.exit()
}

const shop = await Shop.open(t)
const { fleet } = shop
const open = await startBrowser(t)
const tab = await open(t, `http://127.0.0.1:${shop.admins['f1']}/`)
const releases: string[] = []
const product = {
  routes: [
    { path: '/assets/*', files: '../public' },
    { path: '/*', command: 'node server.js' },
  ],
  commands: { clock: 'node clock.js', mailer: { command: 'node clock.js', count: 2 } },
  schedules: { nightly: { command: 'node nightly.js', cron: '0 3 * * *' } },
}

await t.test('says what to do before the first push, and then shows the product', async (t) => {
  t.match(await tab.text(), /Nothing is served yet f1 waits for its first release; run aries push/)
  await tab.screenshots('waiting')
  shop.configure(product)
  shop.code('good')
  fleet.write({
    'clock.js': 'setInterval(() => {}, 1000)',
    'nightly.js': 'process.exit(3)',
    'public/app.css': '',
  })
  releases.push(await fleet.push())
  await tab.shows('#release', new RegExp(`Release ${releases[0]} push by `))
  await tab.shows('#processes', /clock n\d ready .*web n1 ready .*web n2 ready/)
  await tab.shows('#schedules', /nightly .*0 3 \* \* \*/)
  t.notMatch(await tab.text(), /worker/i)
  await tab.shows('#warnings', /Nothing needs attention/)
})

sendSteadily(t, shop.url, 20)
sendSteadily(t, `${shop.url}/assets/app.css`, 5)

await t.test('a release that answers 500 is an outage', async (t) => {
  await tab.shows('#site.good', /The site serves/)
  shop.code('bad', { status: 500 })
  releases.push(await fleet.push())
  await tab.shows('#site.hot', /The site is down \/\*: requests fail/)
  t.match(await tab.text('#release'), `Release ${releases[1]} push by `)
  for (const id of ['site', 'release', 'warnings']) {
    const { y, height } = (await tab.page.locator(`#${id}`).boundingBox())!
    t.ok(y + height < 800, `${id} is on the first screen`)
  }
  await tab.screenshots('bad-release')
})

await t.test('shows a rollback as `aries releases` does', async (t) => {
  const hold = join(fleet.root, 'hold')
  writeFileSync(hold, '')
  const rollback = fleet.aries('rollback')
  await tab.shows('#release', new RegExp(`A rollback by .* is running: ${releases[0]}`))
  t.notMatch(await tab.shows('#warnings', /a rollback tries/), 'aries push')
  await tab.screenshots('rollback')
  rmSync(hold)
  t.equal((await rollback).code, 0)
  await tab.shows('#release', new RegExp(`^Release ${releases[0]} rollback by [^.]* ago$`))
  const [, ...lines] = (await fleet.aries('releases')).stdout.trim().split('\n')
  t.equal(await tab.text('#last-changes td'), lines.join(' ').replace(/\s+/g, ' '))
})

await t.test('the copies of a restarted node have the release of the others', async (t) => {
  // The code is that of the accepted release, so only the restarted node runs it from the folder of this one.
  shop.code('good')
  shop.configure({ ...product, routes: [{ path: '/ping', respond: {} }, ...product.routes] })
  const release = await fleet.push()
  await fleet.cutPower('n2')
  await shop.start('n2')
  const text = await tab.shows('#processes', /^(?!.*starting).*web n1 ready .*web n2 ready/)
  t.same(new Set(text.match(/\b[\da-f]{16}\b/g)), new Set([release]))
  t.notMatch(text, 'generation')
  t.notMatch((await fleet.aries('ps')).stdout, 'generation')
})

await t.test(
  'works through `aries page` and SSH, and says when that way is lost',
  NEEDS_SSHD,
  async (t) => {
    const lab = new SshLab(t)
    const config = join(fleet.root, 'a/etc/aries.yaml')
    lab.write(
      'a/aries',
      `#!/bin/sh\nARIES_CLUSTER_KEY='${KEY}' ARIES_CONFIG=${config} exec ${process.execPath} ${MAIN} "$@"\n`,
    )
    await lab.host('a', { server: `SetEnv PATH=${lab.folder}/a:/usr/bin:/bin` })
    lab.write('laptop/config/aries.yaml', 'ssh: a\n')
    const command = startAries(['page', '--no-open'], {
      cwd: join(lab.folder, 'laptop'),
      env: { PATH: lab.PATH },
    })
    t.teardown(() => command.kill('SIGKILL'))
    await until('the address is printed', () => command.stdout().endsWith('\n'))
    const url = command.stdout().trim()
    const remote = await open(t, `${url}?order=colour`)
    await remote.page.click('text=open the overview')
    const first = await remote.shows('#member-f1', /up \d/)
    t.equal(remote.page.url(), url)
    t.equal(await remote.page.locator('#machines a').count(), 0, 'the laptop reaches no admin port')
    await until('it refreshes', async () => (await remote.text('#member-f1')) !== first)
    command.kill('SIGKILL')
    await remote.shows('#old', /does not answer/)
    t.same(remote.errors, [])
  },
)

await t.test('a failed run of a schedule needs attention', async (t) => {
  await tab.shows('#site.good', /The site serves/)
  await tab.screenshots('product')
  await fleet.aries('schedules', 'nightly', '--run')
  await tab.shows('#schedules tr.hot', /nightly.*failed/)
  await tab.shows('#warnings', /nightly/)
  t.same(tab.errors, [])
})
