import { mkdirSync, rmSync, globSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { archiveOf, pack, STORES } from './archives.ts'
import { built } from './builds.ts'
import { writePushedReleases } from './pushed-releases.ts'
import { copyRelease, isSince, RELEASES } from './releases.ts'
import { writeData } from './stored-data.ts'
import { prepareWork } from './work.ts'
t.setTimeout(0)
const work = prepareWork()
for (const listed of RELEASES) {
  if (process.argv.length > 2 && !process.argv.includes(listed.version)) continue
  if (existsSync(archiveOf(listed.version))) continue
  await t.test(listed.version, { timeout: 500_000 }, async (t) => {
    const release = await copyRelease(work, listed)
    await built(release)
    const top = join(work, `written-${listed.version}`)
    const one = (name: string, fn: any, store: string, settings: object) => t.test(name, { timeout: 200_000 }, (t) => {
      mkdirSync(join(top, name), { recursive: true })
      return fn(t, release, join(top, name), store, settings)
    })
    const v = listed.version
    for (const store of STORES) for (const [suffix, settings] of [['', {}], ...(isSince(v, '0.8.0') ? [[' with edition 2', { edition: 2 }]] : [])] as any) {
      await one(`data in ${store}${suffix}`, writeData, store, settings)
      if (isSince(v, '0.7.0')) await one(`pushed releases in ${store}${suffix}`, writePushedReleases, store, settings)
    }
    if (isSince(v, '0.8.0')) await one('pushed releases in SQLite with retired settings', writePushedReleases, 'SQLite', { edition: 1, push: { rollout: 'serial', missingFiles: 'warn', workingDirectory: 'member' } })
    for (const each of globSync('* project', { cwd: top })) rmSync(join(top, each), { recursive: true })
    if (t.passing()) pack(v, top)
  })
}
