/** `aries deploy` without an option or a setting. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { Deploying } from './deploying.ts'

const KEYS = 20
const desk = (body: string): string => `import { Worker } from 'aries'
export default class Desk extends Worker { fetch() { ${body} } }`

t.test('code that always throws is undone before it reaches all workers', async (t) => {
  const withoutSetting = { deploy: { trialMs: undefined } }
  const deploying = await Deploying.start(t, withoutSetting, {
    desk: desk('return new Response()'),
  })
  const { cluster } = deploying
  const failed = new Set<number>()
  const askAll = () =>
    Promise.all(
      Array.from({ length: KEYS }, async (_, key) => {
        const response = await fetch(`${cluster.url}/desk/${key}`)
        await response.text()
        if (!response.ok) failed.add(key)
      }),
    )
  await askAll()
  deploying.write('desk.js', desk("throw new Error('a new bug')"))
  let isOver = false
  const deployed = aries(['deploy', '--admin', cluster.adminAddress]).finally(() => {
    isOver = true
  })
  while (!isOver) await askAll()
  t.match(await deployed, { code: 1, stdout: /the new code is undone.*a new bug/s })
  t.ok(failed.size <= KEYS / 4, `${failed.size} workers have met it`)
  failed.clear()
  await askAll()
  t.equal(failed.size, 0)
})
