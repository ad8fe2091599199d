import type { AriesError } from '../../../base/errors.ts'
import type { OwnerAddress } from '../../../wire/headers.ts'
import { isInnerHeader } from '../../../wire/http1/fields.ts'
import type { Frame, PlainAnswer, SessionPlace } from '../../../wire/sessions/session-frames.ts'
import { packedCause } from '../../../worker/call-error.ts'
import { faultOf, responseOf } from '../../../worker/foreign-response.ts'
import { isResponse } from '../../../worker/lean-response.ts'
import { isOpened, type OpenedWith } from '../../../worker/opened.ts'
import type { Worker } from '../../../worker/worker.ts'
import { matchesCoding } from '../../http/content-coding.ts'
import { readUpTo } from '../../http/read-up-to.ts'
import { isPromise, type Output } from '../turns/turn.ts'
import type { WorkerSession } from './session.ts'
import type { ChangesSessions, TurnEvents } from './session-events.ts'
import { SessionMail } from './session-mail.ts'
import { WebSocketSession } from './web-socket-session.ts'

type Refusal = Extract<Frame, { type: 'refuse' }>

const ANSWER_BYTES_MAX = 64 * 1024

/** Headers of the WebSocket handshake, which the front sets. */
const OF_HANDSHAKE = /^(connection|upgrade|content-length|sec-websocket-.*)$/

/** The turn accepts the client, or answers its request with the response of the worker. */
export class OpenMail extends SessionMail implements Output, ChangesSessions {
  override readonly inOutage = 'refused'
  readonly #request: () => Request
  readonly #isCall: boolean
  #answer: PlainAnswer | undefined
  #goesOn: SessionPlace | undefined

  /** `isCall`: see `open` in `src/wire/sessions/session-frames.ts`. */
  constructor(session: WorkerSession, arrivedMs: number, request: () => Request, isCall = false) {
    super(session, arrivedMs)
    this.#request = request
    this.#isCall = isCall
  }

  /** A durable session is written to the log. */
  get mayOnlyRead(): boolean {
    return !this.session.logged || !this.session.worker.sessions.log
  }

  run(instance: Worker): unknown {
    const { session } = this
    const { running, sessions } = session.worker
    sessions.log?.checkRoom()
    // First, so that the front receives `accept` before any message of the session.
    if (running.interleaves) session.afterOpen = []
    else running.sendingTurn.outputs.push(this)
    sessions.add(session)
    session.isKnown = true
    const opened = session.callOpen(instance, this.#request)
    const answered = isPromise(opened)
      ? opened.then((value) => this.#answerInstead(value))
      : this.#answerInstead(opened)
    if (!running.interleaves) return answered
    return isPromise(answered) ? answered.then(() => this.#opened()) : this.#opened()
  }

  /** Events of an interleaving worker cannot undo what they have sent, so the client is accepted when the event ends. */
  #opened(): void {
    const { session } = this
    const queued = session.afterOpen
    // The event has already failed.
    if (!queued) return
    session.afterOpen = undefined
    session.worker.running.sendingTurn.outputs.push(this)
    for (const callback of queued) callback()
  }

  /** If the worker returned a response, the client gets that instead of a WebSocket. */
  #answerInstead(returned: unknown): Promise<void> | undefined {
    // A raw connection has no request to answer.
    if (returned === undefined || !(this.session instanceof WebSocketSession)) return undefined
    if (isOpened(returned)) {
      this.#openWith(returned.by)
      return undefined
    }
    const fault = faultOf(returned)
    if (fault === undefined) return this.#answerWith(responseOf(returned))
    // Any other value has no meaning.
    if (isResponse(returned)) throw new TypeError(`webSocketOpen: ${fault}`)
    return undefined
  }

  #openWith({ headers, staysAwake, goesOn }: OpenedWith): void {
    const { session } = this
    const passedHeaders = [...headers].filter(
      ([name]) => !isInnerHeader(name) && !OF_HANDSHAKE.test(name),
    )
    const protocol = headers.get('sec-websocket-protocol') ?? ''
    session.openedWith = { protocol, headers: passedHeaders }
    session.staysAwake = staysAwake === true
    this.#goesOn = goesOn
    if (goesOn) session.closing = true
  }

  async #answerWith(response: Response): Promise<void> {
    const body = await readUpTo(response, ANSWER_BYTES_MAX)
    if (!body) {
      throw new RangeError(
        `the response of webSocketOpen may have at most ${ANSWER_BYTES_MAX} bytes`,
      )
    }
    const headers = [...response.headers].filter(([name, value]) => {
      if (isInnerHeader(name) || name === 'content-length') return false
      return name !== 'content-encoding' || matchesCoding(value, body)
    })
    this.#answer = { status: response.status, headers, body }
    // The worker can send nothing more to this client.
    this.session.closing = true
  }

  release(): void {
    const { session } = this
    const { id: sid } = session
    if (this.#goesOn) {
      session.link?.send({ type: 'accept', sid, ...session.response, goesOn: this.#goesOn })
    } else if (this.#answer) {
      const { status } = this.#answer
      const reason = 'the worker does not open a WebSocket'
      session.link?.send({ type: 'refuse', sid, status, reason, answer: this.#answer })
    } else {
      session.accepted = true
      session.link?.send({ type: 'accept', sid, ...session.response })
      session.pings?.onLinked()
      return
    }
    // Messages of the same turn are dropped, and no handler is called.
    session.link = undefined
    session.isKnown = false
    session.worker.sessions.remove(session)
  }

  report(events: TurnEvents): void {
    const { logged } = this.session
    if (logged && !this.#answer && !this.#goesOn) events.opened.push(logged)
  }

  /** The turn was undone, so the worker does not know the client. */
  undo(): void {
    this.session.isKnown = false
  }

  override fail(error: AriesError): void {
    const { code, message } = error
    const thrown = this.#isCall ? packedCause(error) : undefined
    this.#refuse(error.status, this.session.clientMessageOf(error), {
      ...(this.#isCall && { error: { code, message, ...(thrown && { thrown }) } }),
    })
  }

  override moved(owner: OwnerAddress): void {
    this.#refuse(421, 'the worker has moved', { owner })
  }

  #refuse(status: number, reason: string, more: Partial<Refusal>): void {
    const { session } = this
    session.closing = true
    session.isKnown = false
    session.afterOpen = undefined
    session.link?.send({ type: 'refuse', sid: session.id, status, reason, ...more })
    session.worker.sessions.remove(session)
  }
}
