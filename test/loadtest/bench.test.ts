import { spawnSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { figureFiles } from '../../docs/results/pages/pages.ts'
import { PROGRAMS } from '../../loadtest/list.ts'
import { cpuColumns, formatTable, writeJson } from '../../loadtest/report.ts'
import { inRounds } from '../../loadtest/rounds.ts'

const ROOT = join(import.meta.dirname, '../..')

function bench(...args: string[]) {
  const { NODE_OPTIONS: _tap, ...env } = process.env
  const options = { cwd: ROOT, env, encoding: 'utf8' } as const
  return spawnSync(process.execPath, ['loadtest/main.ts', ...args], options)
}

t.test('the entry lists every benchmark, and refuses an unknown name', async (t) => {
  const { status, stdout } = bench()
  t.equal(status, 0)
  const files = readdirSync(join(ROOT, 'loadtest')).filter((file) => file.startsWith('bench-'))
  const scripts = readFileSync(join(ROOT, 'package.json'), 'utf8').matchAll(
    /loadtest\/main\.ts ([\w-]+)/g,
  )
  const names = [
    ...files.map((file) => file.slice(6, -3)),
    ...Array.from(scripts, ([, name]) => name),
  ]
  t.strictSame(
    names.filter((name) => !stdout.includes(`\n  ${name} `)),
    [],
  )
  t.strictSame(
    PROGRAMS.filter(({ file }) => !readdirSync(join(ROOT, 'loadtest')).includes(file)),
    [],
  )
  t.match(bench('frnot'), { status: 1, stderr: /no benchmark or check "frnot"[\s\S]*\n {2}front / })
})

t.test('the entry passes options on to the benchmark', async (t) => {
  t.match(bench('sizing', '--rounds', '0'), { status: 1, stderr: /--rounds.*whole number/ })
})

t.test('rounds become their median and spread, and their failures add up', async (t) => {
  const rows = await inRounds(3, async (round) => [
    { name: 'a', cpuUs: [30, 10, 11][round]!, userUs: 4, kernelUs: 7, errors: [0, 2, 0][round]! },
    { name: 'b', cpuUs: [5, Number.NaN, 6][round]!, userUs: 1, kernelUs: 4, errors: 0 },
  ])
  t.strictSame(rows, [
    { name: 'a', cpuUs: 11, userUs: 4, kernelUs: 7, errors: 2, spread: { cpuUs: [10, 30] } },
    { name: 'b', cpuUs: 5.5, userUs: 1, kernelUs: 4, errors: 0, spread: { cpuUs: [5, 6] } },
  ])
  t.match(
    formatTable(rows, cpuColumns('request')),
    /user +kernel\n.*\n11\.0 \(10\.0–30\.0\) +4\.0 +7\.0\n/,
  )
})

/** A copy of docs/figures, and the pages that it gives. */
function published(t: Test) {
  const folder = t.testdir()
  cpSync(join(ROOT, 'docs/figures'), folder, { recursive: true })
  const page = (name: string): string =>
    figureFiles(folder).find(({ file }) => file.endsWith(name))!.text
  const add = (name: string, rows: object[], more: object = {}): void => {
    const file = join(folder, `${name}-new.json`)
    writeJson(file, rows)
    const report = JSON.parse(readFileSync(file, 'utf8')) as object
    const origin = { command: `npm run bench -- ${name}`, date: '2999-01-01' }
    writeFileSync(file, JSON.stringify({ ...report, ...origin, ...more }))
  }
  return { folder, page, add }
}

t.test('a new file of --json changes the README and the pages', async (t) => {
  const { page, add } = published(t)
  add('peers', [{ key: 'manyPerSecond', aries: 5_432, spread: { aries: [4_321, 6_543] } }])
  const small = { case: 'small', proxy: 'aries', timesHaproxy: 77 }
  add('front', [small, { ...small, proxy: 'beside', timesHaproxy: 98_765 }], {
    setup: { beside: '0.1.0' },
  })
  const row = '1,000 objects | 5,400 (4,300–6,500) | – | – |'
  add('site', [{ proxy: 'Aries', memoryMb: 1_234 }, { proxy: 'Aries 0.1.0' }])
  t.match(page('README.md'), '| 1,234 MiB |')
  const comparison = page('comparison.md')
  t.match(comparison, row)
  t.match(comparison, 'HTTP/1.1 without TLS | 77.0 | HAProxy |')
  t.notMatch(comparison, /98,?765|0\.1\.0/, 'an earlier release is not published')
  t.match(
    comparison,
    /`npm run bench -- peers`; \d+ cores .*[\d.] µs for a system call.*2999-01-01/,
  )
})

t.test(
  'figures of a failed run or of another benchmark, and missing ones, are errors',
  async (t) => {
    const { folder, page, add } = published(t)
    add('sql', [], { faults: ['a write was lost'] })
    t.throws(() => page('README.md'), /sql-new\.json cannot be published: .*a write was lost/)
    add('sql', [], { command: 'npm run bench -- tasks' })
    t.throws(() => page('README.md'), /not from sql/)
    for (const file of readdirSync(folder)) if (file.startsWith('sql')) rmSync(join(folder, file))
    t.throws(() => page('README.md'), /sql\*\.json lack the case "1,000 keys"/)
  },
)
