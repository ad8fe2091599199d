/** In Kubernetes, the kernel kills all processes of a container that reaches its memory limit. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { Scripted } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const PRELOAD = new URL('./fixtures/pod-memory.mjs', import.meta.url)

const leak = (): number => {
  Object.assign(globalThis, { kept: Buffer.alloc(200 * 2 ** 20, 1) })
  return process.pid
}

const JOB = `import { writeFileSync } from 'node:fs'
writeFileSync(new URL('./leaking', import.meta.url), String((${String(leak)})()))
setInterval(() => {}, 1000)`

t.test(
  'a node kills the process that fills its container, and no other',
  {
    skip:
      process.platform === 'linux' && existsSync('/proc/self') ? false : 'only Linux has cgroups',
  },
  async (t) => {
    const folder = t.testdir({ leaking: '0', 'job.mjs': JOB })
    const file = join(folder, 'leaking')
    const app = await ScriptedCluster.start(t, {
      workers: { any: Scripted },
      tasks: ['task'],
      config: { jobs: { folders: [folder], output: './jobs' } },
      env: () => ({ NODE_OPTIONS: `--import=${PRELOAD.href}`, LEAKING: file }),
    })
    const killed = async (pid: unknown): Promise<void> => {
      await app.logged(new RegExp(`process ${Number(pid)} is killed`))
      await until('it has ended', () => !existsSync(`/proc/${Number(pid)}`))
    }
    const fills = (pid: unknown): Promise<void> => {
      writeFileSync(file, String(pid))
      return killed(pid)
    }
    const worker = app.worker('any')
    await worker.add()
    const host = await worker.run(() => process.pid)

    await app.cluster.post('/api/jobs', { module: 'job.mjs' })
    await until('the job leaks', () => Number(readFileSync(file, 'utf8')) > 0)
    await killed(readFileSync(file, 'utf8'))
    await fills(await app.task('task').run(leak))
    t.equal(await worker.run(() => process.pid), host, 'the host outlives a job and a pool')

    await fills(await worker.run(leak))
    await until('the worker is back', async () => (await worker.ask(() => 0)).status === 200)
    t.equal(await worker.add(), 2)
  },
)
