import type { Duplex } from 'node:stream'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { owned } from '../../base/lent-bytes.ts'
import { limitReached } from '../../base/limits.ts'
import type { Connection } from '../../net/connection.ts'
import { keepAlive } from '../../net/keep-alive.ts'
import { Outbox, type StreamHandler, setHandler, writeChunk } from '../../net/sockets.ts'
import { cachedNowMs, type Deadlines, NEVER, type Timed } from '../../net/time.ts'
import { LOGIN_IDLE_MS } from '../../route/connection-login.ts'
import { BodyReader } from '../../wire/http1/body-reader.ts'
import { HeadFinder } from '../../wire/http1/request-head.ts'
import { MuxStream } from '../../wire/link.ts'
import type { Silence } from '../../wire/repeating.ts'
import type { ClientRequest } from '../plan/client-request.ts'
import { type ParsedResponse, readResponse } from '../plan/response-head.ts'
import type { Target } from '../plan/target.ts'
import { isTlsFault } from '../upstreams/upstream-tls.ts'
import { type LinkLoss, nameOf } from './failures.ts'
import {
  CLOSES_WITHIN_MS,
  DISCARD_BYTES_MAX,
  POOL_IDLE_MS,
  POOL_IDLE_MS_MAX,
  SURELY_OPEN_MS,
} from './limits.ts'

/** The user of a link during one attempt. */
export interface UpstreamUser {
  /** A response head arrived. The body follows unless this returns `none`. */
  upstreamHead(response: ParsedResponse): 'none' | 'body' | 'tunnel'
  /** Whether `upstreamData` may get lent bytes now: see `lend`. */
  readonly borrows?: boolean
  upstreamData(piece: Buffer): void
  /** Request and response are complete. The link no longer belongs to the user. */
  upstreamEnd(trailers: string): void
  /** All data of one read has been passed on. */
  upstreamFlush(): void
  upstreamDrain(): void
  /** The link failed before, during or instead of a response. Called at most once, and last. */
  upstreamFailed(error: AriesError, how: LinkLoss): void
  upstreamExpired(): void
  /** Gossip found the target dead. */
  upstreamDown(): void
  /** The node is silent, and others can take its place. */
  upstreamSilent?(silence: Silence): void
}

/** The path of one attempt to its target: an HTTP/1 connection or an HTTP/2 stream. */
export interface UpstreamLink {
  /** Carries the response: pause it when the client must read first. After a protocol switch, it is the tunnel. */
  readonly stream: Duplex
  /** When `upstreamExpired` is called, on the clock of `Deadlines`. */
  deadlineMs: number
  /** Whether the link carried an earlier request: the target may have closed it since. */
  readonly reused: boolean
  /** Whether the request was sent completely. */
  readonly sentAll: boolean
  /** Begins an attempt for `user`. */
  assign(user: UpstreamUser): void
  /** Writes the head. `askContinue`: pass on `Expect: 100-continue`. Throws when the request cannot be sent. */
  begin(head: ClientRequest, target: Target, askContinue: boolean): void
  piece(piece: Buffer): void
  /** The request is complete. */
  end(trailers: string): void
  /** Sends what was written. Returns false when the target must read first; then `upstreamDrain` follows. */
  flush(): boolean
  /** After a time limit: whether the target still reads, if slowly. Undefined: ask again at the next tick. */
  isMoving(): boolean | undefined
  /** The response is a stream: the link does not count towards the connection limit any more. */
  markStreaming(): void
  /** Aborts the attempt. The user gets no more calls. */
  abandon(): void
  /** Drops the response whose head has just arrived. Called from `upstreamHead`. */
  discard(timeoutMs: number): void
  /** Hands over `stream`, paused. Returns the data that was read past the head. */
  detach(): Buffer | undefined
}

/** The pool of a connection, which is notified when the connection is free or closed. */
export interface UpstreamPool {
  /** The connections belong to one client, whose login ends with them. */
  readonly isOfLogin: boolean
  opened(connection: UpstreamConnection): void
  /** Without `error`, the time was up or the link was lost. That fails no request, because each has its own time limit. */
  openFailed(connection: UpstreamConnection, error: AriesError | undefined): void
  released(connection: UpstreamConnection): void
  closed(connection: UpstreamConnection): void
  /** The target closed the connection right after its first response, which had not announced that. */
  closedUnannounced(connection: UpstreamConnection): void
  /** The time of `keepIdle` is up. */
  idled(connection: UpstreamConnection): void
  /** The connection carries a stream, and does not count towards the connection limit any more. */
  markStreaming(connection: UpstreamConnection): void
}

const CONNECTING = 0
const IDLE = 1
const BUSY = 2
const CLOSED = 3

const COPY_REFUSES = Object.assign(new Error('the copy takes no connection'), {
  code: 'ECONNREFUSED',
})
const COPY_RESETS = Object.assign(new Error('the copy has reset the connection'), {
  code: 'ECONNRESET',
})

/** Largest head of a target's response. Generous, because the target is the operator's own server. */
export const RESPONSE_HEAD_BYTES_MAX = 262_144

/** One HTTP/1 connection to a target, with its response parser. */
export class UpstreamConnection implements StreamHandler, Timed, UpstreamLink {
  readonly borrows = true
  readonly target: Target
  readonly stream: Duplex
  readonly startedMs = performance.now()
  deadlineMs = NEVER
  /** Whether it carried an earlier request: the target may have closed it since. */
  reused = false
  readonly isLinked: boolean
  isStream = false
  /** Whether the current request was sent completely. */
  sentAll = false
  readonly #out: Outbox
  readonly #pool: UpstreamPool
  readonly #deadlines: Deadlines
  readonly #finder = new HeadFinder(true)
  readonly #body = new BodyReader(true)
  readonly #onPiece = (piece: Buffer): void => {
    const user = this.#user
    if (user !== undefined) user.upstreamData(user.borrows ? piece : owned(piece))
    else if (this.#discarded >= 0) {
      this.#discarded += piece.length
      if (this.#discarded > DISCARD_BYTES_MAX) this.stream.destroy()
    }
  }
  #state = CONNECTING
  #user: UpstreamUser | undefined
  #pending: Buffer | undefined
  #chunked = false
  #inBody = false
  #discarded = -1
  #reusable = false
  /** A server that was asked to upgrade may not read another request, even if it refused. */
  #requestedUpgrade = false
  #idleMs = POOL_IDLE_MS
  /** Whether the target has said how long it keeps the connection. */
  #isIdleTimeKnown = false
  #idleSinceMs = this.startedMs
  /** When its first response ended; -1 before that, and after the second. */
  #firstEndedMs = -1

  constructor(target: Target, stream: Duplex, pool: UpstreamPool, deadlines: Deadlines) {
    this.target = target
    this.stream = stream
    this.#out = new Outbox(stream)
    this.#pool = pool
    this.#deadlines = deadlines
    setHandler(stream, this)
    this.isLinked = stream instanceof MuxStream
    if (stream instanceof MuxStream) {
      stream.onRetired = () => {
        if (this.#state === IDLE) stream.destroy()
      }
    }
    deadlines.add(this)
  }

  /** Waits until the stream is connected, if it is not yet. */
  open(connectTimeoutMs: number): void {
    if ((this.stream as Connection).connecting !== true) {
      this.#state = IDLE
      this.#pool.opened(this)
      return
    }
    this.deadlineMs = this.#deadlines.after(connectTimeoutMs)
    // For members, the TCP connection is enough: the system accepts it while the process is busy, and the request
    // waits there.
    const isSecured = 'encrypted' in this.stream && this.target.process === undefined
    this.stream.once(isSecured ? 'secureConnect' : 'connect', () => {
      this.#state = IDLE
      this.deadlineMs = NEVER
      this.#pool.opened(this)
    })
  }

  get isUsable(): boolean {
    return this.#state === IDLE && this.stream.writable && this.stream.readable
  }

  /** Whether the target may be closing it as idle. Members keep their connections, and a login would end with its own. */
  get mayExpire(): boolean {
    if (this.#isIdleTimeKnown || this.target.process !== undefined || this.#pool.isOfLogin)
      return false
    return cachedNowMs() - this.#idleSinceMs > SURELY_OPEN_MS
  }

  get hasAnsweredOnce(): boolean {
    return this.#firstEndedMs >= 0
  }

  /** Keeps the connection open for a limited time. */
  keepIdle(ms = this.#idleMs): void {
    this.deadlineMs = this.#deadlines.after(ms)
  }

  assign(user: UpstreamUser): void {
    this.#state = BUSY
    this.#user = user
    this.deadlineMs = NEVER
    this.sentAll = false
    this.#inBody = false
  }

  begin(head: ClientRequest, target: Target, askContinue: boolean): void {
    ;(this.stream as Partial<MuxStream>).beginRequest?.()
    this.#out.text(head.textFor(target, askContinue, this.isLinked))
    this.#chunked = head.chunked
    this.#requestedUpgrade = head.upgrade !== undefined
  }

  piece(piece: Buffer): void {
    if (this.#chunked) writeChunk(this.#out, piece)
    else this.#out.piece(piece)
  }

  end(trailers: string): void {
    if (this.#chunked) this.#out.text(`0\r\n${trailers}\r\n`)
    this.sentAll = true
  }

  flush(): boolean {
    return this.#out.flush()
  }

  isMoving(): boolean | undefined {
    return this.#out.hasProgressed()
  }

  markStreaming(): void {
    this.isStream = true
    keepAlive(this.stream)
    this.#pool.markStreaming(this)
  }

  /** Closes the connection, because the rest of the response has no reader. */
  abandon(): void {
    this.#user = undefined
    this.stream.destroy()
  }

  /** Reads a small rest of the response, so that the connection can be used again. */
  discard(timeoutMs: number): void {
    this.#user = undefined
    this.#discarded = 0
    this.deadlineMs = this.#deadlines.after(timeoutMs)
  }

  detach(): Buffer | undefined {
    const rest = this.#pending && owned(this.#pending)
    this.#pending = undefined
    this.#state = CLOSED
    this.#user = undefined
    this.stream.pause()
    this.#deadlines.delete(this)
    this.#pool.closed(this)
    return rest
  }

  expired(): void {
    this.deadlineMs = NEVER
    if (this.#user !== undefined) {
      this.#user.upstreamExpired()
      return
    }
    if (this.#state === IDLE) {
      this.#pool.idled(this)
      return
    }
    if (this.#state === CONNECTING) this.#giveUpOpening()
    this.stream.destroy()
  }

  #giveUpOpening(): void {
    this.#state = CLOSED
    this.#deadlines.delete(this)
    this.#pool.openFailed(this, undefined)
  }

  /** Gossip found the target dead. TCP may not detect that for a long time. */
  targetDown(): void {
    if (this.#user !== undefined) this.#user.upstreamDown()
    else
      this.#notifyLost(
        new Error('the connection is given up, because the cluster has declared its node dead'),
      )
  }

  targetSilent(silence: Silence): void {
    this.#user?.upstreamSilent?.(silence)
  }

  // Events of the stream.

  data(chunk: Buffer): void {
    if (this.#state !== BUSY) {
      // Unexpected data would be taken as the response to the next request.
      this.stream.destroy()
      return
    }
    const user = this.#user
    try {
      this.#read(chunk)
    } catch (thrown) {
      const why = toAriesError(thrown).message
      this.#notifyLost(new Error(`its response is not strict HTTP: ${why}`), 'invalid')
    }
    this.#pending &&= owned(this.#pending)
    user?.upstreamFlush()
  }

  ended(): void {
    if (this.#state === BUSY && this.#inBody && this.#body.close()) {
      const user = this.#user
      this.#reusable = false
      this.#complete(false)
      user?.upstreamFlush()
      return
    }
    this.failed(new Error('the connection was closed'))
    this.stream.destroy()
  }

  drained(): void {
    this.#user?.upstreamDrain()
  }

  finished(): void {}

  failed(error: Error): void {
    const isSoon = this.#deadlines.nowMs - this.#firstEndedMs <= CLOSES_WITHIN_MS
    const isBetween = this.#state !== CLOSED && !this.#inBody
    if (this.hasAnsweredOnce && isSoon && isBetween) this.#pool.closedUnannounced(this)
    this.#notifyLost(error)
  }

  closed(): void {
    const { isRefused, isProcessAlive, wasReset } = this.stream as Partial<MuxStream>
    if (this.isLinked && this.target.relay !== undefined && this.#state !== CLOSED) {
      // Only a reset says something about the copy. After the loss of a link, the request tries another way.
      if (wasReset) this.failed(this.#state === CONNECTING ? COPY_REFUSES : COPY_RESETS)
      else if (this.#state === CONNECTING) this.#giveUpOpening()
    }
    // Treated like a pooled connection that was closed: the request may be repeated there.
    if (isProcessAlive === true) this.reused = true
    this.#notifyLost(undefined, isRefused === true ? 'unprocessed' : 'closed')
  }

  #read(chunk: Buffer): void {
    let at = 0
    while (this.#state === BUSY && !this.stream.destroyed) {
      if (this.#inBody) {
        at = this.#body.read(chunk, at, this.#onPiece)
        if (!this.#body.ended) return
        this.#complete(at < chunk.length)
        return
      }
      const buffer: Buffer =
        this.#pending === undefined ? chunk : Buffer.concat([this.#pending, chunk])
      const end = this.#finder.find(buffer)
      if (end < 0) {
        if (buffer.length > RESPONSE_HEAD_BYTES_MAX) {
          limitReached(
            'fixed.responseHeadBytes',
            `${this.target.id} sent a response head that is too large`,
          )
          throw new Error('its response head is too large')
        }
        this.#pending = buffer
        return
      }
      chunk = buffer.subarray(end)
      this.#pending = undefined
      at = 0
      // A bare empty line is left over from the previous response.
      if (end > 2 && this.#head(readResponse(buffer.toString('latin1', 0, end)), chunk)) return
      if (!this.#inBody && chunk.length === 0) return
    }
  }

  /** `rest`: the received part of the body. Returns whether that is the whole body. */
  #head(response: ParsedResponse, rest: Buffer): boolean {
    this.#pending = rest
    const follows = this.#user!.upstreamHead(response)
    if (this.#state !== BUSY) return false
    this.#pending = undefined
    if (response.interim) return false
    // Some servers send a body after a 204. It would be taken for the next response.
    const hasUnexpectedBody =
      response.status === 204 && (response.chunked || response.contentLength > 0)
    const { isOfLogin } = this.#pool
    // The login for a WebSocket continues on the connection of its challenge.
    const mayRead = !this.#requestedUpgrade || (isOfLogin && response.status === 401)
    this.#reusable = response.keepAlive && mayRead && !hasUnexpectedBody
    this.#isIdleTimeKnown = response.keepAliveMs >= 0
    if (response.keepAliveMs < 0) this.#idleMs = isOfLogin ? LOGIN_IDLE_MS : POOL_IDLE_MS
    else this.#idleMs = Math.min(response.keepAliveMs - 1_000, POOL_IDLE_MS_MAX)
    if (response.chunked && follows !== 'none') this.#body.chunked()
    else {
      const length = follows === 'none' ? 0 : response.contentLength
      if (length === rest.length) {
        if (length > 0) this.#onPiece(rest)
        this.#complete(false, '')
        return true
      }
      if (length >= 0) this.#body.length(length)
      else {
        this.#body.untilClose()
        this.#reusable = false
      }
    }
    this.#inBody = true
    return false
  }

  #complete(hasExcess: boolean, trailers = this.#body.trailers): void {
    const user = this.#user
    this.#user = undefined
    this.#inBody = false
    this.#discarded = -1
    const isRetired = (this.stream as Partial<MuxStream>).isRetired === true
    const isKept = this.#reusable && this.sentAll && !hasExcess && this.#idleMs > 0 && !isRetired
    if (isKept && !this.stream.destroyed) {
      this.#idleSinceMs = cachedNowMs()
      this.#state = IDLE
      this.#firstEndedMs = this.reused ? -1 : this.#deadlines.nowMs
      this.reused = true
      if (this.stream.isPaused()) this.stream.resume()
      this.#pool.released(this)
    } else {
      this.#notifyLost(undefined)
      this.stream.destroy()
    }
    user?.upstreamEnd(trailers)
  }

  /** Reports to the user and the pool, once, that the connection is lost. */
  #notifyLost(cause: Error | undefined, how: LinkLoss = 'closed'): void {
    if (this.#state === CLOSED) return
    const wasConnecting = this.#state === CONNECTING
    this.#state = CLOSED
    this.#deadlines.delete(this)
    const user = this.#user
    this.#user = undefined
    const error = failure(this.target, cause, wasConnecting)
    if (wasConnecting) this.#pool.openFailed(this, error)
    else this.#pool.closed(this)
    user?.upstreamFailed(error, how)
    if (cause !== undefined) this.stream.destroy()
  }
}

/** The error of a failed connection to `target`. */
export function failure(target: Target, cause: Error | undefined, connecting: boolean): AriesError {
  if (cause instanceof AriesError) return cause
  const tls = connecting && cause !== undefined && isTlsFault(cause)
  // Messages of the system contain the address, and those about certificates all names in them. The
  // code does not.
  const { code } = (cause ?? {}) as NodeJS.ErrnoException
  const what = tls ? 'is not trusted' : connecting ? 'cannot be reached' : 'failed'
  return new AriesError(
    tls ? 'ARIES_E_UPSTREAM_TLS' : 'ARIES_E_BAD_GATEWAY',
    `${nameOf(target)} ${what}: ${code ?? cause?.message ?? 'the connection was closed'}`,
    { cause },
  )
}
