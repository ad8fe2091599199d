/** `npm run test:promises`: tries what each release promised on today's code. See docs/internals/compatibility.md. */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import type { Test } from 'tap'
import { temporary } from '../helpers/temporary.ts'
import { chooseTests } from './choice.ts'
import { checkClients } from './client.ts'
import { NOT_QUICK } from './exceptions.ts'
import { checkNames } from './names.ts'
import { checkGraft, graft, runOldTest } from './old-tests.ts'
import {
  buildRelease,
  buildToday,
  isSince,
  linkPackages,
  missingReleases,
  RELEASES,
  type Release,
} from './releases.ts'
import { checkStoredData, STORES } from './stored-data.ts'
import { checkTypes } from './types.ts'
import { checkUpgrade } from './upgrade.ts'
import { listedChecks } from './verdict.ts'

/** Clusters keep the cores busy. With more at a time, members seem dead to each other. */
const JOBS = 3
/** An old test has 600 s, and reports by itself where it hangs. */
const CHECK_TIMEOUT_MS = 900_000

interface Check {
  readonly name: string
  readonly isQuick?: boolean
  readonly run: (t: Test) => Promise<void> | void
}

const program = new Command('test:promises')
  .description(
    "Try the names, types, stored data, clients and tests of each release on today's code.",
  )
  .argument('[text...]', 'run only the checks whose names contain one of these')
  .option(
    '--quick',
    'run the part that fits into CI: of the old tests only short ones without races',
  )
  .option('--list', 'print the names of the checks, and run none')
  .parse()
const options = program.opts<{ quick?: true; list?: true }>()

const missing = missingReleases().map(({ version, commit }) => `${version} (${commit})`)
if (missing.length > 0) {
  program.error(
    `git does not have the releases ${missing.join(', ')}. Use a whole clone: \`git fetch --unshallow\``,
  )
}

Object.assign(process.env, temporary())
// As in `test/all.ts`.
process.env['ARIES_WARM_UP'] ??= 'off'
const work = realpathSync(mkdtempSync(join(tmpdir(), 'aries-promises-')))
process.on('exit', () => rmSync(work, { recursive: true, force: true, maxRetries: 5 }))
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
linkPackages(work)
process.env['NODE_COMPILE_CACHE'] = join(work, 'node_modules/.cache/aries')
process.env['PATH'] = `${join(work, 'node_modules/.bin')}:${process.env['PATH']}`

console.error(`building today's code and ${RELEASES.length} releases`)
const [today, ...releases] = await Promise.all([
  buildToday(work),
  ...RELEASES.map((listed) => buildRelease(work, listed)),
])
const tests = chooseTests(releases)
/** A release is checked out for its tests only when one of them runs. */
const grafts = new Map<Release, Promise<void>>()
function grafted(release: Release): Promise<void> {
  if (!grafts.has(release)) grafts.set(release, graft(release, today, tests))
  return grafts.get(release)!
}
const isFirstOrLast = (release: Release): boolean =>
  release === releases[0] || release === releases.at(-1)
/** So that CI does not take longer with each release. */
const isQuickRelease = (release: Release): boolean =>
  release === releases[0] || !isSince(release, '0.4.0')

const checks: Check[] = [
  { name: 'names', run: (t) => checkNames(t, releases, today) },
  { name: 'clients', run: (t) => checkClients(t, releases, today) },
  {
    name: 'upgrade in place',
    run: (t) => checkUpgrade(t, releases[0]!, today, { warmsUp: !options.quick }),
  },
  ...releases.flatMap((release): Check[] => [
    {
      name: `${release.version} types`,
      isQuick: isQuickRelease(release),
      run: (t) => checkTypes(t, release, today),
    },
    {
      name: `${release.version} runs today's code`,
      isQuick: tests.some((test) => test.isQuick && test.release === release),
      run: (t) => grafted(release).then(() => checkGraft(t, release, today)),
    },
    ...STORES.map((store) => ({
      name: `${release.version} data in ${store}`,
      isQuick: store === 'SQLite' ? isQuickRelease(release) : isFirstOrLast(release),
      run: (t: Test) => checkStoredData(t, release, today, store),
    })),
  ]),
  ...tests.map((test) => ({
    name: test.name,
    isQuick: test.isQuick && !(test.name in NOT_QUICK),
    run: (t: Test) => grafted(test.release).then(() => runOldTest(t, test)),
  })),
]
const chosen = checks
  .filter(({ isQuick = true }) => isQuick || !options.quick)
  .filter(({ name }) => program.args.length === 0 || program.args.some((s) => name.includes(s)))
if (chosen.length === 0) program.error('no check has such a name: see --list')

if (options.list) for (const { name } of chosen) console.log(name)
else {
  const { default: t } = await import('tap')
  t.jobs = JOBS
  t.setTimeout(0)
  const names = new Set(checks.map(({ name }) => name))
  const unknown = [...listedChecks, ...Object.keys(NOT_QUICK)].filter((name) => !names.has(name))
  t.same(unknown, [], 'each check that exceptions.ts names exists')
  for (const { name, run } of chosen) {
    void t.test(name, { timeout: CHECK_TIMEOUT_MS, buffered: true }, async (t) => run(t))
  }
}
