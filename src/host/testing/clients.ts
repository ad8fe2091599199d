/** Clients of workers in a test. They replace the front's side of a session. */

import type { Frame, PlainAnswer } from '../../wire/sessions/session-frames.ts'
import type { WorkerSession } from '../worker/sessions/session.ts'

/** RFC 6455, 7.4.1: closed without a close frame. */
const ABNORMAL_CLOSURE = 1006
/** Ends one direction of a raw connection. */
const END_OF_STREAM = new Uint8Array()

/** Resolves when all waiting mail of the worker has run and is committed. */
type WhenIdle = (worker: WorkerSession['worker']) => Promise<void>

/**
 * A WebSocket client. Each message it sends is a turn. The returned promise resolves when that turn
 * is over.
 */
export class TestClient {
  /** Messages received from the worker. */
  readonly messages: (string | Uint8Array)[] = []
  /** How the connection ended. A turn that throws closes it with 1011 and the error message. */
  closed: { readonly code: number; readonly reason: string } | undefined
  /** The response to a request whose WebSocket was not opened. */
  response: Response | undefined
  readonly #whenIdle: WhenIdle
  #session: WorkerSession | undefined
  #sent = 0

  constructor(whenIdle: WhenIdle) {
    this.#whenIdle = whenIdle
  }

  send(message: string | Uint8Array): Promise<void> {
    return this.#act((session) => {
      session.worker.sessions.receive(session, ++this.#sent, message)
    })
  }

  /** Disconnects the client. */
  close(code = 1000, reason = ''): Promise<void> {
    return this.#act((session) => {
      this.closed = { code, reason }
      session.worker.sessions.onClosed(session, code, reason)
    })
  }

  /** Attaches the worker's side of the session. It changes after a move. */
  attach(session: WorkerSession): void {
    this.#session = session
    session.showsErrors = true
    session.link = {
      isFullFor: () => false,
      wait: () => undefined,
      send: (frame) => this.#onMessage(frame),
      acknowledge: () => undefined,
    }
  }

  async #act(action: (session: WorkerSession) => void): Promise<void> {
    if (this.closed) throw new Error(`the connection is closed with code ${this.closed.code}`)
    const session = this.#session!
    action(session)
    await this.#whenIdle(session.worker)
  }

  #onMessage(frame: Frame): void {
    if (frame.type === 'message') {
      this.messages.push(frame.data)
      this.#session!.acknowledged(frame.n)
    } else if (frame.type === 'close') {
      this.closed = { code: frame.code, reason: frame.reason }
    } else if (frame.type === 'refuse') {
      this.closed = { code: ABNORMAL_CLOSURE, reason: frame.reason }
      const { status, reason, answer } = frame
      this.response = answer ? responseTo(answer) : new Response(reason, { status })
    }
  }
}

function responseTo({ status, headers, body }: PlainAnswer): Response {
  const whole = body.length === 0 ? null : new Uint8Array(body)
  return new Response(whole, { status, headers: headers.map(([name, value]) => [name, value]) })
}

/** A client with a raw TCP connection. */
export class TestTcpClient extends TestClient {
  /** All data received from the worker, as text. */
  get text(): string {
    return Buffer.concat(this.messages as Uint8Array[]).toString()
  }

  /** Whether the worker has ended its side. */
  get ended(): boolean {
    return this.closed !== undefined || this.messages.at(-1)?.length === 0
  }

  override send(data: string | Uint8Array): Promise<void> {
    return super.send(Buffer.from(data))
  }

  /** Ends the client's side. The client can still receive. */
  end(): Promise<void> {
    return super.send(END_OF_STREAM)
  }
}
