/** Output and errors of the commands. Results go to stdout, everything else to stderr. */

import { harmless } from '../../admin/text.ts'
import { ERRORS, type ErrorCode, toAriesError } from '../../base/errors.ts'

export const EXIT = { ok: 0, failed: 1, usage: 2, config: 78 } as const

const EXIT_OF: Partial<Record<ErrorCode, number>> = {
  ARIES_E_USAGE: EXIT.usage,
  // Wrong arguments that only the cluster could detect.
  ARIES_E_BAD_REQUEST: EXIT.usage,
  ARIES_E_JOB_TOO_LARGE: EXIT.usage,
  ARIES_E_CONFIG: EXIT.config,
  ARIES_E_PORT_IN_USE: EXIT.config,
}

export function print(text: string): void {
  process.stdout.write(`${text}\n`)
}

export function printJson(value: unknown): void {
  print(JSON.stringify(value, undefined, 2))
}

/** Prints progress and remarks, which are not part of the result. */
export function remark(text: string): void {
  process.stderr.write(`${text}\n`)
}

let readerGone = (): void => process.exit(EXIT.ok)

/** Calls `act`, perhaps several times, when the reader of the output goes away. Default: the command ends. */
export function onReaderGone(act: () => void): void {
  readerGone = act
}

/** For commands that change the cluster in steps: they continue when the reader of the output goes away. */
export function ignoreClosedOutput(): void {
  onReaderGone(() => {})
}

let cleanUps = 0

/** Until the returned function is called, a terminal that has hung up does not end the command. */
export function outliveTerminal(): () => void {
  cleanUps++
  return () => void cleanUps--
}

/** A closed pipe (`| head`) is not an error. Other write errors end the command. */
export function handleOutputErrors(): void {
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EPIPE') return readerGone()
      // The write may fail before SIGHUP arrives.
      if (error.code === 'EIO' && cleanUps > 0) return
      if (stream === process.stdout) remark(`aries: the output cannot be written: ${error.message}`)
      process.exit(EXIT.failed)
    })
  }
}

export function fail(thrown: unknown, json: boolean): number {
  const error = toAriesError(thrown, isOfSystem(thrown) ? 'ARIES_E_FILE' : 'ARIES_E_INTERNAL')
  if (json) remark(JSON.stringify(error.toBody()))
  else remark(`aries: ${harmless(error.message)}\n  ${error.code}: ${ERRORS[error.code].todo}`)
  if (process.env['ARIES_LOG'] === 'debug') remark(stackOf(thrown))
  return exitCodeOf(error)
}

export function exitCodeOf(thrown: unknown): number {
  return EXIT_OF[toAriesError(thrown).code] ?? EXIT.failed
}

/** Errors from the cluster already have a code, so remaining system errors are about files. */
function isOfSystem(thrown: unknown): boolean {
  return thrown instanceof Error && 'syscall' in thrown
}

function stackOf(thrown: unknown): string {
  return thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown)
}
