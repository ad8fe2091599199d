/** Finds out whether a release is stored data of 0.7.0 to 0.9.0 whose code had another working directory then. */
import { ConfigDocument } from '../../config/document.ts'
import { currentEnvironment } from '../../config/environment.ts'
import { Problems } from '../../config/text/problems.ts'
import { usesMemberDirectory } from '../shared/member-directory.ts'
import type { Summary } from './disk.ts'

/** `file`: the configuration in the release. */
export async function hasLostDirectory(summary: Summary, file: string): Promise<boolean> {
  if (summary.worksInRelease) return false
  const document = await ConfigDocument.read(file, await currentEnvironment(), new Problems(file))
  return document !== undefined && usesMemberDirectory(document)
}
