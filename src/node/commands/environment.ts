/** The variables of a program that a node runs as it is. */
import { delimiter, dirname, join } from 'node:path'
import { environmentForCode } from '../../config/environment.ts'
import { IN_COMMAND } from '../../config/running.ts'
import type { CommandConfig } from '../../config/schema/command.ts'
import type { Config } from '../../config/schema.ts'
import { NAMED_SECRETS } from '../../config/secret-variables.ts'

/** For a node that was started without a `PATH`. */
const USUAL_PATH = '/usr/local/bin:/usr/bin:/bin'
/** With this variable, a program would tell systemd that the node is ready or stops. */
const NOTIFY_SOCKET = 'NOTIFY_SOCKET'

/** Those of tasks, without Aries' own secrets. `node_modules/.bin` and the Node that runs Aries are on the `PATH`. */
export function commandEnvironment(
  { codeStart, secretVariables = [] }: Pick<Config, 'codeStart' | 'secretVariables'>,
  { name, cwd, env: own }: Pick<CommandConfig, 'name' | 'cwd' | 'env'>,
): NodeJS.ProcessEnv {
  const env = environmentForCode({ ...codeStart, cwd })
  for (const each of [...NAMED_SECRETS, ...secretVariables, NOTIFY_SOCKET]) delete env[each]
  const path = (own?.['PATH'] ?? env['PATH'] ?? USUAL_PATH).split(delimiter)
  // A folder such as /usr/bin must not get ahead of the folders that the operator has put before it.
  const first = [join(cwd, 'node_modules/.bin'), dirname(process.execPath)].filter(
    (folder) => !path.includes(folder),
  )
  return { ...env, ...own, PATH: [...first, ...path].join(delimiter), [IN_COMMAND]: name }
}
