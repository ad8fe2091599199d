/** What gathers from members says which of them are missing. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const cluster = await TestCluster.start({ nodes: 1, fronts: 2 })
t.teardown(() => cluster.stop())
const get = (path: string) => ask(`http://${cluster.adminAddress}`, path)
const run = (...args: string[]) => aries([...args, '--admin', cluster.adminAddress])

t.test('endpoints, commands and the page name the members that do not respond', async (t) => {
  await until(
    'the result is whole',
    async () => !(await get('/api/workers')).headers['aries-partial'],
  )
  await until('all members are known', async () =>
    (await cluster.get('/api/cluster')).members.every(({ state }) => state === 'alive'),
  )
  await cluster.kill('f2')
  const pid = cluster.pid('n1')
  process.kill(pid, 'SIGSTOP')
  t.teardown(() => cluster.kill('n1'))
  const paths = ['/api/workers', '/api/status', '/api/logs', '/api/workers/counter/a']
  const commands = [['ps'], ['ps', '--json'], ['top', '--once'], ['explain', 'counter/a']]
  const [page, status, responses, outcomes] = await Promise.all([
    get('/'),
    run('status'),
    Promise.all(paths.map(get)),
    Promise.all(commands.map((args) => run(...args))),
  ])
  for (const { headers } of responses) t.equal(headers['aries-partial'], 'n1')
  for (const { stderr } of outcomes) t.match(stderr, 'partial: no response from n1')
  t.notMatch(outcomes[0]!.stdout, 'no worker is open')
  t.same(JSON.parse(outcomes[1]!.stdout), [])
  for (const id of ['f2', 'n1']) t.match(page.text, `${id} does not answer`)
  t.match(status.stderr, 'partial: no response from f2')
})
