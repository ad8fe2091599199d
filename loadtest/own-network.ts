/** Runs in a network namespace of their own, which only root may make on some systems. */
import { execFileSync } from 'node:child_process'
import { Option } from 'commander'
import type { ClusterOptions } from '../test/helpers/cluster.ts'
import {
  canMakeMachines,
  inOwnNetwork,
  Machines,
  SWITCH_ADDRESS,
} from '../test/helpers/machines.ts'
import { installModules } from './peer-modules.ts'
import { progress } from './report.ts'

/**
 * Runs this program again in a network that has only loopback, and exits with its code. So it returns only there.
 * `modules` are installed first, because the registry cannot be reached from there.
 */
export async function enterOwnNetwork(
  modules: Record<string, string> = {},
  options: Parameters<typeof inOwnNetwork>[0] = {},
): Promise<void> {
  if (canMakeMachines()) {
    execFileSync('ip', ['link', 'set', 'lo', 'up'])
    return
  }
  for (const [name, version] of Object.entries(modules)) installModules({ [name]: version })
  const code = await inOwnNetwork(options)
  if (code === undefined) progress('needs Linux, and the right to create a network namespace')
  process.exit(code ?? 1)
}

export function encryptedOption(): Option {
  const description = 'encrypt connections, and compare with the same without (root)'
  return new Option('--encrypted', description)
}

/** Members do not encrypt on loopback, so this enters a network with another address. Returns their options. */
export async function enterEncrypted(): Promise<ClusterOptions> {
  await enterOwnNetwork()
  await Machines.start(0)
  return {
    key: 'the key of an encrypted cluster',
    host: SWITCH_ADDRESS,
    config: { encryption: 'required' },
  }
}
