/** What Aries adds to the user's configuration of ssh. */
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { lstatSync, mkdirSync } from 'node:fs'
import { promisify } from 'node:util'
import { AriesError } from '../../base/errors.ts'
import { loginFailure } from './failures.ts'

export interface SshOptions {
  readonly hostName: string
  /** False behind a jump host or a proxy. */
  readonly isDirect: boolean
  readonly always: readonly string[]
  /** Empty if the user shares connections in another way, or they cannot be shared. */
  readonly sharing: readonly string[]
}

const SHARED_S = 60

/** Throws `ARIES_E_SSH`. */
export async function sshOptionsFor(destination: string): Promise<SshOptions> {
  const { stdout: settings } = await promisify(execFile)('ssh', ['-G', '--', destination]).catch(
    ({ code, stderr }: { code: unknown; stderr: string }) => {
      if (code !== 'ENOENT') throw loginFailure(destination, stderr.trim())
      const why = `${destination} is reached by ssh, which is not installed; install OpenSSH's client`
      throw new AriesError('ARIES_E_SSH', why)
    },
  )
  const own = (name: string) => new RegExp(`^${name} (.*?)\r?$`, 'im').exec(settings)?.[1]
  const options = (...all: string[]): string[] => all.flatMap((each) => ['-o', each])
  const folder = own('ControlPath') === undefined && privateFolder()
  return {
    hostName: own('HostName') ?? destination,
    isDirect: (own('ProxyJump') ?? own('ProxyCommand')) === undefined,
    always: [
      // These settings are meant for the user's own sessions.
      ...options('RequestTTY=no', 'RemoteCommand=none', 'ClearAllForwardings=yes'),
      ...(own('ConnectTimeout') === 'none' ? options('ConnectTimeout=10') : []),
      ...(own('ServerAliveInterval') === '0' ? options('ServerAliveInterval=5') : []),
    ],
    sharing: folder
      ? options(
          'ControlMaster=auto',
          `ControlPersist=${SHARED_S}`,
          // The `%C` of ssh is the same for two machines with one address behind different jump hosts.
          `ControlPath=${folder}/${hash('sha256', settings).slice(0, 32)}`,
        )
      : [],
  }
}

/** Not in the system's temporary folder, whose path is too long for a socket on macOS. */
function privateFolder(): string | undefined {
  const uid = process.getuid?.()
  if (uid === undefined) return undefined
  const folder = `/tmp/aries-ssh-${uid}`
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const stats = lstatSync(folder)
    return stats.isDirectory() && stats.uid === uid && !(stats.mode & 0o077) ? folder : undefined
  } catch {
    return undefined
  }
}
