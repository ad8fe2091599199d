/**
 * After an orderly shutdown, the process replaces itself with `process.execve`, and keeps its pid and standard
 * streams. That closes an IPC channel, so a parent with one sets an exit code, and starts the member again after it.
 */
import { startableCommand } from '../../base/own-command.ts'
import { environmentForMember } from '../../config/environment.ts'

/** Environment variable with the exit code that means "start me again". */
export const RESTART_CODE_ENV = 'ARIES_RESTART_CODE'

/** Replaces the process, or returns the exit code that asks the parent to start a new one. */
export function restartProcess(): number {
  const code = Number(process.env[RESTART_CODE_ENV])
  if (Number.isInteger(code) && code > 0) return code
  const { file, args } = startableCommand()
  return process.execve!(file, [file, ...args], environmentForMember())
}
