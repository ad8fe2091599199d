import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { neededReleases, releasesOf } from '../shared/ledger.ts'
import { RECORD_ENDING, ReleaseFolder } from './folder.ts'

/** The paths below `machineFolder` with which another machine serves the accepted release, and can roll it back once. */
export async function neededFiles(machineFolder: string): Promise<string[]> {
  const folder = new ReleaseFolder(join(machineFolder, 'releases'))
  const { ledger, local } = await folder.record()
  const ofMembers = (await readdir(folder.path)).filter(
    (name) => name.endsWith(RECORD_ENDING) || name.endsWith('.current'),
  )
  const ofReleases = [...new Set([...releasesOf(local), ...neededReleases(ledger)])]
    .filter((release) => folder.has(release))
    .flatMap((release) => [`${release}.manifest`, `${release}.summary`, release])
  return [...ofMembers, ...ofReleases].map((name) => join('releases', name))
}
