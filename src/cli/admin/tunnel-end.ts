/** `aries tunnel`: the end of a tunnel on a machine of the cluster. It adds the cluster key to each request. */
import {
  type IncomingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Stream,
} from 'node:http2'
import { networkInterfaces } from 'node:os'
import { Transform } from 'node:stream'
import { isLoopback, parseAddress } from '../../base/address.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { adminTokens } from '../../base/keys.ts'
import { adminsOf } from '../../config/admin.ts'
import { openTo } from '../../wire/admin-connector.ts'
import { HEADER } from '../../wire/headers.ts'
import {
  FAILURE_HEADER,
  fitWindow,
  SESSION_OPTIONS,
  socketOf,
  TIMEOUT_HEADER,
} from '../../wire/ssh/tunnel-session.ts'
import { type ConfigOptions, configFileOf } from '../terminal/options.ts'
import { localKeys, localOrMemberKeys } from './cluster-keys.ts'
import { anyAnswering } from './first-answering.ts'

/** sshd may need hours to notice that a laptop is gone. One that was only asleep connects again. */
const PING_MS = 15_000
const UNANSWERED_PINGS_MAX = 4
const HEAD_BYTES_MAX = 65_536

export function tunnelEnd(options: ConfigOptions): void {
  const socket = socketOf(process.stdin, process.stdout)
  const session = performServerHandshake(socket, SESSION_OPTIONS)
  fitWindow(session, socket)
  let unanswered = 0
  socket.on('data', () => {
    unanswered = 0
  })
  setInterval(() => {
    if (++unanswered > UNANSWERED_PINGS_MAX) process.exit()
    session.ping(() => {})
  }, PING_MS)
  for (const each of [session, process.stdin])
    for (const event of ['error', 'end', 'close']) each.on(event, () => process.exit())
  session.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    // The user's end has given the request up.
    stream.on('error', () => {})
    void (headers[':method'] === 'CONNECT'
      ? pass(stream, headers, options)
      : greet(stream, options))
  })
}

async function greet(stream: ServerHttp2Stream, options: ConfigOptions): Promise<void> {
  const answer = await livingMember(options).then(
    (admin) => ({ admin }),
    (error) => toAriesError(error).toBody(),
  )
  if (stream.destroyed) return
  stream.respond()
  stream.end(JSON.stringify(answer))
}

/** One of this machine if possible, because the others may be dead. */
async function livingMember(options: ConfigOptions): Promise<string> {
  const own = Object.values(networkInterfaces()).flatMap((all = []) => all)
  const isOwn = (admin: string): boolean => {
    const { host } = parseAddress(admin)!
    return isLoopback(host) || own.some(({ address }) => address === host)
  }
  const all = await adminsOf({ configFile: configFileOf(options) })
  const admin = await anyAnswering(all.toSorted((a, b) => Number(isOwn(b)) - Number(isOwn(a))))
  if (admin !== undefined) return admin
  const why = `no front or node answers there at ${all.join(', ')}; see \`systemctl status 'aries*'\` on that machine`
  throw new AriesError('ARIES_E_ADMIN_UNREACHABLE', why)
}

async function pass(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  { config }: ConfigOptions,
): Promise<void> {
  const address = String(headers[':authority'])
  try {
    const { keys } = await localOrMemberKeys(address, localKeys(config))()
    const signal = AbortSignal.timeout(Number(headers[TIMEOUT_HEADER]))
    const { socket, key } = await openTo(parseAddress(address)!, keys, signal)
    // The framing of HTTP/1 shows both sides that a message is incomplete.
    socket.on('error', () => stream.end())
    if (stream.destroyed) return void socket.destroy()
    stream.once('close', () => socket.destroy()).respond()
    const [token = ''] = adminTokens(key === undefined ? [] : [key])
    stream
      .pipe(withToken(token).on('error', () => stream.destroy()))
      .pipe(socket)
      .pipe(stream)
  } catch (error) {
    const { code = 'EIO', message } = error as NodeJS.ErrnoException
    const failure = `${code} ${message}`.replace(/[^ -~]+/g, ' ').trim()
    if (!stream.destroyed) stream.respond({ ':status': 502, [FAILURE_HEADER]: failure })
  }
}

/** Also has the member close the connection after this request, because a second one would lack the token. */
function withToken(token: string): Transform {
  let head: string | undefined = ''
  return new Transform({
    transform(piece: Buffer, _encoding, done) {
      if (head === undefined) return done(null, piece)
      head += piece.toString('latin1')
      const end = head.indexOf('\r\n\r\n')
      if (end < 0) return done(head.length > HEAD_BYTES_MAX ? new Error('no request') : null)
      const lines = head
        .slice(0, end)
        .replace('\r\nconnection: keep-alive', '\r\nconnection: close')
        .split('\r\n')
        .filter((line) => !line.startsWith(`${HEADER.auth}:`))
      const whole = [...lines, `${HEADER.auth}: ${token}`].join('\r\n') + head.slice(end)
      head = undefined
      done(null, Buffer.from(whole, 'latin1'))
    },
  })
}
