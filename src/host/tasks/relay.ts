/**
 * Relays a request that one thread received to the thread that runs its task. Request body and
 * response are sent as messages over a separate port, with backpressure in both directions.
 */
import type { MessagePort } from 'node:worker_threads'
import { release } from '../../base/garbage.ts'
import type { Outbox } from '../../net/sockets.ts'
import { isEventStream } from '../../wire/first-client.ts'
import { ParsedRequest } from '../../wire/http1/request-head.ts'
import { MEMBER_LIMITS } from '../http/http1-server.ts'
import { type BodySink, type RequestConnection, ServerExchange } from '../http/server-exchange.ts'
import type { TaskBody } from './task-body.ts'

/** Maximum bytes sent to the other side without an acknowledgement. */
const IN_FLIGHT_BYTES_MAX = 262_144

/** Messages to the thread that runs the task. */
type ToRunner =
  | { readonly head: string; readonly remoteAddress: string; readonly mayFollow: boolean }
  | { readonly body: Uint8Array }
  | { readonly ended: true }
  /** The request body was cut off. */
  | { readonly cut: true }
  /** This many bytes of the response were passed on. */
  | { readonly acknowledged: number }
  | { readonly gone: true }

type FromRunner =
  /** The task thread is ready to receive the body. */
  | { readonly ready: true }
  | { readonly answer: Uint8Array; readonly isLast: boolean; readonly keepAlive: boolean }
  /** The response was cut off. */
  | { readonly broken: true }
  | { readonly acknowledged: number }

/** The side that has the connection to the client. */
export class RelayedRequest {
  readonly #port: MessagePort
  readonly #http: ServerExchange
  readonly #body: TaskBody | undefined
  /** Bytes of the body that the other side has not acknowledged. */
  #inFlightBytes = 0
  /** Bytes of the response that have arrived since the last acknowledgement. */
  #receivedBytes = 0
  #isClosed = false
  #wake: (() => void) | undefined

  /** `gone` is called when the client disconnects. */
  constructor(
    port: MessagePort,
    http: ServerExchange,
    body: TaskBody | undefined,
    gone: () => void,
  ) {
    this.#port = port
    this.#http = http
    this.#body = body
    port.on('message', (message: FromRunner) => this.#onMessage(message))
    http.onDrain = () => this.#acknowledge()
    http.onGone = () => {
      this.#post({ gone: true })
      this.#wake?.()
      gone()
    }
    this.#post({
      head: http.head.fields.text,
      remoteAddress: http.remoteAddress,
      mayFollow: http.mayFollow,
    })
  }

  close(): void {
    this.#isClosed = true
    this.#port.close()
  }

  async #send(body: TaskBody): Promise<void> {
    try {
      for (let piece = await body.next(); piece !== undefined; piece = await body.next()) {
        this.#inFlightBytes += piece.length
        this.#post({ body: piece }, [piece.buffer])
        while (this.#inFlightBytes > IN_FLIGHT_BYTES_MAX && !this.#http.over) {
          await new Promise<void>((resolve) => {
            this.#wake = resolve
          })
        }
      }
      this.#post({ ended: true })
    } catch {
      this.#post({ cut: true })
    }
  }

  #onMessage(message: FromRunner): void {
    if ('ready' in message) {
      if (this.#body !== undefined) void this.#send(this.#body)
    } else if ('acknowledged' in message) {
      this.#inFlightBytes -= message.acknowledged
      this.#wake?.()
    } else if ('broken' in message) this.#http.destroy()
    else {
      if (!this.#http.answered) this.#noteEventStream(message.answer)
      this.#receivedBytes += message.answer.length
      const isReady = message.answer.length === 0 || this.#http.relay(message.answer)
      if (message.isLast) {
        this.#http.relayed(message.keepAlive)
        this.close()
      } else if (isReady) this.#acknowledge()
    }
  }

  /** `begin`: the first bytes of the response. Each message has whole chunks, so the last chunk may follow any. */
  #noteEventStream(begin: Uint8Array): void {
    const http = this.#http
    if (http.head.method !== 'GET') return
    const bytes = Buffer.from(begin.buffer, begin.byteOffset, begin.length)
    const head = bytes.toString('latin1', 0, bytes.indexOf('\r\n\r\n'))
    const isChunked = head.endsWith('\r\ntransfer-encoding: chunked')
    if (!isChunked || !isEventStream(/^content-type: (.*)/m.exec(head)?.[1])) return
    http.endEventStream = () => {
      http.relay(Buffer.from('0\r\n\r\n'))
      http.onGone?.()
      http.relayed(http.mayFollow)
    }
  }

  #acknowledge(): void {
    if (this.#receivedBytes === 0) return
    this.#post({ acknowledged: this.#receivedBytes })
    this.#receivedBytes = 0
  }

  #post(message: ToRunner, transferred: ArrayBuffer[] = []): void {
    if (!this.#isClosed) this.#port.postMessage(message, transferred)
  }
}

/** The side that runs the task. `take` gets the request as if it had arrived in this thread. */
export function takeRelayed(port: MessagePort, take: (http: ServerExchange) => void): void {
  let connection: PortConnection | undefined
  port.on('message', (message: ToRunner) => {
    if (!('head' in message)) {
      connection?.onMessage(message)
      return
    }
    const head = new ParsedRequest(message.head, MEMBER_LIMITS.fieldsMax)
    connection = new PortConnection(port, head, message)
    take(connection.exchange)
    port.postMessage({ ready: true } satisfies FromRunner)
  })
}

class PortConnection implements RequestConnection {
  readonly exchange: ServerExchange
  readonly remoteAddress: string
  readonly isLinked = false
  readonly out: Pick<Outbox, 'text' | 'piece'>
  readonly #port: MessagePort
  readonly #mayFollow: boolean
  #waiting: Buffer[] = []
  #sink: BodySink | undefined
  /** Bytes of the response that the other side has not acknowledged. */
  #inFlightBytes = 0
  #isPaused = false
  /** Bytes of the body that have arrived since the last acknowledgement. */
  #receivedBytes = 0

  constructor(
    port: MessagePort,
    head: ParsedRequest,
    init: { readonly remoteAddress: string; readonly mayFollow: boolean },
  ) {
    this.#port = port
    this.remoteAddress = init.remoteAddress
    this.#mayFollow = init.mayFollow
    this.out = {
      text: (text) => void this.#waiting.push(Buffer.from(text, 'latin1')),
      piece: (piece) => void this.#waiting.push(piece),
    }
    this.exchange = new ServerExchange(this, head, '')
  }

  onMessage(message: Exclude<ToRunner, { head: string }>): void {
    if ('body' in message) {
      this.#receivedBytes += message.body.length
      if (this.#sink?.data(Buffer.from(message.body.buffer)) === true) release(message.body)
      if (!this.#isPaused) this.#acknowledge()
    } else if ('ended' in message) this.#sink?.end()
    else if ('cut' in message) this.#sink?.cut()
    else if ('gone' in message) this.exchange.gone()
    else {
      const wasFull = this.#inFlightBytes > IN_FLIGHT_BYTES_MAX
      this.#inFlightBytes -= message.acknowledged
      if (wasFull && this.#inFlightBytes <= IN_FLIGHT_BYTES_MAX) this.exchange.onDrain?.()
    }
  }

  receive(sink: BodySink): void {
    this.#sink = sink
  }

  pauseBody(isPaused: boolean): void {
    this.#isPaused = isPaused
    if (!isPaused) this.#acknowledge()
  }

  mayFollow(): boolean {
    return this.#mayFollow
  }

  flush(): boolean {
    this.#send(false, false)
    return this.#inFlightBytes <= IN_FLIGHT_BYTES_MAX
  }

  done(keepAlive: boolean): void {
    this.#send(true, keepAlive)
  }

  destroy(): void {
    this.#port.postMessage({ broken: true } satisfies FromRunner)
  }

  #acknowledge(): void {
    if (this.#receivedBytes === 0) return
    this.#port.postMessage({ acknowledged: this.#receivedBytes } satisfies FromRunner)
    this.#receivedBytes = 0
  }

  #send(isLast: boolean, keepAlive: boolean): void {
    if (this.#waiting.length === 0 && !isLast) return
    const answer = new Uint8Array(Buffer.concat(this.#waiting))
    this.#waiting = []
    this.#inFlightBytes += answer.length
    this.#port.postMessage({ answer, isLast, keepAlive } satisfies FromRunner)
  }
}
