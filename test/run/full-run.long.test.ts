/** The full run on a small project, whose test files note each of their runs. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, existsSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { cleanEnv } from '../helpers/aries.ts'
import { leash } from '../helpers/leash.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'

const ROOT = join(import.meta.dirname, '../..')
/** The files of such a test run one after the other. The text is split, so that this file does not. */
const ALONE = `// times: '${'production'}'`

/** With its path, this file would count as a reader of the manual. */
const MANUAL = 'docs'

const testOf = (body = ''): string => `import { appendFileSync, existsSync } from 'node:fs'
appendFileSync('state/runs', import.meta.filename.split('/').at(-1).split('.')[0] + '\\n')
${body}
console.log('ok 1\\n1..1')`
const WAITS = `if (!existsSync('state/go')) {
  appendFileSync('state/pid', String(process.pid))
  await new Promise((resolve) => setTimeout(resolve, 300_000))
}`
const FAILS_ONCE = `if (!existsSync('state/go')) {
  console.log('not ok 1 - the sum is right\\n1..1')
  process.exit(1)
}`

function projectOf(t: Test, files: Record<string, string>) {
  const cwd = t.testdir({ state: {} })
  const write = (more: Record<string, string>): string => writeFiles(cwd, more)
  write({
    '.gitignore': 'state/\nnode_modules\n.tap/\n',
    'package.json': '{ "type": "module" }',
    ...files,
  })
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'))
  execFileSync('git', ['init', '--quiet'], { cwd })
  const state = (name: string): string => join(cwd, 'state', name)
  const start = (args: readonly string[], { program = 'test/run/main.ts', env = {} } = {}) => {
    rmSync(state('runs'), { force: true })
    const child = spawn(process.execPath, [join(ROOT, program), ...args], {
      cwd,
      env: cleanEnv({ ARIES_TEST_RECORD: state('record'), ...env }),
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    leash(child)
    const ended = Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)]).then(
      ([[code], stdout, stderr]) => {
        const runs = existsSync(state('runs')) ? readFileSync(state('runs'), 'utf8') : ''
        return { code, stdout, stderr, ran: runs.split('\n').filter(Boolean) }
      },
    )
    return { child, ended }
  }
  return {
    write,
    state,
    start,
    run: (...args: string[]) => start(args.length > 0 ? args : ['test/']).ended,
    async waitingPid(): Promise<number> {
      await until('a test waits', () => Number(readFileSync(state('pid'), 'utf8')) > 0)
      return Number(readFileSync(state('pid'), 'utf8'))
    },
  }
}

/** A process without a parent may stay a zombie in a container. */
const hasEnded = (pid: number): boolean =>
  !existsSync(`/proc/${pid}`) || /\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))

t.setTimeout(240_000)

t.test('a run that is killed goes on with the units that have not passed', async (t) => {
  const project = projectOf(t, {
    'test/a.test.ts': testOf(ALONE),
    'test/b.test.ts': testOf(`${ALONE}\n${WAITS}`),
    'test/c.test.ts': testOf(ALONE),
  })
  const { child, ended } = project.start(['test/'])
  const pid = await project.waitingPid()
  child.kill('SIGKILL')
  t.same((await ended).ran, ['a', 'b'])
  await t.resolves(
    until('it ends', () => hasEnded(pid)),
    'the running test ends with the run',
  )
  appendFileSync(project.state('record/verdicts.jsonl'), '\n{"unit":"test/c.te')
  project.write({ 'state/go': '' })
  t.has(await project.run(), { code: 0, ran: ['b', 'c'] }, 'a torn line of the record does no harm')
  const third = await project.run()
  t.same([third.code, third.ran], [0, []])
  t.match(third.stdout, '3 passed, 0 failed, 0 skipped, 0 left')
  t.same(
    (await project.run('test/', '--again')).ran,
    ['a', 'b', 'c'],
    'the oldest verdict is first',
  )
})

t.test('a unit runs again when one of its inputs has changed', async (t) => {
  const project = projectOf(t, {
    'test/plain.test.ts': testOf(),
    'test/reader.test.ts': testOf("import './pages.ts'"),
    'test/pages.ts': `export const PAGE = '${MANUAL}/guide.txt'`,
  })
  const ranAfter = async (files: Record<string, string>): Promise<string[]> => {
    project.write(files)
    return (await project.run()).ran.toSorted()
  }
  const both = ['plain', 'reader']
  t.same(await ranAfter({}), both)
  t.same(
    await ranAfter({ [`${MANUAL}/guide.txt`]: 'new' }),
    ['reader'],
    'the manual counts for its readers',
  )
  t.same(await ranAfter({ 'test/plain.test.ts': testOf('// new') }), ['plain'])
  t.same(await ranAfter({ 'test/plain.test.ts': testOf() }), [], 'the earlier content has passed')
  for (const file of ['src/main.ts', 'package-lock.json', 'test/helpers/any.ts']) {
    t.same(await ranAfter({ [file]: 'new' }), both, file)
  }
  const { ran } = await project.start(['test/'], { env: { ARIES_TEST_HOSTS: '2' } }).ended
  t.same(ran.toSorted(), both, 'a variable that changes the tests')
})

t.test('a pass does not count if an input was written during the run', async (t) => {
  const edits = ";(await import('node:fs')).writeFileSync('src/main.ts', 'same')"
  const project = projectOf(t, { 'src/main.ts': 'same', 'test/a.test.ts': testOf(edits) })
  t.match(await project.run(), { code: 2, stdout: 'inputs have changed during the run' })
  t.same((await project.run()).ran, ['a'])
})

t.test('a failure runs first, and stays on record after a pass', async (t) => {
  const project = projectOf(t, {
    'test/a.test.ts': testOf(ALONE),
    'test/b.test.ts': testOf(`${ALONE}\n${FAILS_ONCE}`),
  })
  t.match(await project.run(), {
    code: 1,
    stdout: /failed .* test\/b\.test\.ts\n.*the sum is right/,
  })
  project.write({ 'state/go': '', 'test/a.test.ts': testOf(`${ALONE} `) })
  const second = await project.run()
  t.same([second.code, second.ran], [0, ['b', 'a']])
  t.match(second.stdout, /later passed with the same inputs.*\n.* test\/b\.test\.ts/)
  const failure = JSON.parse((await project.run('--failures', '--json')).stdout)
  t.match(failure, { unit: 'test/b.test.ts', outcome: 'failed', seconds: Number })
  t.match(readFileSync(failure.log, 'utf8'), 'not ok 1 - the sum is right')
})

t.test('the record has the error of a file that throws before its first test', async (t) => {
  const project = projectOf(t, {
    'test/a.test.ts': "import 'tap'\nthrow new Error('the cluster has not started')",
  })
  t.match(await project.run(), { code: 1, stderr: 'the cluster has not started' })
  const failure = JSON.parse((await project.run('--failures', '--json')).stdout)
  t.match(readFileSync(failure.log, 'utf8'), 'Error: the cluster has not started')
})

t.test('a skipped test, a silent file and a crash after the last test are no passes', async (t) => {
  const project = projectOf(t, {
    'test/skips.test.ts': "console.log('ok 1\\nok 2 # SKIP needs root\\n1..2')",
    'test/silent.test.ts': '',
    'test/crashes.test.ts': testOf('process.exitCode = 3'),
  })
  t.match(await project.run('test/skips'), { code: 2, stdout: 'needs root' })
  const { code, stdout } = await project.run()
  t.equal(code, 1)
  t.match(stdout, /^Running 3 units/)
  t.match(stdout, '0 passed, 1 failed, 2 skipped')
})

t.test('each file of a shared process gets a verdict of its own', async (t) => {
  const tapTest = (rest: string): string =>
    `import t from 'tap'\nt.test('it', async (t) => ${rest})`
  const project = projectOf(t, {
    'test/admin/a.test.ts': tapTest("t.test('inner', { skip: 'needs root' }, () => {})"),
    'test/admin/b.test.ts': tapTest('t.ok(true)'),
    'test/admin/c.test.ts': tapTest('t.ok(true)'),
    'test/admin/d.test.ts': tapTest('t.ok(true)'),
  })
  const outcomes = async (): Promise<string[]> =>
    (await project.run('test/admin', '--again', '--json')).stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
      .map(({ unit, outcome }) => `${unit.slice(11, 12)} ${outcome}`)
      .toSorted()
  t.same(await outcomes(), ['a skipped', 'b passed', 'c passed', 'd passed'])
  project.write({ 'test/admin/c.test.ts': tapTest('t.ok(false)') })
  t.same(await outcomes(), ['a unclear', 'b unclear', 'c failed', 'd unclear'])
  t.match(
    (await project.run('test/admin/b', '--list')).stdout,
    /^unclear/,
    'its earlier pass is gone',
  )
  const late =
    "t.ok(process.once('beforeExit', () => setImmediate(() => { throw new Error('late') })))"
  project.write({ 'test/admin/c.test.ts': tapTest(late) })
  t.same(await outcomes(), ['a failed', 'b failed', 'c failed', 'd failed'], 'a file throws late')
  project.write({
    'test/admin/c.test.ts': tapTest("t.ok(process.on('exit', () => process.exit(3)))"),
  })
  t.same(await outcomes(), ['a failed', 'b failed', 'c failed', 'd failed'], 'the process fails')
})

t.test('the time limit stops the running unit, which then comes last', async (t) => {
  const project = projectOf(t, {
    'test/a.test.ts': testOf(`${ALONE}\n${WAITS}`),
    'test/b.test.ts': testOf(ALONE),
  })
  const first = await project.run('test/', '--time-limit', '10s')
  t.match(first, { code: 2, stdout: '0 passed, 0 failed, 0 skipped, 2 left' })
  const pid = await project.waitingPid()
  await t.resolves(
    until('it ends', () => hasEnded(pid)),
    'the running test ends with the run',
  )
  project.write({ 'state/go': '' })
  t.same((await project.run()).ran, ['b', 'a'])
})

t.test('the full run does not repeat `npm test`, which repeats itself', async (t) => {
  const project = projectOf(t, { 'test/a.test.ts': testOf(), 'test/b.long.test.ts': testOf() })
  const quick = () => project.start([], { program: 'test/all.ts' }).ended
  t.same((await quick()).ran, ['a'])
  t.same((await project.run()).ran, ['b'])
  t.same((await quick()).ran, ['a'])
})

t.test('a wrong argument runs nothing', async (t) => {
  const project = projectOf(t, { 'test/a.test.ts': testOf() })
  const unknown = await project.run('test/a', 'test/none')
  t.match(unknown, { code: 1, stderr: 'no unit is named like "test/none"', ran: { length: 0 } })
  t.match(await project.run('--time-limit', '20'), { code: 1, stderr: 'with its unit' })
})
