import { tmpdir } from 'node:os'
import t from 'tap'
import { runCheck } from '../../src/releases/command/check-process.ts'
import { isAlive } from '../helpers/exit.ts'
import { until } from '../helpers/until.ts'

t.test(
  'a run leaves no process behind that has begun a group of its own',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const command = `(timeout 60 sh -c 'echo $$; exec sleep 60' &) | head -n 1`
    const { output, failure } = await runCheck(
      { command, cwd: tmpdir(), keys: [], timeoutMs: 60_000 },
      new AbortController().signal,
    )
    t.equal(failure, undefined)
    await until('the process ends', () => !isAlive(Number(output)), 20_000)
  },
)
