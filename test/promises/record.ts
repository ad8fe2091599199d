/** `node test/promises/record.ts`: the checkout of a release writes its archive. See docs/internals/compatibility.md. */
import { existsSync, globSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { archiveOf, pack, STORES } from './archives.ts'
import { writeBackup } from './backups.ts'
import { built } from './builds.ts'
import { writePushedReleases } from './pushed-releases.ts'
import { copyToday } from './releases.ts'
import { writeData } from './stored-data.ts'
import { prepareWork } from './work.ts'

const WRITERS = { data: writeData, 'pushed releases': writePushedReleases, backup: writeBackup }

t.setTimeout(0)
const work = prepareWork()
const release = copyToday(work)
const archive = archiveOf(release.version)
if (existsSync(archive)) throw new Error(`${archive} exists, and must stay as it is`)
await built(release)

const written = join(work, 'written')
for (const store of STORES) {
  for (const [what, write] of Object.entries(WRITERS)) {
    const name = `${what} in ${store}`
    mkdirSync(join(written, name), { recursive: true })
    await t.test(name, { timeout: 600_000 }, (t) => write(t, release, join(written, name), store))
  }
}
for (const project of globSync(join(written, '* project'))) rmSync(project, { recursive: true })
if (t.passing()) pack(release.version, written)
