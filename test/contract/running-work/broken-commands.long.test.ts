/** A command whose terminal or process is lost leaves no node drained for good. */
import { spawn, spawnSync } from 'node:child_process'
import t from 'tap'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import { Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'
import { begin, command, prints } from './answers.ts'

const skip = spawnSync('script', ['--version']).status === 0 ? false : 'there is no script(1)'

const app = await ScriptedCluster.start(t, {
  nodes: 2,
  workers: { chat: Scripted },
  config: { finishTimeoutMs: '1h' },
})
const { cluster } = app
const chat = app.worker('chat')
const answer = await begin(
  chat.url(() => {
    async function* pieces() {
      yield Buffer.from('first,')
      await wait('end')
      yield Buffer.from('last')
    }
    return new Response(ReadableStream.from(pieces()))
  }),
)
await chat.shows('staysFor', 'response')
const { node } = await chat.info()
const isDrained = async (): Promise<boolean> =>
  (await cluster.get('/api/cluster')).members.find(({ id }) => id === node)!.draining

for (const name of ['restart', 'drain']) {
  await t.test(`aries ${name} undoes its drain when its terminal hangs up`, { skip }, async () => {
    const line = `exec '${process.execPath}' '${MAIN}' ${name} ${node} --admin ${cluster.adminAddress}`
    const terminal = spawn('script', ['-qfec', line, '/dev/null'], { env: cleanEnv() })
    await until('the node drains', isDrained)
    terminal.kill('SIGKILL')
    await until('the node is in use', async () => !(await isDrained()))
  })
}

await t.test('a second restart completes a killed restart', async (t) => {
  const first = command(cluster, 'restart', node)
  await prints(first, /waits for/)
  first.kill('SIGKILL')
  await first.ended
  app.open('end')
  t.equal(await answer.ended, 'first,last')
  await until('the node is left drained', isDrained)
  t.equal((await command(cluster, 'restart', node).ended).code, 0)
  t.equal(await isDrained(), false)
})

await t.test('the drain of an operator outlasts a restart', async (t) => {
  await cluster.post(`/api/nodes/${node}/drain`, { forRestart: true })
  t.equal((await command(cluster, 'drain', node).ended).code, 0)
  t.equal((await command(cluster, 'restart', node).ended).code, 0)
  await until('the node is drained', isDrained)
})
