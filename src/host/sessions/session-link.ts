/** The host's end of a session link. */

import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import {
  type Frame,
  FrameBatch,
  FrameDecoder,
  type SessionId,
} from '../../wire/sessions/session-frames.ts'
import type { FrontIdentity } from '../worker/sessions/carried.ts'
import type { Link } from '../worker/sessions/outbox.ts'

/** With more unread data than this, a link is full: its sessions send nothing more. */
const UNREAD_BYTES_MAX = 16 * 1024 * 1024
/** A front that has not read from a full link for this time is disconnected. It may connect again. */
const READ_TIMEOUT_MS = 10_000
/** Data is written in pieces, because the completion of each write shows that the front reads. */
const PIECE_BYTES_MAX = 256 * 1024

interface SessionLinkHandlers {
  readonly frame: (link: SessionLink, frame: Frame) => void
  readonly closed: (link: SessionLink) => void
  readonly bytes: (bytes: number) => void
}

/** A connection from a shard of a front, with the frames of all its sessions on this host. */
export class SessionLink implements Link {
  readonly #socket: Duplex
  readonly #handlers: SessionLinkHandlers
  readonly #decoder = new FrameDecoder()
  readonly #unsent: FrameBatch
  /** Data that the front has not read yet. The first piece is being written. */
  #unread: Buffer[] = []
  #unreadBytes = 0
  /** Callbacks of sessions that wait until the link is no longer full. */
  readonly #waiting = new Set<() => void>()
  /** Whether the front has read anything since the last check, and when it last had. */
  #hasRead = true
  #lastReadMs = 0
  /** Set by the first frame. */
  front: FrontIdentity | undefined
  takesPings = false

  constructor(socket: Duplex, handlers: SessionLinkHandlers) {
    this.#socket = socket
    this.#handlers = handlers
    this.#unsent = new FrameBatch(() => this.#flush())
    socket.on('data', (chunk: Buffer) => this.#read(chunk))
    socket.on('error', () => socket.destroy())
    socket.on('end', () => socket.end())
    socket.once('close', () => {
      this.#waiting.clear()
      handlers.closed(this)
    })
  }

  /** Address of the front's machine. Empty when unknown. */
  get address(): string {
    return (this.#socket as Partial<Socket>).remoteAddress ?? ''
  }

  get #isFull(): boolean {
    return this.#unsent.bytes + this.#unreadBytes > UNREAD_BYTES_MAX
  }

  isFullFor(data: string | Uint8Array): boolean {
    return this.#isFull && !this.#unsent.has(data)
  }

  wait(callback: () => void): void {
    this.#waiting.add(callback)
  }

  send(frame: Frame): void {
    this.#unsent.add(frame)
  }

  acknowledge(sid: SessionId, n: number): void {
    this.#unsent.acknowledge(sid, n)
  }

  /** Disconnects a front that has stopped reading. Call it regularly. */
  check(nowMs: number): void {
    if (this.#hasRead || !this.#isFull) this.#lastReadMs = nowMs
    this.#hasRead = false
    if (nowMs - this.#lastReadMs > READ_TIMEOUT_MS) this.#socket.destroy()
    else this.#unsent.dropUnusedData()
  }

  destroy(): void {
    this.#socket.destroy()
  }

  /** Sends the remaining frames, then closes. */
  end(): void {
    this.#flush()
    for (const bytes of this.#unread.splice(1)) this.#socket.write(bytes)
    this.#socket.end(() => this.#socket.destroy())
  }

  #read(chunk: Buffer): void {
    this.#handlers.bytes(chunk.length)
    try {
      for (const frame of this.#decoder.push(chunk)) this.#handlers.frame(this, frame)
    } catch {
      // The peer is not a front, or has an incompatible version. It must reconnect.
      this.#socket.destroy()
    }
  }

  #flush(): void {
    const bytes = this.#unsent.take()
    if (!bytes || this.#socket.destroyed) return
    this.#handlers.bytes(bytes.length)
    this.#unreadBytes += bytes.length
    for (let at = 0; at < bytes.length; at += PIECE_BYTES_MAX) {
      this.#unread.push(bytes.subarray(at, at + PIECE_BYTES_MAX))
      if (this.#unread.length === 1) this.#write()
    }
  }

  #write(): void {
    const piece = this.#unread[0]!
    this.#socket.write(piece, () => {
      this.#hasRead = true
      this.#unread.shift()
      this.#unreadBytes -= piece.length
      if (this.#unread.length > 0) this.#write()
      this.#resumeSending()
    })
  }

  #resumeSending(): void {
    for (const callback of this.#waiting) {
      if (this.#isFull) return
      this.#waiting.delete(callback)
      callback()
    }
  }
}
