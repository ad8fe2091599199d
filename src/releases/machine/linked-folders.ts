/** Checks and makes the folders of `push.linkedFolders` on a machine. Code writes into them, and fronts may serve them. */
import { mkdir, realpath } from 'node:fs/promises'
import { dirname, join, sep } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { folderProblem } from '../../base/files.ts'
import { environmentFile } from '../../config/environment.ts'
import type { Config } from '../../config/schema.ts'
import { refuse } from '../shared/manifest.ts'
import type { ReleaseFolder } from './folder.ts'
import type { Machine } from './machine.ts'

/** A mount of a linked folder may hang. */
const MAKE_MS_MAX = 2_000

/**
 * Throws `ARIES_E_RELEASE_REFUSED` if a folder has something of Aries' own. A folder that cannot be written gets only a
 * warning, because a broken disk must block neither a fix nor a rollback.
 */
export async function checkLinkedFolders(
  config: Config,
  { machine, folder: releases }: { readonly machine: Machine; readonly folder: ReleaseFolder },
  storeFile: string | undefined,
): Promise<string[]> {
  const { linkedFolders } = config.push
  if (linkedFolders.length === 0) return []
  const { linked = [] } = await releases.summaryOf(config.release!)
  if (linked.join() !== linkedFolders.join())
    refuse(
      'push.linkedFolders: the release has no links for these folders; use no variables there, and push again',
    )
  if (dirname(releases.path) !== (await realpath(machine.folder!)))
    refuse(
      `push.linkedFolders: ${machine.folder}/releases is a link to another place, so releases cannot link to the folders beside it; move all of \`releases.folder\` there`,
    )
  const own = {
    'the releases': releases.path,
    'the store': storeFile,
    'the cluster key': config.keyFile ?? environmentFile(),
    'the configuration of the machine': machine.file,
  }
  for (const name of linkedFolders) {
    const path = releases.linkedPathOf(name)
    const real = (await realPathOf(path)) + sep
    for (const [what, file] of Object.entries(own)) {
      const other = file && (await realPathOf(file)) + sep
      if (other && (other.startsWith(real) || real.startsWith(other)))
        refuse(
          `push.linkedFolders: ${name} is the place of ${what} on this machine; choose another folder`,
        )
    }
  }
  return linkedFolders.flatMap((name) => {
    const path = releases.linkedPathOf(name)
    const why = folderProblem(path)
    return why === undefined ? [] : `push.linkedFolders: ${path} cannot be used: ${why}`
  })
}

/** A failure must not keep a member from serving. The check of the next push names it. */
export async function makeLinkedFolders({ push }: Config, releases: ReleaseFolder): Promise<void> {
  const paths = push.linkedFolders.map((name) => releases.linkedPathOf(name))
  const made = Promise.allSettled(paths.map((path) => mkdir(path, { recursive: true })))
  await Promise.race([made, sleep(MAKE_MS_MAX, undefined, { ref: false })])
}

/** The file need not exist yet. */
function realPathOf(file: string): Promise<string> {
  return realpath(file).catch(async () =>
    join(await realPathOf(dirname(file)), file.slice(dirname(file).length)),
  )
}
