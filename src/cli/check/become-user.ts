import { AriesError } from '../../base/errors.ts'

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
    return true
  } catch (error) {
    const why = (error as Error).message
    throw new AriesError(
      'ARIES_E_CONFIG',
      `cannot switch to ${user}, the user of the service: ${why}`,
    )
  }
}
