import { fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { isAlive } from './exit.ts'
import { until } from './until.ts'

t.test('child processes end when their test is killed', async (t) => {
  const file = fileURLToPath(new URL('./fixtures/leashed.ts', import.meta.url))
  const test = fork(file, { execArgv: [] })
  const [[ended, running]] = (await once(test, 'message')) as [[number, number]]
  t.notOk(isAlive(ended), 'one had ended by itself')
  t.ok(isAlive(running), 'the other runs')
  test.kill('SIGKILL')
  await until('the other is ended', () => !isAlive(running))
})
