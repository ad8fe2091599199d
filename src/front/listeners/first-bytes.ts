import { AriesError } from '../../base/errors.ts'
import { limitError, limitReached } from '../../base/limits.ts'
import type { Connection } from '../../net/connection.ts'

interface FirstBytesLimits {
  readonly bytesMax: number
  /** From the first byte on, or from the start if there is no `idleTimeoutMs`. */
  readonly timeoutMs: number
  readonly idleTimeoutMs?: number
  /** The setting of `timeoutMs`. */
  readonly setting: string
  /** Name of the expected data, for messages. */
  readonly what: string
}

/**
 * Reads a fresh connection until `parse` returns a result, within limits, and puts unused bytes
 * back. `done` gets the result, or the reason why there is none. The connection is then paused.
 * `isSilent`: no byte has arrived.
 */
export function readFirst<T extends { readonly used: number }>(
  socket: Connection,
  { bytesMax, timeoutMs, idleTimeoutMs = timeoutMs, setting, what }: FirstBytesLimits,
  parse: (bytes: Buffer) => T | undefined,
  done: (result: T | AriesError, isSilent: boolean) => void,
): void {
  let bytes: Buffer = Buffer.alloc(0)
  const finish = (result: T | AriesError): void => {
    stopTimer()
    socket.pause()
    socket.off('data', read).off('end', left).off('close', left)
    if (!(result instanceof AriesError) && result.used < bytes.length) {
      socket.unshift(bytes.subarray(result.used))
    }
    done(result, bytes.length === 0)
  }
  const fail = (why: string): void => finish(new AriesError('ARIES_E_BAD_REQUEST', why))
  const startTimer = (ms: number): (() => void) =>
    afterReading(ms, () => {
      const message = `${what} did not arrive within ${ms} ms`
      // A connection that is only idle loses no work.
      if (bytes.length > 0 || idleTimeoutMs === timeoutMs) limitReached(setting, message)
      fail(message)
    })
  const read = (chunk: Buffer): void => {
    if (bytes.length === 0 && idleTimeoutMs !== timeoutMs) {
      stopTimer()
      stopTimer = startTimer(timeoutMs)
    }
    bytes = bytes.length === 0 ? chunk : Buffer.concat([bytes, chunk])
    let result: T | undefined
    try {
      result = parse(bytes)
    } catch (thrown) {
      finish(thrown as AriesError)
      return
    }
    if (result !== undefined) finish(result)
    else if (bytes.length >= bytesMax) {
      const message = `${what} is longer than ${bytesMax} bytes`
      finish(limitError('fixed.firstBytes', 'ARIES_E_BAD_REQUEST', message))
    }
  }
  const left = (): void => fail(`the client disconnected before ${what} arrived`)
  let stopTimer = startTimer(idleTimeoutMs)
  socket.on('data', read).on('end', left).on('close', left)
  socket.resume()
}

/** Calls `expired` after `ms`, but first reads what arrived while the event loop was blocked. Returns a function that cancels it. */
function afterReading(ms: number, expired: () => void): () => void {
  let last: NodeJS.Immediate | undefined
  const timer = setTimeout(() => {
    last = setImmediate(expired)
  }, ms)
  return () => {
    clearTimeout(timer)
    clearImmediate(last)
  }
}
