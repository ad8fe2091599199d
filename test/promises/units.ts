/** The promises of each release, as units that try them on today's code. See docs/internals/compatibility.md. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, realpathSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Test } from 'tap'
import { isAlive } from '../helpers/exit.ts'
import { temporary } from '../helpers/temporary.ts'
import type { Area } from '../run/inputs.ts'
import type { Check } from '../run/units.ts'
import { built } from './builds.ts'
import { checkClient } from './client.ts'
import { checkNames } from './names.ts'
import { checkPushedReleases } from './pushed-releases.ts'
import {
  type Build,
  copyRelease,
  copyToday,
  editionsOf,
  isSince,
  linkPackages,
  missingReleases,
  RELEASES,
  type Release,
} from './releases.ts'
import { checkStoredData, STORES } from './stored-data.ts'
import { checkTypes } from './types.ts'
import { checkUpgrade } from './upgrade.ts'

const TIMEOUT_S = 900

interface Promised {
  readonly name: string
  readonly runsAlone?: boolean
  readonly reads?: readonly Area[]
  /** Whose programs or declarations it needs. */
  readonly builds?: readonly Build[]
  readonly run: (t: Test) => Promise<void> | void
}

export function whyNoPromises(): string | undefined {
  const missing = missingReleases().map(({ version, commit }) => `${version} (${commit})`)
  if (missing.length === 0) return undefined
  return `git does not have the releases ${missing.join(', ')}. Use a whole clone: \`git fetch --unshallow\``
}

function remove(work: string): void {
  // The folders of pushed releases are read-only.
  spawnSync('chmod', ['-R', 'u+w', work])
  rmSync(work, { recursive: true, force: true, maxRetries: 5 })
}

/** Makes the folder for the copies, which lasts as long as this process, and the environment of their programs. */
function prepareWork(): string {
  Object.assign(process.env, temporary())
  // As for test files.
  process.env['ARIES_WARM_UP'] ??= 'off'
  // A run that is killed leaves its folder, which takes memory.
  for (const name of readdirSync(tmpdir())) {
    const pid = /^aries-promises-(\d+)-/.exec(name)?.[1]
    const path = join(tmpdir(), name)
    if (pid === undefined || isAlive(Number(pid))) continue
    // Another run may have been faster.
    if (statSync(path, { throwIfNoEntry: false })?.uid === process.getuid?.()) remove(path)
  }
  const work = realpathSync(mkdtempSync(join(tmpdir(), `aries-promises-${process.pid}-`)))
  process.on('exit', () => remove(work))
  linkPackages(work)
  process.env['NODE_COMPILE_CACHE'] = join(work, 'node_modules/.cache/aries')
  process.env['PATH'] = `${join(work, 'node_modules/.bin')}:${process.env['PATH']}`
  return work
}

export async function promiseUnits(): Promise<Check[]> {
  const work = prepareWork()
  const today = copyToday(work)
  const releases = await Promise.all(RELEASES.map((listed) => copyRelease(work, listed)))
  const last = releases[0]!

  const promises: Promised[] = [
    ...editionsOf(last).map(({ edition, suffix }) => ({
      name: `upgrade in place${suffix}`,
      builds: [last, today],
      reads: ['benchmarks'] as const,
      run: (t: Test) => checkUpgrade(t, last, today, { edition }),
    })),
    {
      name: 'upgrade of pushed releases',
      builds: [last, today],
      reads: ['benchmarks'],
      run: (t) => checkUpgrade(t, last, today, { edition: 2, isPushed: true }),
    },
    { name: 'names', reads: ['manual'], run: (t) => checkNames(t, last, today) },
    {
      name: 'types',
      builds: [last, today],
      reads: ['manual'],
      run: (t) => checkTypes(t, last, today),
    },
    { name: 'client', builds: [last, today], run: (t) => checkClient(t, last, today) },
    ...releases.flatMap((release) => promisesOf(release, today)),
  ]
  return promises.map(({ name, runsAlone = false, reads = [], builds = [], run }) => ({
    name: `promises/${name}`,
    runsAlone,
    timeoutS: TIMEOUT_S,
    reads: ['promises', ...reads],
    async run(t) {
      await Promise.all(builds.map(built))
      await run(t)
    },
  }))
}

/** What it has stored. */
function promisesOf(release: Release, today: Build): Promised[] {
  const { version } = release
  const builds = [release, today]
  return STORES.flatMap((store) =>
    editionsOf(release).flatMap(({ edition, suffix }): Promised[] => {
      const data = {
        name: `${version} data in ${store}${suffix}`,
        builds,
        run: (t: Test) => checkStoredData(t, release, today, { store, edition }),
      }
      const pushed = {
        name: `${version} pushed releases in ${store}${suffix}`,
        builds,
        run: (t: Test) => checkPushedReleases(t, release, today, { store, edition }),
      }
      return isSince(release, '0.7.0') ? [data, pushed] : [data]
    }),
  )
}
