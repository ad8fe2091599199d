import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { realWorld, type World } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import { RelayProcess } from '../../../src/node/commands/relay-process.ts'
import { Jobs, type JobsDeps } from '../../../src/node/jobs/jobs.ts'
import { INPUT_WAIT_MS } from '../../../src/node/jobs/own-jobs.ts'
import { openStore } from '../../../src/store/drivers/open.ts'
import type { Store } from '../../../src/store/store.ts'
import { type JobInfo, jobSpec } from '../../../src/wire/job.ts'
import { LOAD } from '../../contract/cli/stub-admin.ts'
import { isAlive } from '../../helpers/exit.ts'
import { log } from '../../helpers/log.ts'
import { until } from '../../helpers/until.ts'

const FIXTURES = fileURLToPath(new URL('./fixtures', import.meta.url))
/** The clock of a node keeps no process alive; its sockets do. */
const awake = setInterval(() => {}, 1_000)
t.teardown(() => clearInterval(awake))

interface Fixture {
  readonly relay: RelayProcess
  readonly jobs: Jobs
  readonly store: Store
  readonly dir: string
  /** What the lease says. */
  incarnation: number
  begin(module: string, args?: readonly string[], restart?: boolean): Promise<string>
}

/** The jobs of the only node of a cluster, with a real store and a real relay. */
async function fixture(
  t: import('tap').Test,
  more: Partial<Config['jobs']> = {},
  world: World = realWorld,
): Promise<Fixture> {
  const dir = mkdtempSync(join(tmpdir(), 'aries-jobs-'))
  const store = await openStore({ log }, `sqlite:${dir}/aries.db`)
  const limits: Config['jobs'] = {
    folders: [FIXTURES],
    output: join(dir, 'output'),
    environment: [],
    cpu: 4,
    queueMax: 10,
    outputBytesMax: 65_536,
    keep: 1,
    keepHours: 1,
    graceMs: 500,
    drainMs: 500,
    ...more,
  }
  const member = { id: 'n1', load: LOAD }
  const relay = new RelayProcess({ log, world })
  const deps = {
    store,
    relay,
    log,
    world,
    membership: { selfId: 'n1', member: () => member, members: () => [member] },
    placer: {
      candidates: () => [{ id: 'n1', load: LOAD, loadAgeMs: 0, sentSince: 0 }],
      exclusion: () => undefined,
    },
    peers: {},
  } as unknown as JobsDeps
  const config = { jobs: limits, placement: { candidates: 3 }, log: { level: 'silent' } } as Config
  const jobs = new Jobs(deps, {
    node: 'n1',
    config,
    incarnation: () => own.incarnation,
    acceptsJobs: () => true,
    jobStarted: () => {},
  })
  const own: Fixture = {
    jobs,
    relay,
    store,
    dir,
    incarnation: await store.register('n1', 60_000),
    begin: async (module, args = [], restart = false) => {
      const { id } = await jobs.submit(jobSpec({ module, args, restart, memoryBytes: 0 }))
      return id
    },
  }
  relay.extendLease(60_000)
  jobs.start()
  t.teardown(async () => {
    await jobs.stop()
    await relay.close()
    await store.close()
    rmSync(dir, { recursive: true, force: true })
  })
  return own
}

async function is(f: Fixture, id: string, state: JobInfo['state']): Promise<JobInfo> {
  await until(`job ${id} is ${state}`, async () => (await f.jobs.info(id)).state === state)
  return f.jobs.info(id)
}

async function pids(f: Fixture, id: string): Promise<number[]> {
  let found: number[] = []
  await until('it tells its processes', async () => {
    let text = ''
    for await (const chunk of f.jobs.output(id, 0, 'false')) text += chunk
    found = /pids (\d+) (\d+)/.exec(text)?.slice(1).map(Number) ?? []
    return found.length === 2
  })
  return found
}

t.test('a job whose end the store has lost does not count as running', async (t) => {
  const f = await fixture(t)
  const id = await f.begin('stay.ts')
  await is(f, id, 'running')
  const running = (await f.store.job(id))!
  await f.jobs.kill(id, 'SIGKILL')
  await is(f, id, 'ended')
  const row = { ...running, version: running.version + 1 }
  t.equal(await f.store.writeJob({ row, by: { node: 'n1', incarnation: 1 } }), 'ok')
  await is(f, id, 'lost')
})

t.test('drains do not use up the restarts of a job', async (t) => {
  const f = await fixture(t)
  const id = await f.begin('stay.ts', [], true)
  const isInRun = async (runs: number): Promise<boolean> =>
    (await f.jobs.info(id)).runs === runs && f.jobs.counts.running === 1
  for (let runs = 1; runs < 5; runs++) {
    await until(`run ${runs} has begun`, () => isInRun(runs))
    await pids(f, id)
    await f.jobs.drain(() => true)
  }
  await until('the last run has begun', () => isInRun(5))
  // As if another node had it, and died.
  const incarnation = await f.store.register('n2', 60_000)
  const row = (await f.store.job(id))!
  const body = JSON.stringify({ ...JSON.parse(row.body), node: 'n2' })
  const by = { node: 'n2', incarnation }
  t.equal(await f.store.writeJob({ row: { ...row, ...by, body }, by }), 'ok')
  f.jobs.onLeaseGranted()
  await f.store.register('n2', 60_000)
  await until('it runs again', async () => (await f.jobs.info(id)).runs === 6)
})

t.test('without a lease, a node ends restartable jobs and keeps the others', async (t) => {
  const f = await fixture(t)
  const once = await f.begin('stay.ts')
  const again = await f.begin('stay.ts', [], true)
  const [kept] = await pids(f, once)
  const [ended] = await pids(f, again)
  f.incarnation = 0
  await f.store.evict('n1', 1)
  f.jobs.onLeaseLost()
  await until('it is ended', () => !isAlive(ended!))
  t.ok(isAlive(kept!))
  t.match(await f.jobs.info(again), { state: 'running', runs: 1 }, 'as the store knows')
  f.incarnation = await f.store.register('n1', 60_000)
  f.jobs.onLeaseGranted()
  await until('it runs again', async () => (await f.jobs.info(again)).runs === 2)
  await until('the other is taken over', async () => (await f.store.job(once))!.nodeActive)
  t.match(await f.jobs.info(once), { state: 'running', runs: 1 })
  t.ok(isAlive(kept!))
})

t.test('ends restartable jobs in time although the control loop hangs', async (t) => {
  const f = await fixture(t)
  const once = await f.begin('stay.ts')
  const again = await f.begin('stay.ts', ['deaf'], true)
  const [kept] = await pids(f, once)
  const processes = await pids(f, again)
  // As of a control loop that is stopped: nothing follows.
  f.relay.extendLease(300)
  await until('it is ended', () => !processes.some(isAlive))
  t.ok(isAlive(kept!))
  f.relay.extendLease(60_000)
  await until('it runs again', async () => (await f.jobs.info(again)).runs === 2)
  t.notSame(await pids(f, again), processes)
  t.match(await f.jobs.info(once), { state: 'running', runs: 1 })
})

t.test('a job that an operator ends does not run again', async (t) => {
  const f = await fixture(t, { graceMs: 5_000 })
  const fenced = await f.begin('stay.ts', ['deaf'], true)
  const drained = await f.begin('stay.ts', ['deaf'], true)
  for (const id of [fenced, drained]) {
    await pids(f, id)
    await f.jobs.kill(id, undefined)
  }
  const draining = f.jobs.drain(() => true)
  process.kill((await pids(f, drained))[0]!, 'SIGKILL')
  t.match(await is(f, drained, 'ended'), { runs: 1 })
  await draining
  f.relay.extendLease(0)
  t.match(await is(f, fenced, 'ended'), { runs: 1, signal: 'SIGKILL' })
})

t.test('no job begins under a lease that is over', async (t) => {
  const f = await fixture(t)
  // As when the store has just come back: the renewal is still to come.
  f.relay.extendLease(0)
  const id = await f.begin('stay.ts', [], true)
  t.match(await f.jobs.info(id), { state: 'queued', runs: 0 })
  f.relay.extendLease(60_000)
  t.match(await is(f, id, 'running'), { runs: 1 })
})

t.test('a job does not wait for input whose sender has gone', async (t) => {
  const { clock } = realWorld
  const after: World['clock']['after'] = (ms, run) =>
    clock.after(ms === INPUT_WAIT_MS ? 0 : ms, run)
  const hasty = { ...realWorld, clock: { ...clock, after } }
  async function* torn(): AsyncGenerator<Buffer> {
    yield Buffer.from('half a l')
    throw new Error('aborted')
  }

  await t.test('the sender dies during the input', async (t) => {
    const f = await fixture(t)
    const { id } = await f.jobs.submit(jobSpec({ module: 'upper.ts', input: true }))
    await f.jobs.input(id, torn())
    t.match(await is(f, id, 'ended'), { exitCode: 0, why: 'its standard input was interrupted' })
  })

  await t.test('the sender died before the input', async (t) => {
    const f = await fixture(t, {}, hasty)
    const { id } = await f.jobs.submit(jobSpec({ module: 'upper.ts', input: true }))
    t.match(await is(f, id, 'ended'), { exitCode: 0 })
  })
})

t.test('a job that is killed in the moment in which it begins ends', async (t) => {
  const f = await fixture(t, { graceMs: 10_000 })
  const answered = Promise.withResolvers<void>()
  const writeJob = f.store.writeJob.bind(f.store)
  f.store.writeJob = async (change) => {
    const result = await writeJob(change)
    if (change.row.state === 'running') await answered.promise
    return result
  }
  const submitted = f.begin('stay.ts')
  let job: JobInfo | undefined
  await until('the store has it running', async () => {
    job = (await f.jobs.list(false, 1))[0]
    return job?.state === 'running'
  })
  const find = f.store.job.bind(f.store)
  f.store.job = async (id) => {
    const record = await find(id)
    // Who kills it has looked by then.
    setImmediate(answered.resolve)
    return record
  }
  await Promise.all([submitted, f.jobs.kill(job!.id, undefined)])
  t.match(await is(f, job!.id, 'ended'), { signal: 'SIGTERM' })
})

t.test('finds a job that was thought lost, and ends one that runs elsewhere', async (t) => {
  const f = await fixture(t)
  const found = await f.begin('stay.ts')
  const moved = await f.begin('stay.ts')
  const [kept] = await pids(f, found)
  const [ended] = await pids(f, moved)
  const by = { node: 'n2', incarnation: await f.store.register('n2', 60_000) }
  const change = async (id: string, info: Partial<JobInfo>): Promise<void> => {
    const row = (await f.store.job(id))!
    const changed = { ...(JSON.parse(row.body) as JobInfo), ...info }
    const state = changed.state
    const node = changed.node!
    t.equal(
      await f.store.writeJob({ row: { ...row, node, state, body: JSON.stringify(changed) }, by }),
      'ok',
    )
  }
  await change(found, { state: 'lost' })
  await change(moved, { node: 'n2', runs: 2 })
  f.incarnation = await f.store.register('n1', 60_000)
  f.jobs.onLeaseGranted()
  t.match(await is(f, found, 'running'), { node: 'n1' })
  await until('the other is ended here', () => !isAlive(ended!))
  t.ok(isAlive(kept!))
  t.match(await f.jobs.info(moved), { state: 'running', node: 'n2' }, 'and says nothing of it')
})

t.test('an end is written when the store takes it', async (t) => {
  const f = await fixture(t)
  const id = await f.begin('stay.ts')
  const [pid] = await pids(f, id)
  const { incarnation } = f
  f.incarnation = 0
  process.kill(pid!, 'SIGTERM')
  await until('it has ended', () => f.jobs.counts.running === 0)
  t.equal((await f.jobs.info(id)).state, 'running')
  f.incarnation = incarnation
  t.match(await is(f, id, 'ended'), { signal: 'SIGTERM' })
})

t.test('deletes old jobs with their output', async (t) => {
  const f = await fixture(t)
  const ids = [await f.begin('echo.ts', ['0']), await f.begin('echo.ts', ['0'])]
  for (const id of ids) await is(f, id, 'ended')
  const stays = await f.begin('stay.ts')
  await pids(f, stays)
  const folder = join(f.dir, 'output', 'n1')
  t.equal(readdirSync(folder).length, 3)
  await f.jobs.tidy()
  t.equal(readdirSync(folder).length, 2)
  t.ok(existsSync(join(folder, stays)))
  t.equal((await f.jobs.list(true, 10)).length, 2)
})
