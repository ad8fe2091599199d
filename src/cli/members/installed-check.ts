/** Asks the version of Aries that is installed now whether a member would start from its files. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { fromBody } from '../../base/errors.ts'
import { startableCommand } from '../../base/own-command.ts'
import { environmentForMember } from '../../config/environment.ts'
import { type ConfigOptions, configFileOf } from '../terminal/options.ts'
import { EXIT } from '../terminal/output.ts'

const CHECK_MS_MAX = 30_000

/** Throws `ARIES_E_CONFIG` if it refuses them. False: it has given no verdict, as when it is older. */
export async function isAcceptedByInstalled(
  role: 'front' | 'node',
  options: ConfigOptions,
): Promise<boolean> {
  const files = ['--config', configFileOf(options), ...(options.map ? ['--map', options.map] : [])]
  const { file, args } = startableCommand(['check', '--member', role, '--json', ...files])
  try {
    await promisify(execFile)(file, args, { env: environmentForMember(), timeout: CHECK_MS_MAX })
    return true
  } catch (thrown) {
    const { code, stderr } = thrown as { code: unknown; stderr: string }
    if (code !== EXIT.config) return false
    // Node may have printed warnings before.
    throw fromBody(JSON.parse(stderr.trim().split('\n').at(-1)!))!
  }
}
