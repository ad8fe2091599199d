import { readFileSync } from 'node:fs'
import t from 'tap'
import { note, Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

/** An orphan that has ended stays a zombie where no init process collects it. */
function runs(pid: string): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

t.test('blocked hosts and pools end when their node is killed', async (t) => {
  const app = await ScriptedCluster.start(t, {
    workers: { shared: Scripted, alone: Scripted },
    tasks: ['task'],
    config: { classes: { alone: { isolation: 'process' } } },
  })
  const block = (): void => {
    note(`blocked ${process.pid}`)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 120_000)
  }
  for (const [i, remote] of [
    app.task('task'),
    app.worker('alone'),
    app.worker('shared'),
  ].entries()) {
    remote.ask(block).catch(() => undefined)
    await app.noted('blocked', i + 1)
  }
  const pids = app.notes('blocked').map((line) => line.split(' ')[1]!)
  t.ok(pids.every(runs))
  process.kill(app.cluster.pid('n1'), 'SIGKILL')
  await until('all have ended', () => !pids.some(runs))
})
