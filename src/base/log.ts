import { openSync } from 'node:fs'
import { type DestinationStream, type Logger, pino, stdSerializers, stdTimeFunctions } from 'pino'
import { LogOutput, standardOutput } from './log-output.ts'

export type { Logger }

/** The process that writes a log line, such as `front f1`. Child loggers add `component`. */
export interface LogIdentity {
  readonly role: 'front' | 'node' | 'keeper' | 'relay' | 'pool' | 'host' | 'dev' | 'cli' | 'watcher'
  readonly id: string
}

const REDACTED = [
  'key',
  '*.key',
  'keys',
  '*.keys',
  'headers.authorization',
  'headers.cookie',
  '*.password',
]

/** Leaves out the message of the cause, which pino appends, if the error's own message has it. */
function serializeError(error: unknown): unknown {
  let serialized: object
  try {
    serialized = stdSerializers.err(error as Error)
  } catch {
    // Pino writes to the error and calls its getters. Authors also throw frozen errors.
    return error instanceof Error
      ? { type: error.name, message: error.message, stack: error.stack }
      : {}
  }
  if (!(error instanceof Error) || !(error.cause instanceof Error)) return serialized
  return error.message.includes(error.cause.message)
    ? { ...serialized, message: error.message }
    : serialized
}

/** JSON lines on stderr, because stdout is for command output. `level`: `log.level`, or `ARIES_LOG`. */
export function createLogger(
  identity: LogIdentity,
  level = process.env['ARIES_LOG'] ?? 'info',
  destination?: DestinationStream,
): Logger {
  return pino(
    {
      level,
      base: { role: identity.role, id: identity.id, pid: process.pid },
      timestamp: stdTimeFunctions.isoTime,
      serializers: { err: serializeError },
      formatters: { level: (label) => ({ level: label }) },
      redact: { paths: REDACTED, censor: '[redacted]' },
    },
    destination ?? { write: (line) => standardOutput('stderr').write(line) },
  )
}

export function appendTo(file: string): DestinationStream {
  return new LogOutput(openSync(file, 'a'))
}
