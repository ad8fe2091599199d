/** `push.before`: one node runs a command for each push, before any client meets the release. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import t from 'tap'
import type { RunningCommand } from '../../helpers/aries.ts'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, get, PATIENCE_MS } from './fleet.ts'
import { startShop } from './push-commands.ts'

t.setTimeout(600_000)
const SLOW = { timeout: PATIENCE_MS }
const fleet = new Fleet(t)
const { web, configure, startNode } = await startShop(fleet, {
  SHOP_DATABASE: 'the database',
  PGPASSWORD: 'of the store',
})
const RUNS = join(fleet.root, 'runs')
const GATE = join(fleet.root, 'gate')
/** Keeps the job running while `GATE` exists. */
const WAITS = `while (existsSync('${GATE}')) await new Promise((resolve) => setTimeout(resolve, 50))`

function write(name: string, rest = '', push: object = {}): void {
  fleet.write({
    'hello.js': `export default () => new Response('${name}')`,
    'jobs/idle.js': 'setInterval(() => {}, 1000)',
    'migrate.js': `import { appendFileSync, existsSync } from 'node:fs'
appendFileSync('${RUNS}', '${name}\\n')
const { SHOP_DATABASE, NODE_ENV, ARIES_CLUSTER_KEY } = process.env
console.log('migrating', '${name}', SHOP_DATABASE, NODE_ENV, ARIES_CLUSTER_KEY, process.cwd(), 'pid', process.pid)
${rest}`,
  })
  configure({
    push: { before: 'node migrate.js', ...push },
    jobs: { folders: ['../jobs'], cpu: 1 },
    routes: [{ path: '/hello', task: '../hello.js' }],
  })
}

/** The releases whose job has started since the last call. */
function takeRuns(): string[] {
  const runs = existsSync(RUNS) ? readFileSync(RUNS, 'utf8').trim().split('\n') : []
  rmSync(RUNS, { force: true })
  return runs
}

const push = (...args: string[]) => fleet.aries('push', '--trial', '0', ...args)

/** Resolves when the job has printed its first line, and waits. */
async function beginWaiting(
  name: string,
): Promise<{ running: RunningCommand; job: string; pid: number }> {
  writeFileSync(GATE, '')
  write(name, WAITS)
  const running = fleet.begin('push', '--trial', '0', '--force')
  await until('the output streams', () => /pid \d+\n/.test(running.stderr()), PATIENCE_MS)
  const [, job, pid] = /as job (\w+).*pid (\d+)/s.exec(running.stderr())!
  return { running, job: job!, pid: Number(pid) }
}

async function jobOf(id: string): Promise<{ state: string }> {
  const jobs = JSON.parse((await fleet.aries('jobs', '--all', '--json')).stdout)
  return jobs.find((job: { id: string }) => job.id === id)
}

await t.test('a first push is refused if its program is missing or fails', SLOW, async (t) => {
  write('none', '', { before: 'no-such-tool migrate' })
  t.match(
    (await fleet.aries('push', '--dry-run')).stdout,
    'push.before would run on one node: no-such-tool migrate',
  )
  t.notMatch((await fleet.aries('push', '--dry-run', '--skip-before')).stdout, 'would run')
  t.match(await push(), {
    code: 1,
    stderr: /n1: push\.before: the program no-such-tool is neither.*install it/,
  })
  write('bad', "console.error('no such table'); process.exit(4)")
  t.match(await push(), {
    code: 1,
    stderr:
      /no such table.*is refused.*push\.before has failed on n1.*code 4.*does not get PGPASSWORD, because/s,
  })
  t.same(takeRuns(), ['bad'])
  await t.rejects(get(web, '/hello'), 'nothing serves')
})

await t.test('the first push runs it in the release, as a job', SLOW, async (t) => {
  write('one')
  const { code, stdout, stderr } = await push('--json')
  t.equal(code, 0, stderr)
  const { release, before } = JSON.parse(stdout)
  t.match(before, { command: 'node migrate.js', outcome: 'succeeded', node: 'n1' })
  const line = `migrating one the database production undefined ${fleet.pathOn('a', 'releases', release)} `
  t.match(stderr, line)
  t.match((await fleet.aries('logs', before.job)).stdout, line)
  t.match(
    (await fleet.aries('jobs', '--all')).stdout,
    new RegExp(`${before.job} +ended +n1 .* 0 +node migrate.js`),
  )
  t.match(
    (await fleet.aries('releases')).stdout,
    /BEFORE +OUTCOME\n.*succeeded, job \w+ +accepted.*\n.*failed, job/,
  )
  t.same(takeRuns(), ['one'])
})

await t.test(
  'it runs beside full jobs, and before any client meets the release',
  SLOW,
  async (t) => {
    const idle = (await fleet.aries('run', '--detach', 'idle.js')).stdout.trim()
    const { running } = await beginWaiting('two')
    t.match(await jobOf(idle), { state: 'running' })
    t.equal(await get(web, '/hello'), 'one')
    rmSync(GATE)
    t.match(await running.ended, { code: 0 })
    t.equal(await get(web, '/hello'), 'two')
    t.same(takeRuns(), ['two'])
    await fleet.aries('kill', idle)
  },
)

await t.test('a job that runs out of time has failed, whatever its exit code', SLOW, async (t) => {
  write('slow', "process.on('SIGTERM', () => process.exit(0)); setInterval(() => {}, 1000)", {
    beforeTimeoutMs: '2s',
  })
  t.match(await push(), { code: 1, stderr: /is refused.*took over 2s \(push\.beforeTimeoutMs\)/s })
  t.equal(await get(web, '/hello'), 'two')
  takeRuns()
})

await t.test('a job outlives its terminal, and no other runs beside it', SLOW, async (t) => {
  const { running, job } = await beginWaiting('three')
  running.kill('SIGKILL')
  write('four')
  t.match(await push('--force', '--rerun-before'), {
    code: 1,
    stderr: `earlier push still runs on n1 as job ${job}`,
  })
  t.match(await fleet.aries('rollback'), { code: 0 }, 'a rollback does not wait for it')
  t.equal(await get(web, '/hello'), 'one')
  t.match(await jobOf(job), { state: 'running' })
  rmSync(GATE)
  await fleet.aries('logs', job, '--follow')
  t.match(await push(), { code: 0, stderr: `earlier push has succeeded (job ${job})` })
  t.same(takeRuns(), ['three', 'four'])
})

await t.test('a job still counts when the store has lost its record', SLOW, async (t) => {
  const { running, job } = await beginWaiting('forgotten')
  const store = new DatabaseSync(join(fleet.root, 'aries.db'), { timeout: PATIENCE_MS })
  store.prepare('DELETE FROM aries_jobs WHERE id = ?').run(job)
  store.close()
  running.kill('SIGKILL')
  write('four')
  t.match(await push('--force', '--rerun-before'), { code: 1, stderr: 'earlier push still runs' })
  rmSync(GATE)
  await until(
    'a push learns that the job has succeeded',
    async () => (await push()).stderr.includes(`earlier push has succeeded (job ${job})`),
    PATIENCE_MS,
  )
  t.same(takeRuns(), ['forgotten', 'four'])
})

await t.test(
  'a job ends with the lease of its node, and a flag has to confirm the next run',
  SLOW,
  async (t) => {
    const { running, job, pid } = await beginWaiting('five')
    running.kill('SIGINT')
    t.match(await running.ended, {
      code: 1,
      stderr: `cancelled; job ${job} of push.before may still run`,
    })
    t.ok(isAlive(pid), 'Ctrl-C leaves the job alone')
    fleet.signal('n1', 'SIGSTOP')
    await until('the job is killed', () => !isAlive(pid), PATIENCE_MS)
    await startNode()
    await until('the job is lost', async () => (await jobOf(job)).state === 'lost', PATIENCE_MS)
    await until('the node serves', async () => (await get(web, '/hello')) === 'four', PATIENCE_MS)
    write('six')
    const refused = {
      code: 1,
      stderr: /outcome of push\.before on n1 .* is not known.*--rerun-before/,
    }
    t.match(await push('--force'), refused)
    t.match(await push('--skip-before'), { code: 0, stderr: 'push.before is skipped' })
    t.equal(await get(web, '/hello'), 'six')
    t.match(await push(), refused)
    t.match(await push('--rerun-before'), { code: 0 })
    t.same(takeRuns(), ['five', 'six'])
    t.match((await fleet.aries('releases')).stdout, new RegExp(`skipped.*unknown, job ${job}`, 's'))
  },
)
