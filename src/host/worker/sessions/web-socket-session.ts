import { limitReached } from '../../../base/limits.ts'
import type { PingListener } from '../../../wire/sessions/session-frames.ts'
import { type Bytes, copyBytes, viewOf } from '../../../worker/bytes.ts'
import { RELAY_PINGS, type RelaysPings } from '../../../worker/pings.ts'
import { decodeValue } from '../../../worker/section.ts'
import type { WorkerSocket } from '../../../worker/web-socket.ts'
import type { Worker } from '../../../worker/worker.ts'
import type { Output, Turn } from '../turns/turn.ts'
import { type Attached, checkTags, packData } from './attached.ts'
import type { CarriedWebSocket } from './carried.ts'
import { MESSAGE_BYTES } from './outbox.ts'
import { PingRelay } from './ping-relay.ts'
import { type SessionInit, type SessionWorker, WorkerSession } from './session.ts'
import type { ChangesSessions, LoggedSession, TurnEvents } from './session-events.ts'

/** Limit of a close frame (RFC 6455, 5.5). */
const REASON_LENGTH_MAX = 123

interface WebSocketInit extends SessionInit {
  readonly url: string
  readonly offered?: readonly string[]
}

export class WebSocketSession
  extends WorkerSession
  implements WorkerSocket, LoggedSession, RelaysPings
{
  readonly url: string
  /** Only `WorkerSessions.attach` changes it. */
  attached: Attached
  readonly #offered: readonly string[]
  #turnOutput: WebSocketOutput | undefined
  /** The last turn that changed `attached`. */
  #attachedInTurn: Turn | undefined

  constructor(init: WebSocketInit) {
    super(init)
    this.url = init.url
    this.#offered = init.offered ?? []
    this.attached = { protocol: this.#offered[0] ?? '', data: undefined, tags: [] }
  }

  static fromCarried(
    carried: CarriedWebSocket,
    worker: SessionWorker,
    nowMs: number,
  ): WebSocketSession {
    const { sid: id, url, front, requestId, secret } = carried
    const session = new WebSocketSession({ id, url, front, worker, requestId, secret })
    const { protocol = '', data, tags = [] } = carried
    session.attached = { protocol, data, tags }
    session.restore(carried, nowMs)
    return session
  }

  carry(): CarriedWebSocket {
    const { url, secret } = this
    return { ...this.carriedNumbers(), url, ...(secret && { secret }), ...this.attached }
  }

  override get logged(): LoggedSession {
    return this
  }

  callOpen(instance: Worker, request: () => Request): unknown {
    return instance.webSocketOpen?.(this, request())
  }

  callMessage(instance: Worker, data: string | Uint8Array): unknown {
    return instance.webSocketMessage?.(this, data)
  }

  callClose(instance: Worker, code: number, reason: string): unknown {
    return instance.webSocketClose?.(this, code, reason)
  }

  send(message: string | Bytes): void {
    const data = typeof message === 'string' ? message : viewOf(message)
    if (data === undefined)
      throw new TypeError('a message must be a string, an ArrayBuffer or a view of one')
    const { sendBytesMax } = this.worker.sessions
    if (Buffer.byteLength(data) > sendBytesMax) {
      limitReached('host.sendBytesMax', 'a message of a worker was too large')
      throw new RangeError(`a message may have at most ${sendBytesMax} bytes (host.sendBytesMax)`)
    }
    // A client may disconnect at any time, so sending to it is not an error of the turn.
    if (this.closing) return
    if (this.mustSendLater) {
      let copy = typeof data === 'string' ? data : copyBytes(data)!
      const { afterOpen } = this
      if (afterOpen) this.addUncommitted(copy.length, 0)
      else if (!this.worker.running.interleaves) copy = this.worker.sessions.keep(copy)
      this.sendLater(() => {
        if (afterOpen) this.outbox.removeUncommitted(copy.length)
        this.send(copy)
      })
      return
    }
    const turn = this.worker.running.sendingTurn
    if (this.#turnOutput?.turn !== turn) {
      const before = turn.outputs.at(-1)
      this.#turnOutput = new WebSocketOutput(
        this,
        turn,
        before instanceof WebSocketOutput ? before : undefined,
      )
      turn.outputs.push(this.#turnOutput)
    }
    this.#turnOutput.add(data)
  }

  close(code = 1000, reason = ''): void {
    if (this.closing) return
    if (!Number.isInteger(code) || (code !== 1000 && (code < 1001 || code > 4999))) {
      throw new RangeError(
        `${code} is not a valid close code; use 1000, or a code of your own such as 4000`,
      )
    }
    if (this.mustSendLater) {
      this.sendLater(() => this.close(code, reason))
      return
    }
    this.closeAfterTurn(code, String(reason).slice(0, REASON_LENGTH_MAX))
  }

  [RELAY_PINGS](listener: PingListener): (data: Uint8Array) => void {
    const pings = new PingRelay(this, listener)
    this.pings = pings
    return (data) => pings.ping(copyBytes(data)!)
  }

  override get protocol(): string {
    return this.attached.protocol
  }

  getProtocol(): string {
    return this.protocol
  }

  setProtocol(protocol: string): void {
    if (this.accepted) throw new Error('only `webSocketOpen` can choose the subprotocol')
    if (!this.#offered.includes(protocol)) {
      throw new RangeError(
        `the client does not offer the subprotocol "${protocol}"; choose a subprotocol from its Sec-WebSocket-Protocol header`,
      )
    }
    this.#attach({ protocol })
  }

  getData(): unknown {
    const { data } = this.attached
    return data && decodeValue(data)
  }

  setData(data: unknown): void {
    this.#attach({ data: packData(data) })
  }

  getTags(): readonly string[] {
    return [...this.attached.tags]
  }

  setTags(tags: readonly string[]): void {
    this.#attach({ tags: checkTags(tags) })
  }

  #attach(changed: Partial<Attached>): void {
    const turn = this.worker.running.sendingTurn
    const before = this.attached
    this.worker.sessions.attach(this, { ...before, ...changed })
    if (this.#attachedInTurn === turn) return
    this.#attachedInTurn = turn
    const output: Output & ChangesSessions = {
      release: () => undefined,
      undo: () => this.worker.sessions.attach(this, before),
      report: ({ attached }) => void attached.push(this),
    }
    turn.outputs.push(output)
  }
}

/** The messages that one turn sent to one client. */
class WebSocketOutput implements Output, ChangesSessions {
  readonly turn: Turn
  messages: (string | Uint8Array)[] = []
  readonly #session: WebSocketSession
  #bytes = 0
  /** The output to the previous client. A broadcast sends the same messages to both. */
  #before: WebSocketOutput | undefined

  constructor(session: WebSocketSession, turn: Turn, before: WebSocketOutput | undefined) {
    this.#session = session
    this.turn = turn
    this.#before = before
  }

  /** A broadcast is in memory once. */
  get heldBytes(): number {
    let bytes = MESSAGE_BYTES
    for (const [i, data] of this.messages.entries()) {
      const before = this.#before?.messages[i]
      // Equal texts may be separate strings.
      if (before === data) this.messages[i] = before
      bytes += MESSAGE_BYTES + (before === data ? 0 : data.length)
    }
    return bytes
  }

  /** `data`: the author may change its bytes afterwards. */
  add(data: string | Uint8Array): void {
    this.messages.push(typeof data === 'string' ? data : this.#copyOf(data))
    this.#bytes += data.length
    this.#session.addUncommitted(data.length, this.#bytes)
  }

  release(): void {
    this.#session.outbox.removeUncommitted(this.#bytes)
    if (!this.#session.left) this.#session.deliver(this.messages, this.#bytes)
    this.#drop()
  }

  undo(): void {
    this.#session.outbox.removeUncommitted(this.#bytes)
    this.#drop()
  }

  again(): () => void {
    const { messages } = this
    return () => {
      for (const data of messages) this.#session.send(data)
    }
  }

  #drop(): void {
    this.messages = []
    this.#before = undefined
  }

  /** One copy for all clients that get the same bytes. */
  #copyOf(data: Uint8Array): Uint8Array {
    const before = this.#before?.messages[this.messages.length]
    if (isSame(before, data)) return before
    const { sentBytes } = this.turn
    if (isSame(sentBytes, data)) return sentBytes
    const copy = copyBytes(data)!
    this.turn.sentBytes = copy
    return copy
  }

  report({ sent }: TurnEvents): void {
    sent.set(this.#session, this.messages)
  }
}

function isSame(
  previous: string | Uint8Array | undefined,
  data: Uint8Array,
): previous is Uint8Array {
  return previous instanceof Uint8Array && Buffer.compare(previous, data) === 0
}
