/** The code of a project serves its assets, and does not know the files of Aries. So they must be ignored, or lie elsewhere. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { decodeText } from '../base/text.ts'
import type { ConfigDocument } from './document.ts'
import { privatePathsOf } from './private-paths.ts'
import { PROJECT_SETTING } from './project.ts'
import type { Config } from './schema.ts'
import { sqliteFile } from './store.ts'
import { formatFile } from './text/problems.ts'

export async function checkProjectAssets(document: ConfigDocument, config: Config): Promise<void> {
  const { project } = config
  const folder = project?.assets?.directory
  if (project === undefined || folder === undefined) return
  const { files, folders } = privatePathsOf(config)
  // `..` counts as hidden, too. The project's own files are served as at Cloudflare.
  const servedOf = (paths: readonly string[]): string[] =>
    paths
      .filter((path) => !project.files.includes(path))
      .filter((path) => !path.endsWith('.yaml') || existsSync(path))
      .map((path) => relative(folder, path))
      .filter((name) => name !== '' && !/(?:^|\/)\./.test(name))
  const served = [...servedOf(files), ...servedOf(folders).map((name) => `${name}/`)]
  if (served.length === 0) return
  const list = join(folder, '.assetsignore')
  const { default: ignore } = await import('ignore')
  const rules = ignore({ ignorecase: false }).add(await readFile(list).then(decodeText, () => ''))
  // A log has rotations, and a store has companions.
  const growing = servedOf([config.accessLog?.file ?? folder, sqliteFile(config.store) ?? folder])
  const lines = served
    .filter(
      (name) => !rules.ignores(name) || (growing.includes(name) && !rules.ignores(`${name}-1`)),
    )
    .map((name) => `\`/${name}${name.endsWith('/') ? '' : '*'}\``)
  if (lines.length === 0) return
  document.addUnlessStored(
    [PROJECT_SETTING],
    `would serve files of Aries itself as assets; give the assets a folder of their own, or add ${lines.join(', ')} to ${formatFile(list)}`,
  )
}
