import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { WorkerInfo } from '../../helpers/admin.ts'
import { PATIENT } from '../../helpers/cluster.ts'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { FOLDER, JobCluster } from './job-cluster.ts'

t.test('jobs', async (t) => {
  // A job has to get the CPU within `graceMs`, or it never sees the SIGTERM.
  const jobs = { cpu: 1, queueMax: 3, outputBytesMax: 100_000, graceMs: 3_000 }
  const c = await JobCluster.start(t, jobs, { config: PATIENT })

  await t.test('jobs wait for room, the largest priority first, and not too many', async (t) => {
    const blockers = [await c.detach('stay.ts'), await c.detach('stay.ts')]
    const nodes = await Promise.all(
      blockers.map(async (id) => (await c.untilState(id, 'running')).node),
    )
    t.same(new Set(nodes), new Set(['n1', 'n2']), 'one on each node')
    const low = await c.detach('echo.ts', ['0'], { priority: -1 })
    const waiting = c.start(['run', 'echo.ts', '7'])
    await until('it says that it waits', () => /is queued/.test(waiting.stderr()))
    const high = await c.detach('echo.ts', ['0'], { priority: 5 })
    const full = await c.aries('run', '--detach', 'echo.ts', '0')
    t.equal(full.code, 1)
    t.match(full.stderr, /the job queue is full: 3 jobs are waiting \(jobs\.queueMax\)/)
    await until('what those use that run is told, of both nodes', async () => {
      return (await c.jobs()).filter(({ usage }) => (usage?.memoryBytes ?? 0) > 0).length === 2
    })
    const { stdout } = await c.aries('jobs')
    t.match(stdout, /^JOB +STATE +NODE +PRIORITY +SINCE +CPU +MEMORY +EXIT +MODULE/)
    t.equal(stdout.match(/ running .* [\d.]+ MB /g)?.length, 2)
    t.equal(stdout.match(/ queued /g)?.length, 3)
    t.match((await c.aries('kill', blockers[0]!)).stdout, /was sent SIGTERM/)
    t.equal((await waiting.ended).code, 7)
    await c.untilState(low, 'ended')
    const starts = await Promise.all([high, low].map(async (id) => (await c.job(id)).startedMs!))
    const [, middle] = (await c.jobs()).filter(({ priority }) => priority === 0)
    t.ok(starts[0]! <= starts[1]!, 'in the order of their priorities')
    t.ok(middle)
    await c.aries('kill', blockers[1]!)
    const killed = await c.untilState(blockers[1]!, 'ended')
    t.match(killed, { exitCode: null, signal: 'SIGTERM' })
  })

  await t.test('a queued job is killed before it begins', async (t) => {
    const blockers = [await c.detach('stay.ts'), await c.detach('stay.ts')]
    const id = await c.detach('echo.ts', ['0'])
    const follower = c.start(['logs', id, '--follow'])
    await until('it says that it waits', () => /is queued/.test(follower.stderr()))
    t.match((await c.aries('kill', id)).stdout, /was removed from the queue/)
    t.notMatch((await follower.ended).stderr, /cannot be read/)
    t.match(await c.job(id), { state: 'ended', signal: 'SIGTERM', startedMs: null })
    t.match((await c.aries('logs', id)).stderr, /never started/)
    for (const blocker of blockers) {
      await c.cluster.post(`/api/jobs/${blocker}/kill`, { signal: 'KILL' })
    }
    for (const blocker of blockers) {
      t.match(await c.untilState(blocker, 'ended'), { signal: 'SIGKILL' })
    }
    t.match((await c.aries('kill', blockers[0]!)).stdout, /had already ended/)
    t.equal((await c.cluster.post('/api/jobs/nosuchjob/kill')).status, 404)
    t.equal((await c.cluster.post('/api/jobs/A../kill')).status, 400)
    t.equal((await c.cluster.post(`/api/jobs/${id}/kill`, { signal: 'NONE' })).status, 400)
  })

  await t.test('aries top sees the same cluster', async (t) => {
    const { cluster } = c
    for (const key of ['a', 'b', 'ab']) await fetch(`${cluster.url}/counter/${key}`)
    await until('they are open', async () => (await cluster.get('/api/workers')).length === 3)
    await until('their nodes have told of them', async () => {
      const { members } = await cluster.get('/api/cluster')
      return members.reduce((sum, { workers }) => sum + workers, 0) === 3
    })
    const found = async (query: string): Promise<string[]> =>
      ((await cluster.get(`/api/workers?${query}`)) as WorkerInfo[]).map(({ key }) => key)
    t.strictSame(await found('contains=ER/A&order=name'), ['a', 'ab'])
    t.strictSame(await found('contains=nothing'), [])
    t.equal((await found('order=age&limit=2')).length, 2)
    await t.rejects(found('order=colour'), /order must be one of load, name, cpu/)
    await t.rejects(found(`contains=${'x'.repeat(201)}`), /limited to 200 characters/)
    const { code, stdout } = await c.aries('top', '--once', '--sort', 'cost', '--filter', 'b')
    t.equal(code, 0)
    t.match(stdout, /^cluster test: 2 of 2 nodes alive, 3 workers, [\d.]+ req\/s/)
    t.match(stdout, /COST▼/)
    t.match(stdout, /\ncounter\/ab +n[12] /)
    t.notMatch(stdout, /counter\/a /)
  })

  await t.test('a job prints to both streams and ends with its code', async (t) => {
    const { code, stdout, stderr } = await c.aries('run', 'echo.ts', '3', 'a b', '--json', 'é')
    t.equal(code, 3)
    t.equal(stdout, '["a b","--json","é"]\n')
    t.match(stderr, /^n[12] \S*ARIES_JOB,ARIES_NODE,\S*PATH/)
    t.notMatch(stderr, /ARIES_CLUSTER_KEY|ARIES_ADMIN/, "nothing of the node's own")
    const file = join(FOLDER, 'echo.ts')
    t.equal((await c.aries('run', file, '0')).code, 0, 'also by its whole path')
    const [last] = await c.jobs()
    t.match(last, { state: 'ended', exitCode: 0, signal: null, runs: 1, module: file })
  })

  await t.test('a job reads the standard input of the command', async (t) => {
    const text = `${'ä'.repeat(300_000)}\n`
    const { code, stdout } = await c.start(['run', 'upper.ts'], 'hello\n').ended
    t.equal(code, 0)
    t.equal(stdout, 'HELLO\n')
    const much = await c.start(['run', 'upper.ts'], text).ended
    t.ok(much.stdout === text.toUpperCase(), 'all of it, however little is kept')
    t.equal(much.stderr, '')
    t.equal((await c.aries('run', 'upper.ts')).stdout, '', 'nothing: its input is empty')
    const unread = await c.start(['run', 'echo.ts', '0'], 'x'.repeat(1_000_000)).ended
    t.equal(unread.code, 0, 'a job need not read')
  })

  await t.test('runs only modules inside the folders for jobs', async (t) => {
    const link = join(FOLDER, `link-${process.pid}.ts`)
    symlinkSync(join(FOLDER, '../../../workers/legacy.ts'), link)
    t.teardown(() => import('node:fs').then(({ rmSync }) => rmSync(link)))
    for (const module of [
      'none.ts',
      '../../../workers/hello.ts',
      join(FOLDER, '../../../workers/hello.ts'),
      link,
      'fixtures',
      '/etc/passwd',
      '--eval',
    ]) {
      const { status, body } = await c.cluster.post('/api/jobs', { module })
      t.equal(status, 422, module)
      t.match(body, { error: { code: 'ARIES_E_JOB_REFUSED', message: /below|must end with/ } })
    }
    t.equal((await c.cluster.post('/api/jobs', { module: 'echo.ts\0' })).status, 400)
    const large = await c.cluster.post('/api/jobs', { module: 'echo.ts', cpu: 64 })
    t.match(large, {
      status: 422,
      body: { error: { code: 'ARIES_E_JOB_TOO_LARGE', message: /a node has 1 cores and \d+ MiB/ } },
    })
    t.equal((await c.aries('run', '--cpu', '64', 'echo.ts')).code, 2)
    const { code, stderr } = await c.aries('run', 'none.ts')
    t.equal(code, 1)
    t.match(stderr, /^aries: there is no module "none\.ts" below \//)
  })

  await t.test('Ctrl-C ends a job with all that it started, deaf or not', async (t) => {
    const command = c.start(['run', 'stay.ts', 'deaf'])
    await until('it runs', () => /pids/.test(command.stdout()))
    const pids = /pids (\d+) (\d+)/.exec(command.stdout())!.slice(1).map(Number)
    command.kill('SIGINT')
    const { code, stdout } = await command.ended
    t.equal(code, 137, 'it did not heed SIGTERM')
    t.match(stdout, /no\n/)
    await until('nobody is left', () => !pids.some(isAlive))
  })

  await t.test('ends a job without an error when the reader of its output leaves', async (t) => {
    const command = c.start(['run', 'stay.ts'])
    command.stopReading()
    t.match(await command.ended, { code: 143, stderr: '' })
    const [job] = await c.jobs()
    t.match(job, { module: 'stay.ts', state: 'ended', signal: 'SIGTERM' })
  })

  await t.test('a closed terminal or a second Ctrl-C leaves the job running', async (t) => {
    const command = c.start(['run', 'stay.ts'])
    await until('it runs', () => /pids/.test(command.stdout()))
    command.kill('SIGHUP')
    const { code, stderr } = await command.ended
    t.equal(code, 129)
    const [, id] = /job (\S+) continues/.exec(stderr)!
    t.equal((await c.job(id!)).state, 'running')
    const follower = c.start(['logs', id!, '--follow'])
    await until('it is followed', () => /pids/.test(follower.stdout()))
    await c.aries('kill', id!)
    t.equal((await follower.ended).code, 0, 'whoever follows ends with it')
  })

  if (!t.passing()) t.comment(c.cluster.logs(60))
})
