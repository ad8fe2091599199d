/**
 * Passes connections of fronts on other machines to copies, which need only listen on loopback. No byte is passed on
 * unless the front has the cluster key.
 *
 * Requests share a link (see `RelayedStream`). For a connection of its own, a front names the copy as the server of its
 * handshake. That handshake goes on only when the copy has accepted a connection, so a front learns of a dead copy before
 * it sends anything.
 */
import { createServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Address } from '../../../base/address.ts'
import { AriesError } from '../../../base/errors.ts'
import type { Tokens } from '../../../base/keys.ts'
import { type ListenPlace, listenWithin } from '../../../base/listen.ts'
import { parseClientHello } from '../../../front/listeners/client-hello.ts'
import { readFirst } from '../../../front/listeners/first-bytes.ts'
import { TlsAcceptor } from '../../../net/member-tls.ts'
import { nodeTransport } from '../../../net/node-transport.ts'
import { belowTls } from '../../../net/reset.ts'
import { HEADER, LINK_PROTOCOL } from '../../../wire/headers.ts'
import { Fields } from '../../../wire/http1/fields.ts'
import { MuxLink } from '../../../wire/link.ts'
import { pass } from './relayed-connection.ts'
import { type FindCopy, RelayedStream } from './relayed-stream.ts'

const HELLO_LIMITS = {
  bytesMax: 4_096,
  timeoutMs: 5_000,
  setting: 'fixed.firstBytes',
  what: 'the handshake at the relay of commands',
}
/** Of the connections that have not shown the key yet, the oldest makes room for a new one. */
const STRANGERS_MAX = 4_096

export class RelayServer {
  readonly #tokens: Tokens
  readonly #find: FindCopy
  readonly #tls: TlsAcceptor
  readonly #strangers = new Set<Duplex>()
  /** What follows the handshake of a connection. */
  readonly #handshakes = new WeakMap<Duplex, (secured: Socket) => void>()
  /** With the token that has opened each. */
  readonly #links = new Map<MuxLink, string | undefined>()

  constructor(tokens: Tokens, find: FindCopy) {
    this.#tokens = tokens
    this.#find = find
    this.#tls = new TlsAcceptor(tokens, (secured) => {
      const front = belowTls(secured)
      this.#strangers.delete(front)
      this.#handshakes.get(front)?.(secured)
    })
  }

  /** Resolves with its port. */
  listen(place: ListenPlace): Promise<number> {
    const server = createServer({ noDelay: true }, (front) => this.#accept(front))
    // A connection that could not be accepted, for lack of descriptors, must not end the copies.
    server.on('error', ignore)
    return listenWithin(server, place, 'the relay to the commands of this node')
  }

  /** Closes the links of a key that has been removed, after their current requests. */
  closeOldLinks(): void {
    for (const [link, token] of this.#links) if (!this.#tokens.accept(token)) link.close()
  }

  #accept(front: Socket): void {
    const strangers = this.#strangers
    front.on('error', ignore).once('close', () => strangers.delete(front))
    if (strangers.size >= STRANGERS_MAX) {
      const [oldest] = strangers
      strangers.delete(oldest!.destroy())
    }
    strangers.add(front)
    readFirst(front, HELLO_LIMITS, nameIn, (hello) => {
      if (hello instanceof AriesError) front.destroy()
      else if (hello.name === '') {
        this.#handshakes.set(front, (secured) => this.#openLink(secured))
        this.#tls.accept(front)
      } else this.#openOwn(front, this.#find(hello.name))
    })
  }

  #openLink(front: Socket): void {
    readFirst(front.on('error', ignore), HELLO_LIMITS, upgradeIn, (upgrade) => {
      if (upgrade instanceof AriesError || !this.#tokens.accept(upgrade.token)) {
        front.destroy()
        return
      }
      front.write(
        `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${LINK_PROTOCOL}\r\n\r\n`,
      )
      const link = new MuxLink(front, {
        onStream: (stream) => new RelayedStream(stream, this.#find),
        onClose: () => this.#links.delete(link),
      })
      this.#links.set(link, upgrade.token)
    })
  }

  #openOwn(front: Socket, address: Address | undefined): void {
    if (address === undefined) {
      front.destroy()
      return
    }
    const copy = nodeTransport.connect(address)
    const abandon = (): void => {
      front.destroy()
      copy.destroy()
    }
    front.once('close', abandon)
    copy.on('error', ignore).once('close', abandon)
    copy.once('connect', () => this.#tls.accept(front))
    this.#handshakes.set(front, (secured) => {
      front.off('close', abandon)
      copy.off('close', abandon)
      // Not earlier: a health check leaves during the handshake, and a program may serve one connection at a time.
      secured.allowHalfOpen = true
      pass(secured, copy)
      pass(copy, secured)
    })
  }
}

function upgradeIn(bytes: Buffer): { token: string | undefined; used: number } | undefined {
  const end = bytes.indexOf('\r\n\r\n')
  if (end < 0) return undefined
  const text = bytes.toString('latin1', 0, end + 4)
  return { token: new Fields(text, text.indexOf('\r\n') + 2).get(HEADER.auth), used: text.length }
}

function nameIn(bytes: Buffer): { name: string; used: 0 } | undefined {
  const hello = parseClientHello(bytes)
  return hello && { name: hello.serverName ?? '', used: 0 }
}

function ignore(): void {}
