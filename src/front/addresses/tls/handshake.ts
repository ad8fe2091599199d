/** OpenSSL makes the handshake. It gets no record after the client's Finished, so the numbers of both sides are known. */
import { Duplex } from 'node:stream'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type SecureContext, TLSSocket } from 'node:tls'
import type { Connection } from '../../../net/connection.ts'
import { RecordStream } from './record-stream.ts'
import { APPLICATION_DATA, Direction, isSuite, type RecordState, recordBytes } from './records.ts'

/** OpenSSL writes its session tickets within this many turns of the event loop after its last write. */
const QUIET_TURNS = 2

/** `socket`: paused, with the ClientHello still in it. It is destroyed if this rejects. */
export async function movableHandshake(
  socket: Connection,
  secureContext: SecureContext,
  protocol?: string,
): Promise<RecordStream> {
  const sent: Buffer[] = []
  const wire = new Duplex({
    read: () => {},
    write: (data: Buffer, _, done) => {
      sent.push(Buffer.from(data))
      socket.write(sent.at(-1)!)
      done()
    },
  })
  const alpn = protocol && { ALPNProtocols: [protocol] }
  const secured = new TLSSocket(wire, { isServer: true, secureContext, ...alpn })
  const secrets = new Map<string, Buffer>()
  secured.on('keylog', (line: Buffer) => {
    const [label, , secret] = line.toString().trim().split(' ')
    secrets.set(label!, Buffer.from(secret!, 'hex'))
  })
  try {
    await feedHandshake(socket, wire, secured)
    for (let quiet = 0, writes = sent.length; quiet < QUIET_TURNS; writes = sent.length) {
      await nextTurn()
      quiet = sent.length === writes ? quiet + 1 : 0
    }
    if (socket.destroyed) throw new Error('the client has disconnected during the TLS handshake')
    return new RecordStream(socket, stateOf(secured, secrets, Buffer.concat(sent)))
  } catch (error) {
    // The alert of OpenSSL is sent first.
    await nextTurn()
    socket.destroySoon()
    throw error
  } finally {
    wire.destroy()
    secured.destroy()
  }
}

/** Passes the client's records on one by one, until the handshake is over. Puts the rest back. */
function feedHandshake(socket: Connection, wire: Duplex, secured: TLSSocket): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  let bytes: Buffer = Buffer.alloc(0)
  let isSecure = false
  const left = (): void => reject(new Error('the client has disconnected during the TLS handshake'))
  const read = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk])
    try {
      while (!isSecure && !secured.destroyed) {
        const size = recordBytes(bytes, 0)
        if (size === undefined) return
        // OpenSSL has handled it when this returns.
        wire.push(bytes.subarray(0, size))
        bytes = bytes.subarray(size)
      }
    } catch (error) {
      reject(error)
    }
    socket.pause()
    socket.off('data', read).off('close', left)
    socket.unshift(bytes)
    if (isSecure) resolve()
  }
  secured.once('secure', () => {
    isSecure = true
  })
  // Outside of a server, Node reports the errors of a handshake by this event.
  secured.on('_tlsError', reject).on('error', reject)
  // The client may end its side right after its first request.
  socket.allowHalfOpen = true
  socket.once('end', () => isSecure || left())
  socket.on('data', read).on('close', left).resume()
  return promise
}

function stateOf(secured: TLSSocket, secrets: Map<string, Buffer>, sent: Buffer): RecordState {
  const suite = secured.getCipher().standardName
  const [client, server] = ['CLIENT', 'SERVER'].map((side) =>
    secrets.get(`${side}_TRAFFIC_SECRET_0`),
  )
  if (!isSuite(suite) || !client || !server)
    throw new Error(`a TLS connection with the cipher suite ${suite} cannot be moved`)
  // The records that open with the last key are the tickets.
  const outgoing = new Direction(suite, { secret: server, sequence: 0 })
  for (let at = 0; at < sent.length;) {
    const size = recordBytes(sent, at)
    if (size === undefined)
      throw new Error(
        'a TLS connection cannot be moved, because OpenSSL has written only a part of a record',
      )
    if (sent[at] === APPLICATION_DATA) outgoing.open(sent.subarray(at, at + size))
    at += size
  }
  return { suite, incoming: { secret: client, sequence: 0 }, outgoing: outgoing.state }
}
