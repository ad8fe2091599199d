import { AriesError } from '../../base/errors.ts'
import { folderProblem } from '../../base/files.ts'

/** Node's types lack this function. */
interface WithGroups {
  initgroups(user: string, group: string): void
}

/** Gives up the rights of root for good. The user's group has its name. Returns false if this process is not root. */
export function becomeUser(user: string): boolean {
  if (process.getuid?.() !== 0) return false
  const withGroups = process as unknown as WithGroups
  try {
    withGroups.initgroups(user, user)
    process.setgid!(user)
    process.setuid!(user)
    // On a hardened machine, each login has a temporary folder that no other user can enter.
    for (const name of ['TMPDIR', 'TMP', 'TEMP']) {
      const folder = process.env[name]
      if (folder && folderProblem(folder)) delete process.env[name]
    }
    return true
  } catch (error) {
    const why = (error as Error).message
    throw new AriesError(
      'ARIES_E_CONFIG',
      `cannot switch to ${user}, the user of the service: ${why}`,
    )
  }
}
