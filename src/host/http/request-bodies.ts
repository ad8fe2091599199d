import { AriesError } from '../../base/errors.ts'
import { droppedBody } from '../../base/garbage.ts'
import { limitError } from '../../base/limits.ts'
import type { Clock } from '../../base/world.ts'
import { BodyBuffer } from './body-buffer.ts'
import type { BodySink, ServerExchange } from './server-exchange.ts'

/** Limit for all request bodies together that are being read or wait in mailboxes. */
const HELD_BYTES_MAX = 512 * 1024 * 1024
/** A body that takes longer to arrive is dropped when others need its memory. */
const SLOW_MS = 10_000

interface Upload {
  readonly sinceMs: number
  readonly refuse: (error: AriesError) => void
}

/**
 * Reads whole request bodies before the worker's turn, so that slow clients do not block a worker.
 * There is a limit for each body and one for all together.
 */
export class RequestBodies {
  readonly #clock: Clock
  readonly #bytesMax: number
  readonly #heldBytesMax: number
  readonly #held = new Map<ServerExchange, number>()
  /** Bodies that are still being read, oldest first. */
  readonly #uploads = new Map<ServerExchange, Upload>()
  heldBytes = 0

  constructor(
    deps: { clock: Clock },
    init: { readonly bytesMax: number; readonly heldBytesMax?: number },
  ) {
    this.#clock = deps.clock
    this.#bytesMax = init.bytesMax
    this.#heldBytesMax = init.heldBytesMax ?? HELD_BYTES_MAX
  }

  /** Rejects when the body is too large, or there are too many, or the client disconnects. */
  read(http: ServerExchange): Promise<Buffer> {
    if (http.head.contentLength > this.#bytesMax) return Promise.reject(this.#tooLarge())
    return new Promise((resolve, reject) => {
      const body = new BodyBuffer()
      let bytes = 0
      const sink: BodySink = {
        data: (piece) => {
          bytes += piece.length
          if (bytes > this.#bytesMax) reject(this.#tooLarge())
          else if (!this.#hasRoom(piece.length)) reject(overloaded())
          else {
            this.#hold(http, piece.length)
            return body.add(piece)
          }
          return true
        },
        end: () => {
          this.#uploads.delete(http)
          resolve(body.whole())
        },
        cut: () =>
          reject(
            new AriesError('ARIES_E_BAD_REQUEST', 'the request body was cut off before its end'),
          ),
      }
      this.#uploads.set(http, { sinceMs: this.#clock.nowMs(), refuse: reject })
      http.receive(sink)
    })
  }

  /** The request was answered. Until then its body stays in memory. */
  release(http: ServerExchange): void {
    this.#uploads.delete(http)
    const bytes = this.#held.get(http) ?? 0
    this.heldBytes -= bytes
    this.#held.delete(http)
    droppedBody(bytes)
  }

  /** Drops slow uploads if necessary, so that they do not block faster ones. */
  #hasRoom(bytes: number): boolean {
    for (const [http, { sinceMs, refuse }] of this.#uploads) {
      if (this.heldBytes + bytes <= this.#heldBytesMax) return true
      if (this.#clock.nowMs() - sinceMs < SLOW_MS) return false
      this.release(http)
      refuse(overloaded())
    }
    return this.heldBytes + bytes <= this.#heldBytesMax
  }

  #hold(http: ServerExchange, bytes: number): void {
    this.#held.set(http, (this.#held.get(http) ?? 0) + bytes)
    this.heldBytes += bytes
  }

  #tooLarge(): AriesError {
    return limitError(
      'host.bodyBytesMax',
      'ARIES_E_BODY_TOO_LARGE',
      `the limit for a request body is ${this.#bytesMax} bytes (host.bodyBytesMax)`,
    )
  }
}

function overloaded(): AriesError {
  return limitError(
    'fixed.waitingBodyBytes',
    'ARIES_E_OVERLOADED',
    'too many request bodies are waiting in this host process; try again later',
  )
}
