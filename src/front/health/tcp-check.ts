/** The health check that opens a connection, and may send a text and wait for one. */
import type { Socket } from 'node:net'
import type { Address } from '../../base/address.ts'
import { afterRunning } from '../../net/time.ts'
import { knock } from '../../programs/knocking.ts'

interface TcpCheck {
  readonly send?: string | undefined
  readonly expectText?: string | undefined
  readonly timeoutMs: number
}

/** The expected text must be among these first bytes. */
const ANSWER_BYTES_MAX = 65_536

/**
 * `socket`: it is connecting. Returns why the server is unhealthy, if it is. The reason has neither what was sent nor
 * what came back, because both may contain a password.
 */
export function tcpFault(
  socket: Socket,
  { send, expectText, timeoutMs }: TcpCheck,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    const end = (fault?: string): void => {
      stopWaiting()
      socket.destroy()
      resolve(fault)
    }
    let failure = 'no connection'
    const stopWaiting = afterRunning(timeoutMs, () => end(`${failure} within ${timeoutMs} ms`))
    socket.on('error', ({ code }: NodeJS.ErrnoException) => end(`${failure} (${code})`))
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => {
      if (send !== undefined) socket.write(send)
      if (expectText === undefined) return end()
      failure = `health check did not get ${JSON.stringify(expectText)}`
      let answer = Buffer.alloc(0)
      socket.once('end', () => end(`${failure} before the end of the connection`))
      socket.on('data', (data: Buffer) => {
        answer = Buffer.concat([answer, data]).subarray(0, ANSWER_BYTES_MAX)
        if (answer.includes(expectText)) end()
        else if (answer.length === ANSWER_BYTES_MAX) {
          end(`${failure} in the first ${ANSWER_BYTES_MAX} bytes`)
        }
      })
    })
  })
}

/** Checks the relay of a copy, but not the copy. Undefined `relay`: the copy runs on this machine. */
export async function relayFault(
  relay: Address | undefined,
  timeoutMs: number,
): Promise<string | undefined> {
  if (relay === undefined) return undefined
  const late = new AbortController()
  const stopWaiting = afterRunning(timeoutMs, () => late.abort())
  const result = await knock({ ...relay, sendProxy: undefined }, late.signal)
  stopWaiting()
  return result === 'answered' ? undefined : 'the relay of its node does not answer'
}
