/**
 * A connection between two owners: a file descriptor and plain data. Moves that fail and moves that succeed end in the same
 * way, by `resume`.
 */
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Connection, type Transport, takeQueued } from '../../net/connection.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { fdOf } from '../../net/node-transport.ts'
import type { ProxiedPeer } from '../../net/proxy-protocol.ts'
import { belowTls, reset } from '../../net/reset.ts'
import { handleOf } from '../../net/send-progress.ts'
import type { ClientSession, MovedSession } from '../../wire/sessions/client-session.ts'
import type { ClientSessions } from '../../wire/sessions/client-sessions.ts'
import type { Engine } from '../forward/engine.ts'
import { closeIfNameless, knownPeer, setPeer } from '../listeners/intake.ts'
import type { Listeners } from '../listeners/listeners.ts'
import { TcpClient, type TcpClients } from '../sessions/tcp-clients.ts'
import type { WebSocketClients } from '../sessions/websocket-clients.ts'
import { ResumableEnd, WebSocketEnd } from '../sessions/websocket-end.ts'
import { partialMessage } from './partial-message.ts'
import { type Endpoints, libc } from './system/libc.ts'
import { enlargeSendBuffer, type TcpState } from './system/tcp-repair.ts'
import { RecordStream } from './tls/record-stream.ts'
import type { RecordState } from './tls/records.ts'

const FLUSH_POLL_MS = 2
const FLUSH_TIMEOUT_MS = 3_000

export interface Owners {
  readonly transport: Transport
  readonly listeners: Listeners
  readonly engine: Engine
  readonly sessions: ClientSessions
  readonly webSockets: WebSocketClients
  readonly tcpClients: TcpClients
}

/** What the connection carries. */
export type Content =
  | { readonly kind: 'http1' }
  /** Only what the kernel has not sent yet. */
  | { readonly kind: 'closing' }
  | {
      readonly kind: 'webSocket'
      readonly session: MovedSession
      readonly isResumable: boolean
      readonly underWayBytes: number
    }
  | {
      readonly kind: 'tcp'
      readonly session: MovedSession
      /** The session knows of the end of the client's side, and of that of the worker's. */
      readonly hasEnded: boolean
      readonly isEnded: boolean
    }

export interface Origin {
  readonly ends: Endpoints
  /** Its `listenerKey`. */
  readonly listener: string
  /** It is a TCP listener with upstreams. */
  readonly hasUpstreams?: boolean | undefined
}

/** All of a connection that travels. */
export interface Carried extends Origin {
  readonly content: Content
  /** Received and not yet used, in order. With TLS, it is still encrypted. */
  readonly unread: Buffer[]
  readonly tls?: { readonly state: RecordState; readonly unread: readonly Buffer[] } | undefined
  /** What a PROXY header has said. */
  readonly peer?: ProxiedPeer | undefined
  /** Set once the socket is in repair mode. */
  tcp?: TcpState | undefined
}

export interface Parked {
  readonly fd: number
  readonly carried: Carried
}

/** Whether an open session is in a state in which it can move. */
export function isSettled({ client, clientClose, hasEnded }: ClientSession): boolean {
  if (client === undefined || clientClose !== undefined || hasEnded) return false
  const end = client instanceof ResumableEnd ? client.end : client
  return !(end instanceof WebSocketEnd) || end.ws.readyState === end.ws.OPEN
}

/** Takes a settled session away from this front. Returns it with what was read of the client's next message. */
export function takeSession(sessions: ClientSessions, session: ClientSession): [Content, Buffer[]] {
  const { client, moved, isResumable } = session
  sessions.handOver(session)
  if (client instanceof TcpClient) {
    const { hasEnded, socket } = client
    return [{ kind: 'tcp', session: moved, hasEnded, isEnded: socket.writableEnded }, []]
  }
  const { ws, underWayBytes } =
    client instanceof ResumableEnd ? client.end : (client as WebSocketEnd)
  // It sends no more pings.
  ws.pause()
  return [{ kind: 'webSocket', session: moved, isResumable, underWayBytes }, partialMessage(ws)]
}

/**
 * Takes the file from under a stream that its owner has given up. `used`: what the owner has read and not handled.
 * Undefined: the connection has ended meanwhile.
 */
export async function park(
  stream: Connection,
  { ends, listener }: Origin,
  taken: [Content, Buffer[]],
): Promise<Parked | undefined> {
  const [content] = taken
  const mayCloseItself = content.kind === 'tcp' && content.isEnded && !stream.destroyed
  if (!mayCloseItself) return takeFile(stream, { ends, listener }, taken)
  // When both sides have ended, the stream closes as soon as the kernel has its data, which the client has yet to read.
  const fd = libc().duplicate(handleOf(stream).fd!)
  const whole = { fd, carried: { ends, listener, content, unread: [], peer: knownPeer(stream) } }
  let parked: Parked | undefined
  try {
    parked = await takeFile(stream, { ends, listener }, taken)
    if (stream.readableEnded && stream.writableFinished) parked ??= whole
    return parked
  } finally {
    if (parked !== whole) libc().close(fd)
  }
}

async function takeFile(
  stream: Connection,
  origin: Origin,
  [content, used]: [Content, Buffer[]],
): Promise<Parked | undefined> {
  const below = belowTls(stream) as Connection
  if (stream instanceof RecordStream) stream.stopReading()
  for (const each of new Set([stream, below])) {
    each.pause().removeAllListeners('data').removeAllListeners('end').on('error', ignore)
  }
  const isFlushed = (): boolean =>
    stream.writableLength + below.writableLength + (handleOf(below).writeQueueSize ?? 0) === 0
  // What was written in this turn leaves at its end.
  if (!isFlushed()) await sleep(FLUSH_POLL_MS)
  const shrink = isFlushed() || below.destroyed ? undefined : enlargeSendBuffer(handleOf(below).fd!)
  const untilMs = shrink ? performance.now() + FLUSH_TIMEOUT_MS : 0
  while (!isFlushed() && !below.destroyed && performance.now() < untilMs) await sleep(FLUSH_POLL_MS)
  if (below.destroyed || !isFlushed()) {
    const isCut = !below.destroyed
    reset(stream)
    if (isCut)
      throw new Error(
        'cannot move the connection: the kernel cannot hold all the data that the client has not read yet',
      )
    return undefined
  }
  const tls =
    stream instanceof RecordStream
      ? { state: stream.takeState(), unread: [...used, ...takeQueued(stream)] }
      : undefined
  const peer = knownPeer(stream)
  const file = await fileOf(below)
  stream.destroy()
  if (file === undefined) return undefined
  shrink?.(file.fd)
  const unread = tls ? [...file.unread] : [...used, ...file.unread]
  return { fd: file.fd, carried: { ...origin, content, unread, tls, peer } }
}

interface TakenFile {
  readonly fd: number
  readonly unread: readonly Buffer[]
}

function fileOf(connection: Connection): Promise<TakenFile | undefined> {
  return new Promise((resolve) => {
    if (connection.releaseFile) {
      connection.once('close', () => resolve(undefined))
      connection.releaseFile((fd, unread) => resolve({ fd, unread }))
      return
    }
    const unread = takeQueued(connection)
    // One at a time, so that it works with few free file descriptors.
    try {
      resolve({ fd: libc().duplicate(fdOf(connection as Socket)), unread })
    } finally {
      connection.destroy()
    }
  })
}

/** Gives the connection to an owner. Its socket is not in repair mode. */
export function resume(owners: Owners, { fd, carried }: Parked): Connection {
  const { content, unread, tls, peer } = carried
  const below = owners.transport.adopt(fd).on('error', ignore)
  putBack(below, unread)
  const stream = tls ? new RecordStream(below, tls.state).on('error', ignore) : below
  if (tls) putBack(stream, tls.unread)
  if (peer) setPeer(stream, peer)
  owners.listeners.connections.add(carried.listener, stream)
  if (content.kind === 'http1') {
    const admission = owners.listeners.entranceOf(carried.listener)?.admission
    if (admission && !closeIfNameless(stream)) owners.engine.accept(stream, false, admission)
    else stream.destroy()
  } else if (content.kind === 'tcp') {
    owners.sessions.adopt(content.session, false, (handlers) => {
      if (content.isEnded) stream.end()
      return owners.tcpClients.adopt(stream, handlers, content.hasEnded)
    })
  } else if (content.kind === 'webSocket') {
    const { session: moved, isResumable, underWayBytes } = content
    keepAlive(stream)
    owners.sessions.adopt(moved, isResumable, (handlers, session) => {
      const plain = (own: typeof handlers): WebSocketEnd =>
        Object.assign(owners.webSockets.adopt(stream, own), { underWayBytes })
      if (!isResumable) return plain(handlers)
      const end = new ResumableEnd(plain, handlers, moved.written)
      for (let n = moved.written + 1; n <= moved.received; n++)
        end.expectAck(() => session.written(n))
      return end
    })
  }
  return stream
}

function putBack(stream: Connection, unread: readonly Buffer[]): void {
  // A copy, because a WebSocket unmasks its data in place, and readers may free what they get.
  if (unread.length > 0) stream.unshift(Buffer.concat(unread))
}

function ignore(): void {}
