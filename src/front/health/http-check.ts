/** The health check that sends a request. Its functions return why the server is unhealthy, if it is. */
import type { Socket } from 'node:net'
import type { Readable } from 'node:stream'
import { afterRunning } from '../../net/time.ts'
import type { HealthSettings } from '../upstreams/check-settings.ts'

/** Statuses that count as healthy if the configuration names none. */
const EXPECTED = ['200-399']
/** Without a `path`, the check asks for `/`, which a healthy server need not have. */
const EXPECTED_AT_ROOT = ['100-499']
const BODY_BYTES_MAX = 65_536

/** `socket`: it is connecting. */
export function http1Fault(
  socket: Socket,
  url: URL,
  settings: HealthSettings,
): Promise<string | undefined> {
  const { host = url.host, timeoutMs } = settings
  return new Promise((resolve) => {
    const fail = (fault: string): void => {
      resolve(fault)
      stopWaiting()
      socket.destroy()
    }
    const onError = ({ code, name }: NodeJS.ErrnoException): void =>
      fail(`health check failed (${code ?? name})`)
    const stopWaiting = afterRunning(timeoutMs, () =>
      fail(`health check timed out after ${timeoutMs} ms`),
    )
    const request = process.getBuiltinModule('node:http').request({
      createConnection: () => socket,
      path: url.pathname + url.search,
      headers: ['host', host, 'connection', 'close', 'user-agent', 'aries-health'],
      // Agents are often shell scripts, whose lines end with LF. Nothing of the response is passed on.
      insecureHTTPParser: true,
    })
    request.on('error', onError).once('response', (response) => {
      response.once('close', () => {
        stopWaiting()
        socket.destroy()
      })
      responseFault(response.statusCode!, response, settings).then(resolve, onError)
    })
    // A PROXY header has to go first.
    socket.once('encrypted' in socket ? 'secureConnect' : 'connect', () => request.end())
  })
}

/** The body is read even after the verdict, because a server may log a reset as an error. */
export function responseFault(
  status: number,
  body: Readable,
  { path, expect = path === undefined ? EXPECTED_AT_ROOT : EXPECTED, expectBody }: HealthSettings,
): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    if (!isExpected(status, expect)) resolve(`health check got status ${status}`)
    else if (expectBody === undefined) resolve(undefined)
    let read = Buffer.alloc(0)
    const giveUp = (): void =>
      resolve(
        `health check did not get ${JSON.stringify(expectBody)} in ${read.length} bytes of the body`,
      )
    body.on('error', reject).once('close', giveUp)
    body.on('data', (chunk: Buffer) => {
      read = Buffer.concat([read, chunk]).subarray(0, BODY_BYTES_MAX)
      if (expectBody !== undefined && read.includes(expectBody)) resolve(undefined)
      if (read.length < BODY_BYTES_MAX) return
      giveUp()
      body.destroy()
    })
  })
}

export function isExpected(status: number, expect: readonly string[]): boolean {
  return expect.some((range) => {
    const [first, last = first] = range.split('-').map(Number)
    return status >= first! && status <= last!
  })
}
