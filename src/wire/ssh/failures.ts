/** Reads the messages of ssh and sudo. */
import { AriesError } from '../../base/errors.ts'

const NETWORK = /timed out|Connection refused|No route|unreachable|Could not resolve|Host is down/i

const CURES: readonly [RegExp, (destination: string) => string][] = [
  [
    /HAS CHANGED/,
    () => 'if the machine was installed anew, remove its old key with `ssh-keygen -R`',
  ],
  [
    /Host key verification failed/,
    (destination) =>
      `accept its host key once with \`ssh ${destination}\`, or add it to known_hosts`,
  ],
  [/Permission denied/, () => 'load your key with `ssh-add`, or name your login in ARIES_SSH_USER'],
]

export function loginFailure(destination: string, stderr: string): AriesError {
  const cure = CURES.find(([sign]) => sign.test(stderr))?.[1](destination)
  const said = stderr.split('\n').slice(-3).join(' ') || 'the login runs no shell'
  return new AriesError(
    'ARIES_E_SSH',
    `ssh ${destination} has failed: ${said}${cure ? ` (${cure})` : ''}`,
  )
}

/** Whether the login may work if ssh, or its helper, can ask the user. */
export function mayNeedAnswer(message: string): boolean {
  return /^ssh \S+ has failed/.test(message) && !NETWORK.test(message)
}

export function isSharingFailure(message: string): boolean {
  return /unix_listener|mux_?(?:client|server)|control ?(?:socket|path)/i.test(message)
}

export function isSudoFailure(stderr: string): boolean {
  const lines = stderr.replace(/^sudo: unable to resolve host.*/gm, '')
  return /^sudo(?:-rs)?: |sudo: not found|not in the sudoers|is not allowed to|may not run sudo/m.test(
    lines,
  )
}
