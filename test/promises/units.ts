/** The promises of Aries, as units that try them on today's code. See docs/internals/compatibility.md. */
import { join } from 'node:path'
import type { Test } from 'tap'
import type { Area } from '../run/inputs.ts'
import { type Unit, unitsOf } from '../run/units.ts'
import { archivedVersions, unpack } from './archives.ts'
import { checkBackup } from './backups.ts'
import { built } from './builds.ts'
import { removeRetiredSteps } from './changelog.ts'
import { checkClient } from './client.ts'
import { checkNames } from './names.ts'
import { checkPushedReleases } from './pushed-releases.ts'
import { type Build, copyLastRelease, copyToday, hasLastRelease, LAST_RELEASE } from './releases.ts'
import { checkData } from './stored-data.ts'
import { checkTypes } from './types.ts'
import { checkUpgrade, UPGRADES } from './upgrade.ts'
import { prepareWork } from './work.ts'

const TIMEOUT_S = 900
/** These tests of the manual also try the guides of the last release. */
const GUIDE_TESTS = {
  guides: 'test/docs/guides.long.test.ts',
  examples: 'test/docs/examples.test.ts',
}
/** By the first word of a folder in an archive. */
const CHECKS_OF_DATA = { data: checkData, pushed: checkPushedReleases, backup: checkBackup }

interface Promised {
  readonly name: string
  readonly reads?: readonly Area[]
  /** Whose programs or declarations it needs. */
  readonly builds?: readonly Build[]
  readonly run: (t: Test) => Promise<void> | void
}

export function whyNoPromises(): string | undefined {
  if (hasLastRelease()) return undefined
  const { version, commit } = LAST_RELEASE
  return `git does not have the release ${version} (${commit}). Use a whole clone: \`git fetch --unshallow\``
}

export async function promiseUnits(): Promise<Unit[]> {
  const work = prepareWork()
  const today = copyToday(work)
  const last = await copyLastRelease(work)
  removeRetiredSteps(last)
  const builds = [last, today]

  const promises: Promised[] = [
    ...Object.entries(UPGRADES).map(
      ([name, options]): Promised => ({
        name,
        builds,
        reads: ['benchmarks'],
        run: (t) => checkUpgrade(t, last, today, options),
      }),
    ),
    { name: 'names', reads: ['manual'], run: (t) => checkNames(t, last, today) },
    { name: 'types', builds, reads: ['manual'], run: (t) => checkTypes(t, last, today) },
    { name: 'client', builds, run: (t) => checkClient(t, last, today) },
    ...archivedVersions().flatMap((version) => promisesOfData(work, version, today)),
  ]
  const checks = promises.map(
    ({ name, reads = [], builds = [], run }): Unit => ({
      name: `promises/${name}`,
      runsAlone: false,
      timeoutS: TIMEOUT_S,
      reads: ['promises', ...reads],
      async run(t) {
        await Promise.all(builds.map(built))
        await run(t)
      },
    }),
  )
  const guides = Object.entries(GUIDE_TESTS).flatMap(([name, file]) =>
    unitsOf([file]).map(
      (unit): Unit => ({
        ...unit,
        name: `promises/${name}`,
        args: ['--guides-of', last.folder],
        reads: [...unit.reads, 'promises', 'manual'],
      }),
    ),
  )
  return [...checks, ...guides]
}

function promisesOfData(work: string, version: string, today: Build): Promised[] {
  const folder = join(work, `written-${version}`)
  return unpack(version, folder).map((name) => {
    const check = CHECKS_OF_DATA[name.split(' ')[0] as keyof typeof CHECKS_OF_DATA]
    return {
      name: `${version} ${name}`,
      builds: [today],
      run: (t) => check(t, today, join(folder, name), version),
    }
  })
}
