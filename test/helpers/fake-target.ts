import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Test } from 'tap'
import {
  encodeMessage,
  MessageDecoder,
  type ToSource,
  type ToTarget,
} from '../../src/host/moves/protocol/messages.ts'

type React = (message: ToTarget, target: FakeTarget, socket: Duplex) => void

/** The target's end of a move that does what a test wants. */
export class FakeTarget {
  /** A target that takes each worker, and then does what the test wants. */
  static ready(t: Test, react: React = () => undefined): FakeTarget {
    const target = new FakeTarget((message, it, socket) => {
      if (message.type === 'prepare') it.say(socket, { type: 'prepared', classVersion: 0 })
      if (message.type === 'probe') it.say(socket, { type: 'applied', n: message.n })
      react(message, it, socket)
    })
    t.teardown(() => target.stop())
    return target
  }

  /** A target that says that it has claimed each worker, unless `fails`. */
  static taking(t: Test, fails = (): boolean => false): FakeTarget {
    return FakeTarget.ready(t, (message, it, socket) => {
      if (message.type !== 'fence') return
      if (fails()) it.say(socket, { type: 'failed', why: 'as asked' })
      else it.say(socket, { type: 'committed', epoch: 2, commitMs: 0 })
    })
  }

  readonly onMessage: ToTarget['type'][] = []
  /** Made so far. */
  connections = 0
  readonly #server: Server
  readonly #sockets = new Set<Duplex>()

  constructor(react: React) {
    // What the source sends on.
    this.#server = createServer((_req, res) => res.writeHead(501).end())
    this.#server.on('upgrade', (_req, socket) => {
      this.connections++
      this.#sockets.add(socket)
      socket.on('error', () => undefined)
      socket.write(
        'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: aries-move\r\n\r\n',
      )
      const decoder = new MessageDecoder()
      socket.on('data', (chunk: Buffer) => {
        for (const message of decoder.push(chunk)) {
          this.onMessage.push(message.type as ToTarget['type'])
          react(message as ToTarget, this, socket)
        }
      })
    })
  }

  async start(node: string): Promise<{ node: string; host: string; port: number }> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve))
    return { node, host: '127.0.0.1', port: (this.#server.address() as AddressInfo).port }
  }

  say(socket: Duplex, message: ToSource): void {
    socket.write(Buffer.concat(encodeMessage(message)))
  }

  /** Ends every connection. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  stop(): void {
    this.cut()
    this.#server.close()
  }
}
