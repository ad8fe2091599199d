/** `npm run test:promises`: tries what each release promised on today's code. See docs/internals/compatibility.md. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import type { Test } from 'tap'
import { temporary } from '../helpers/temporary.ts'
import { built } from './builds.ts'
import { chooseTests } from './choice.ts'
import { checkClients } from './client.ts'
import { NOT_QUICK } from './exceptions.ts'
import { checkNames } from './names.ts'
import { checkGraft, graft, runOldTest } from './old-tests.ts'
import { checkPatches } from './patches.ts'
import { checkPushedReleases } from './pushed-releases.ts'
import {
  copyRelease,
  copyToday,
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
  readonly runsAlone?: boolean
  /** The release whose programs or declarations it needs. */
  readonly builds?: Release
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
process.on('exit', () => {
  // The folders of pushed releases are read-only.
  spawnSync('chmod', ['-R', 'u+w', work])
  rmSync(work, { recursive: true, force: true, maxRetries: 5 })
})
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
linkPackages(work)
process.env['NODE_COMPILE_CACHE'] = join(work, 'node_modules/.cache/aries')
process.env['PATH'] = `${join(work, 'node_modules/.bin')}:${process.env['PATH']}`

const today = copyToday(work)
// The build runs while the tests are chosen. If it fails, the checks that wait for it say so.
if (!options.list) built(today).catch(() => undefined)
const releases = await Promise.all(RELEASES.map((listed) => copyRelease(work, listed)))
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
  // It takes long, and its release is built while the next checks wait for today's build.
  {
    name: 'upgrade in place',
    builds: releases[0]!,
    run: (t) => checkUpgrade(t, releases[0]!, today, { warmsUp: !options.quick }),
  },
  { name: 'names', run: (t) => checkNames(t, releases, today) },
  { name: 'patches', run: (t) => checkPatches(t, releases) },
  { name: 'clients', run: (t) => checkClients(t, releases, today) },
  ...releases.flatMap((release): Check[] => [
    {
      name: `${release.version} types`,
      isQuick: isQuickRelease(release),
      builds: release,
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
      builds: release,
      run: (t: Test) => checkStoredData(t, release, today, store),
    })),
    ...(isSince(release, '0.7.0') ? STORES : []).map((store) => ({
      name: `${release.version} pushed releases in ${store}`,
      isQuick: store === 'SQLite' && isQuickRelease(release),
      builds: release,
      run: (t: Test) => checkPushedReleases(t, release, today, store),
    })),
  ]),
  ...tests.map((test) => ({
    name: test.name,
    isQuick: test.isQuick && !(test.name in NOT_QUICK),
    runsAlone: test.runsAlone,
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
  const start = ({ name, builds, run }: Check): Promise<unknown> =>
    t.test(name, { timeout: CHECK_TIMEOUT_MS, buffered: true }, async (t) => {
      await Promise.all([built(today), builds && built(builds)])
      await run(t)
    })
  await Promise.all(chosen.filter(({ runsAlone }) => !runsAlone).map(start))
  for (const check of chosen.filter(({ runsAlone }) => runsAlone)) await start(check)
}
