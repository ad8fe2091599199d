/**
 * Passes connections of fronts on other machines to copies, which need only listen on loopback. A front names the copy
 * as the server of its handshake. The handshake goes on only when the copy has accepted a connection, so a front learns
 * of a dead copy before it sends a request. No byte is passed on unless the front has the cluster key.
 */
import { createServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Address } from '../../../base/address.ts'
import { AriesError } from '../../../base/errors.ts'
import type { Tokens } from '../../../base/keys.ts'
import { type ListenPlace, listenWithin } from '../../../base/listen.ts'
import { parseClientHello } from '../../../front/listeners/client-hello.ts'
import { readFirst } from '../../../front/listeners/first-bytes.ts'
import { keepAlive } from '../../../net/keep-alive.ts'
import { TlsAcceptor } from '../../../net/member-tls.ts'
import { belowTls, reset } from '../../../net/reset.ts'
import { ReadAfterErrorSocket } from '../../../net/sockets.ts'

const HELLO_LIMITS = {
  bytesMax: 4_096,
  timeoutMs: 5_000,
  setting: 'fixed.firstBytes',
  what: 'the handshake at the relay of commands',
}
/** Of the connections that have not shown the key yet, the oldest makes room for a new one. */
const STRANGERS_MAX = 4_096
/** How long a side may still send when the other side has ended, or has broken off. */
const LINGER_MS = { ended: 5_000, broken: 250 }

/** Resolves with its port. `find`: the address of a ready copy. */
export function serveRelay(
  place: ListenPlace,
  tokens: Tokens,
  find: (id: string) => Address | undefined,
): Promise<number> {
  const strangers = new Set<Socket>()
  const handshakes = new WeakMap<Duplex, (secured: Socket) => void>()
  const tls = new TlsAcceptor(tokens, (secured) => handshakes.get(belowTls(secured))?.(secured))
  const open = (front: Socket, address: Address): void => {
    const copy = new ReadAfterErrorSocket({ allowHalfOpen: true }).setNoDelay().connect(address)
    const abandon = (): void => {
      front.destroy()
      copy.destroy()
    }
    front.once('close', abandon)
    copy.on('error', ignore).once('close', abandon)
    copy.once('connect', () => tls.accept(front))
    handshakes.set(front, (secured) => {
      strangers.delete(front)
      front.off('close', abandon)
      copy.off('close', abandon)
      // Not earlier: a health check leaves during the handshake, and a program may serve one connection at a time.
      secured.allowHalfOpen = true
      pass(secured, copy)
      pass(copy, secured)
    })
  }
  const server = createServer({ noDelay: true }, (front) => {
    front.on('error', ignore).once('close', () => strangers.delete(front))
    if (strangers.size >= STRANGERS_MAX) {
      const [oldest] = strangers
      strangers.delete(oldest!.destroy())
    }
    strangers.add(front)
    readFirst(front, HELLO_LIMITS, nameIn, (hello) => {
      const address = hello instanceof AriesError ? undefined : find(hello.name)
      if (address === undefined) front.destroy()
      else open(front, address)
    })
  })
  // A connection that could not be accepted, for lack of descriptors, must not end the copies.
  server.on('error', ignore)
  return listenWithin(server, place, 'the relay to the commands of this node')
}

function nameIn(bytes: Buffer): { name: string; used: 0 } | undefined {
  const hello = parseClientHello(bytes)
  return hello && { name: hello.serverName ?? '', used: 0 }
}

function pass(from: Socket, to: Socket): void {
  keepAlive(from)
  from.on('error', ignore).once('close', () => closeWith(to, from))
  from.pipe(to)
}

/**
 * A connection that breaks resets the other side, which must not take a part of the data for all of it. That side gets a
 * moment to read first, because a front whose upload fails would lose the response that refuses the upload.
 */
function closeWith(socket: Socket, closed: Socket): void {
  if (socket.destroyed) return
  socket.unpipe(closed).resume()
  const linger = (ms: number, end: () => void): void => {
    const timer = setTimeout(end, ms)
    socket.once('close', () => clearTimeout(timer))
  }
  const lingerAfterEnd = (): void => linger(LINGER_MS.ended, () => socket.destroy())
  if (!closed.readableEnded) linger(LINGER_MS.broken, () => reset(socket))
  else if (socket.writableFinished) lingerAfterEnd()
  else socket.once('finish', lingerAfterEnd)
}

function ignore(): void {}
