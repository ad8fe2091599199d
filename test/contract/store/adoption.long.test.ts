/** What `aries adopt-store` does with the alarms and jobs of the store. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import type { JobInfo } from '../../helpers/admin.ts'
import { aries, type Outcome } from '../../helpers/aries.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { Scripted } from '../../helpers/scripted.ts'
import { eventually, ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { FOLDER } from '../cluster/job-cluster.ts'

class Reminder extends Scripted {
  override alarm(): void {}
}

async function play(t: Test, store: string): Promise<void> {
  const app = await ScriptedCluster.start(t, {
    store,
    config: {
      host: { leaseMs: 10_000 },
      jobs: { folders: [FOLDER], output: './jobs', graceMs: 100 },
    },
    workers: { reminder: Reminder },
  })
  const { cluster } = app
  const own = join(cluster.dir, 'cluster.yaml')
  const other = join(cluster.dir, 'other.yaml')
  writeFileSync(other, readFileSync(own, 'utf8').replace('cluster: test', 'cluster: staging'))
  const adopt = (map: string, ...args: string[]): Promise<Outcome> =>
    eventually('the lease has ended', async () => {
      const outcome = await aries([
        'adopt-store',
        '--config',
        cluster.configFile,
        '--map',
        map,
        ...args,
      ])
      return outcome.stderr.includes('stop them first') ? undefined : outcome
    })
  const [plain, named] = [app.worker('reminder', 'plain'), app.worker('reminder', 'named')]
  await plain.run((self) => {
    self.state.set('note', 'kept')
    self.setAlarm(Date.now() + 86_400_000)
  })
  await named.run((self) => self.setAlarm('daily', { everyMs: 86_400_000 }))
  const { id } = (await cluster.post('/api/jobs', { module: 'stay.ts', restart: true }))
    .body as JobInfo
  const afterStart = async (): Promise<unknown[]> => {
    cluster.startNode('n1')
    await cluster.readyNode('n1')
    return eventually('the workers answer', async () => [
      await plain.run((self) => [self.state.get('note'), self.getAlarm() !== null]),
      await named.run((self) => self.getAlarm('daily') !== null),
      ((await cluster.get(`/api/jobs/${id}`)) as JobInfo).state === 'ended',
    ])
  }

  await cluster.terminate('n1')
  const refused = await adopt(other)
  t.not(refused.code, 0)
  t.match(
    refused.stderr,
    /alarms \(the next is of reminder\/plain\) and unfinished jobs.*--pending drop/,
  )
  t.match(await adopt(other, '--pending', 'run'), { code: 0, stdout: 'previously to test; 1 of' })
  await adopt(own, '--pending', 'run')
  t.same(await afterStart(), [['kept', true], true, false], 'a renamed cluster loses nothing')

  await cluster.kill('n1')
  t.match(await adopt(other, '--pending', 'drop'), {
    code: 0,
    stdout: 'dropped 1 job, and the alarms of 2 workers',
  })
  t.match(await adopt(own), { code: 0 }, 'without such work, the command needs no choice')
  t.same(await afterStart(), [['kept', false], false, true], 'a copy keeps only the state')
}

await t.test('alarms and jobs in SQLite run only on request', (t) => play(t, 'sqlite:./aries.db'))

const postgres = await startPostgres()
t.teardown(() => postgres.stop())
await t.test('alarms and jobs in PostgreSQL run only on request', (t) => play(t, postgres.url))
