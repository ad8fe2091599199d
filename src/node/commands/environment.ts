/** The variables of a program that a node runs as it is. */
import { delimiter, dirname, join } from 'node:path'
import { environmentForCode, isFromEnvironmentFile } from '../../config/environment.ts'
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
  {
    codeStart,
    secretVariables = [],
    variables,
  }: Pick<Config, 'codeStart' | 'secretVariables' | 'variables'>,
  { name, cwd, env: own }: Pick<CommandConfig, 'name' | 'cwd' | 'env'>,
): NodeJS.ProcessEnv {
  const env = environmentForCode({ ...codeStart, cwd })
  for (const each of [...NAMED_SECRETS, ...secretVariables, NOTIFY_SOCKET]) delete env[each]
  Object.assign(env, variables?.values)
  const packages = join(cwd, 'node_modules/.bin')
  const node = dirname(process.execPath)
  const path = (own?.['PATH'] ?? env['PATH'] ?? USUAL_PATH).split(delimiter)
  // Nothing gets ahead of the folders that the owner has written down, and /usr/bin keeps its place among the others.
  const isWritten = isFromEnvironmentFile('PATH') || variables?.values['PATH'] !== undefined
  const mayLead = own?.['PATH'] ? [] : isWritten ? [packages] : [packages, node]
  const first = mayLead.filter((folder) => !path.includes(folder))
  const folders = new Set([...first, ...path, packages, node])
  return { ...env, ...own, PATH: [...folders].join(delimiter), [IN_COMMAND]: name }
}
