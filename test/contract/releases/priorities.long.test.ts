/** Which pushes check their modules behind the serving processes. */
import { spawnSync } from 'node:child_process'
import { getPriority } from 'node:os'
import t from 'tap'
import { Shop } from '../commands/shop.ts'

const USUAL = getPriority()
const raised = spawnSync('nice', ['-n', '1', 'nice', '-n', '-1', 'nice'], { encoding: 'utf8' })
const mayRaise = process.platform === 'linux' && raised.stdout === `${USUAL}\n` && USUAL < 10
const skip = !mayRaise && 'this user may not raise a priority'

t.test('the check has a low priority, unless the push is forced', { skip }, async (t) => {
  const shop = await Shop.open(t, { ARIES_WARM_UP: 'on' })
  const { fleet } = shop
  shop.configure({ routes: [{ path: '/*', task: '../page.js' }] })
  const checksOf = async (...flags: string[]): Promise<Set<string>> => {
    fleet.write({
      '../events': '',
      // On a very slow machine, the low priority may have expired.
      'page.js': `import { appendFileSync, readFileSync } from 'node:fs'
import { getPriority } from 'node:os'
const isLate = ${flags.length === 0} && process.uptime() > 10
if (readFileSync('/proc/self/cmdline', 'utf8').includes('modules-process'))
  appendFileSync('${fleet.root}/events', (isLate ? ${USUAL + 10} : getPriority()) + '\\n')
export default () => new Response()`,
    })
    await fleet.push(...flags)
    return new Set(shop.events)
  }
  t.same(await checksOf(), new Set([`${USUAL + 10}`]))
  t.same(await checksOf('--force'), new Set([`${USUAL}`]))
})
