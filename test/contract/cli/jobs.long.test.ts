/** The options of jobs, and what becomes of them when their processes die. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { isAlive } from '../../helpers/exit.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'
import { FOLDER } from '../cluster/job-cluster.ts'
import { stubAdmin } from './stub-admin.ts'

const folder = mkdtempSync(join(tmpdir(), 'aries-jobs-'))
for (const name of ['echo.ts', 'stay.ts', 'upper.ts'])
  cpSync(join(FOLDER, name), join(folder, name))
const cluster = await TestCluster.start({
  nodes: 1,
  env: () => ({ SHARED: '1', PRIVATE: '1' }),
  config: {
    ...PATIENT,
    jobs: { folders: [folder], output: './jobs', cpu: 2, environment: ['SHARED'] },
  },
})
t.teardown(() => cluster.stop().then(() => rmSync(folder, { recursive: true })))
const admin = cluster.adminAddress
const operator = new Operator(admin)

interface Job {
  readonly id: string
  readonly state: string
  readonly runs: number
}

const begin = async (module: string, more: object = {}): Promise<string> =>
  ((await cluster.post('/api/jobs', { module, ...more })).body as Job).id
const kill = (id: string, signal = 'KILL') => cluster.post(`/api/jobs/${id}/kill`, { signal })

async function becomes(id: string, state: string, runs?: number): Promise<Job> {
  let job: Job | undefined
  await until(`job ${id} is ${state}`, async () => {
    job = (await cluster.get(`/api/jobs/${id}`)) as Job
    return job.state === state && job.runs === (runs ?? job.runs)
  })
  return job!
}

/** Of `stay.ts` and its child, in a run that lives. */
async function pidsOf(id: string): Promise<number[]> {
  let pids: number[] = []
  await until('the job tells its processes', async () => {
    const output = await (await fetch(`http://${admin}/api/jobs/${id}/output`)).text()
    pids = [...output.matchAll(/pids (\d+) (\d+)/g)].at(-1)!.slice(1).map(Number)
    return pids.every(isAlive)
  })
  return pids
}

function killParentOf(pid: number): void {
  const parent = execFileSync('ps', ['-o', 'ppid=', '-p', String(pid)], { encoding: 'utf8' })
  process.kill(Number(parent), 'SIGKILL')
}

t.test(
  'a job gets its options and the named variables, and no input if that is said',
  async (t) => {
    const { stdout, stderr } = await aries([
      'run',
      '--admin',
      admin,
      '--memory',
      '64MiB',
      '--priority',
      '5',
      'echo.ts',
      '0',
    ])
    t.match([stdout, stderr], ['[]', /,SHARED\b/])
    t.notMatch(stderr, 'PRIVATE')
    t.match(await operator.parses('jobs', '--all'), [
      { memoryBytes: 64 * 2 ** 20, priority: 5, exitCode: 0 },
    ])
    t.match(await operator.reads('jobs'), /^no job is running/)
    const unfed = startAries(['run', '--admin', admin, '--no-input', 'upper.ts'], { input: 'text' })
    t.match(await unfed.ended, { code: 0, stdout: /^$/ })
  },
)

t.test('kill sends a signal, and names a job or a signal that does not exist', async (t) => {
  const id = await begin('stay.ts')
  await pidsOf(id)
  t.match(await operator.types('kill', id, '--signal', 'BOGUS'), {
    code: 2,
    stderr: /"BOGUS" is not a signal/,
  })
  t.match(await operator.parses('kill', id, '--signal', 'INT'), { cluster: 'test', id })
  t.match(await becomes(id, 'ended'), { signal: 'SIGINT' })
  t.match(await operator.types('kill', '0f3a9c21d4'), { code: 1, stderr: 'ARIES_E_JOB_UNKNOWN' })
})

t.test('when their parent dies, jobs are lost, or run again up to five times', async (t) => {
  const attached = startAries(['run', '--admin', admin, 'stay.ts'])
  await until('it runs', () => attached.stdout().includes('pids'))
  const { stdout } = await aries(['run', '--admin', admin, '--restart', '--detach', 'stay.ts'])
  const id = stdout.trim()
  for (let runs = 1; runs <= 5; runs++) {
    await becomes(id, 'running', runs)
    const pids = await pidsOf(id)
    killParentOf(pids[0]!)
    await until('nothing is left of the run', () => !pids.some(isAlive))
  }
  t.match(await becomes(id, 'lost'), { runs: 5, exitCode: null, why: /relay process/ })
  t.match(await attached.ended, { code: 1, stderr: /relay process.*ARIES_E_JOB_LOST/s })
})

t.test('a job that ran again without the input of its first run has failed', async (t) => {
  const job = { id: 'a1', state: 'running', node: null, runs: 1, exitCode: 0, signal: null }
  const stub = await stubAdmin(t, {
    'POST /api/jobs': job,
    'GET /api/jobs/{id}': () => (stub.posts.length > 1 ? { ...job, state: 'ended', runs: 2 } : job),
    'POST /api/jobs/{id}/input': {},
  })
  const run = startAries(['run', '--admin', stub.address, '--restart', 'sum.ts'], { input: '1 2' })
  t.match(await run.ended, { code: 1, stderr: /its second run had no standard input/ })
})

t.test('a reader that has left takes no place, even if the job prints nothing', async (t) => {
  const id = await begin('stay.ts')
  await pidsOf(id)
  const readers: { destroy(): void }[] = []
  const reads = async (): Promise<boolean> => {
    const asked = get(`http://${admin}/api/jobs/${id}/output?follow=true`, { agent: false })
    readers.push(asked)
    const [answer] = (await once(asked, 'response')) as [IncomingMessage]
    await once(answer, 'data')
    return answer.statusCode === 200
  }
  while (readers.length < 1_000 && (await reads().catch(() => false))) {}
  t.ok(readers.length < 1_000, 'they have a limit')
  for (const reader of readers) reader.destroy()
  await t.resolves(until('there is room again', reads))
  await kill(id)
})

t.test('a queued job ends by a signal that ends, or when its module is gone', async (t) => {
  const first = await begin('stay.ts', { cpu: 2 })
  await becomes(first, 'running')
  const [signalled, removed] = [await begin('echo.ts'), await begin('echo.ts')]
  for (const signal of ['USR1', 'HUP']) t.match(await kill(signalled, signal), { status: 503 })
  t.match(await kill(signalled, 'INT'), { body: { state: 'ended', signal: 'SIGINT' } })
  rmSync(join(folder, 'echo.ts'))
  await kill(first)
  t.match(await becomes(removed, 'ended'), { exitCode: null, why: /no module "echo\.ts"/ })
})

t.test('refuses invalid jobs', async (t) => {
  const long = 'x'.repeat(9_000)
  for (const [name, values] of Object.entries({
    module: [undefined, '', 'a\0.ts', long],
    args: ['x', [1], ['\ud800'], [long, long], Array(1_001).fill('')],
    priority: [0.5, 1_001],
    cpu: [0, '2'],
    memoryBytes: [-1, 1.5],
  })) {
    for (const value of values) {
      const { body } = await cluster.post('/api/jobs', { module: 'upper.ts', [name]: value })
      t.match(body, { error: { code: 'ARIES_E_BAD_REQUEST' } }, name)
    }
  }
})

t.test('a machine that accepts no pushes runs no command', async (t) => {
  const { status, body } = await cluster.post('/api/jobs/start/command', { words: ['true'] })
  t.match([status >= 400, JSON.stringify(body)], [true, 'needs a machine that accepts pushes'])
})
