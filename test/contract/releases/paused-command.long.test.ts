/** A push whose command pauses, as on a laptop that goes to sleep. */
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'
import { startShop } from './push-commands.ts'

const fleet = new Fleet(t)
const write = (name: string): void =>
  fleet.write({ 'hello.js': `export default () => new Response('${name}')` })

t.test('a command says that its own pause has ended the push', async (t) => {
  const { web, configure } = await startShop(fleet)
  configure({ routes: [{ path: '/', task: '../hello.js' }] })
  write('old')
  await fleet.push()

  write('new')
  const push = fleet.begin('push', '--trial', '2m')
  t.teardown(() => push.kill('SIGKILL'))
  await until('the new code serves', async () => (await get(web, '/')) === 'new', PATIENCE_MS)
  push.kill('SIGSTOP')
  const isUndone = () => fleet.log.includes('deploy undone')
  await until('the node gives the push up', isUndone, PATIENCE_MS)
  push.kill('SIGCONT')
  const { code, stderr } = await push.ended
  t.equal(code, 1)
  t.match(stderr, /this command has paused for \d+ s/)
  t.equal(await get(web, '/'), 'old')

  await fleet.push()
  t.equal(await get(web, '/'), 'new', 'the next push goes through')

  await t.test('a push that another command cancels names both possible causes', async (t) => {
    write('newer')
    const push = fleet.begin('push', '--trial', '2m')
    t.teardown(() => push.kill('SIGKILL'))
    await until('the new code serves', async () => (await get(web, '/')) === 'newer', PATIENCE_MS)
    await fleet.begin('deploy', '--cancel').ended
    t.match(await push.ended, { code: 1, stderr: 'either another command has cancelled it, or' })
    t.notMatch((await fleet.begin('releases').ended).stdout, 'another command')
  })
})
