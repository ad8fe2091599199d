/** Keeps an upgrade from taking the working directory from the tasks and workers of a running 0.9.0. */
import { buffer } from 'node:stream/consumers'
import { decodeText } from '../../base/text.ts'
import { ConfigDocument } from '../../config/document.ts'
import { isProjectFile } from '../../config/project.ts'
import { Problems } from '../../config/text/problems.ts'
import { type Manifest, refuse } from '../shared/manifest.ts'
import { usesMemberDirectory } from '../shared/member-directory.ts'
import { StepClient } from '../shared/steps.ts'
import type { Access } from './commands.ts'

/** Throws `ARIES_E_RELEASE_REFUSED` with the upgrade step. `oldNodes`: those that run the release on 0.9.0. */
export async function checkUpgrade(
  { admin, keys }: Access,
  release: string,
  oldNodes: readonly string[],
): Promise<void> {
  const client = new StepClient({ address: admin }, keys)
  try {
    // This step finds the key that the member has.
    await client.call('state', {})
    const { config, entries } = await client.read<Manifest>(client.stream('manifest', { release }))
    if (isProjectFile(config)) return
    const wanted = JSON.stringify([entries.findIndex(([path]) => path === config)])
    const text = decodeText(await buffer(await client.stream('send', { release }, wanted)))
    const problems = new Problems(config)
    const document = ConfigDocument.parse(config, text, undefined, problems)
    if (!document) throw problems.toError()
    if (usesMemberDirectory(document))
      refuse(
        `nothing was restarted, because the tasks and workers of release ${release} would get another working directory on ${oldNodes.join(', ')}: their release, which is read-only. First follow upgrade step 1 of 0.10.0 in CHANGELOG.md: list the folders that they write to in \`push.linkedFolders\`, write \`edition: 2\` without a variable, remove \`push.workingDirectory\`, and push`,
      )
  } finally {
    client.close()
  }
}
