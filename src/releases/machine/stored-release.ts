/** Finds out what a release that is stored data of 0.7.0 to 0.9.0 has done under its former defaults. */
import { ConfigDocument } from '../../config/document.ts'
import { currentEnvironment } from '../../config/environment.ts'
import { Problems } from '../../config/text/problems.ts'
import { hasFormerDefaults, usesMemberDirectory } from '../shared/member-directory.ts'
import type { Summary } from './disk.ts'

interface Past {
  /** Its tasks and workers have had another working directory. */
  readonly hasLostDirectory?: boolean
  /** It has withdrawn the assets of the releases before it, which must not become public again. */
  readonly hasKeptNoAssets?: boolean
}

/** `file`: the configuration in the release. */
export async function pastOf(summary: Summary, file: string): Promise<Past> {
  if (summary.worksInRelease) return {}
  const document = await ConfigDocument.read(file, await currentEnvironment(), new Problems(file))
  if (!document) return {}
  return {
    hasLostDirectory: usesMemberDirectory(document),
    hasKeptNoAssets:
      hasFormerDefaults(document) && !('keepAssetsMs' in Object(document.setting('push'))),
  }
}
