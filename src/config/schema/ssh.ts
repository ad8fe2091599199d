/** The setting that names the machines of a project. */
import { z } from 'zod'
import { isSshDestination, SSH_DESTINATION_WORDS } from '../text/ssh-destination.ts'

const destination = z.string().refine(isSshDestination, SSH_DESTINATION_WORDS)

export const sshSchema = z
  .union([destination, z.array(destination).min(1).max(100)])
  .optional()
  .describe(
    'The machines through which commands reach the cluster, as `ssh` takes them: `user@host`, an alias, or `ssh://user@host:port`. Of a list, the first that answers is used (docs/reference/ssh.md). Absent: commands connect to the admin ports, and need the cluster key.',
  )
