import { createLogger, type Logger } from '../../base/log.ts'
import { VERSION } from '../../base/version.ts'
import type { ChildSetup } from './child-ipc.ts'

/**
 * The log of a process that a node starts. Ends the process if the node has another version of Aries, because their
 * messages differ: after an install, that is so until the node is restarted.
 */
export function childLog(role: 'host' | 'pool', { node, version, logLevel }: ChildSetup): Logger {
  const log = createLogger({ role, id: node }, logLevel)
  if (version === VERSION) return log
  log.fatal(
    `Aries ${VERSION} is installed, but the node runs ${version}: run \`aries restart ${node}\``,
  )
  process.exit(1)
}
