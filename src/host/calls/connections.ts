/**
 * The WebSockets that code in this process opens to workers. The process is their client as a front is for others: they
 * stay open when the worker moves.
 */
import { randomBytes } from 'node:crypto'
import type { AriesError } from '../../base/errors.ts'
import { formatWorkerId } from '../../base/identity.ts'
import { limitReached } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { Links } from '../../wire/links.ts'
import type { Owners } from '../../wire/owners.ts'
import type {
  Acceptance,
  ClientEnd,
  ClientHandlers,
  Opening,
  Refusal,
} from '../../wire/sessions/client-session.ts'
import { ClientSessions } from '../../wire/sessions/client-sessions.ts'
import type { PlainAnswer, SessionPlace } from '../../wire/sessions/session-frames.ts'
import { CallError, callErrorFrom } from '../../worker/call-error.ts'
import type {
  Closing,
  Connection,
  MessageOrClose,
  MessageReceiver,
  OpenedConnection,
} from '../../worker/connection.ts'
import type { ForwardTarget } from '../../worker/forward-target.ts'

/** Time to reach a host. */
const CONNECT_TIMEOUT_MS = 5_000
/** Limit for messages that the worker has not acknowledged. Above it, the WebSocket is closed. */
const UNACKNOWLEDGED_BYTES_MAX = 64 * 1024 * 1024
/** RFC 6455, 7.4.1: closed without a close frame. */
const ABNORMAL_CLOSURE = 1006

interface ConnectionsDeps {
  readonly log: Pick<Logger, 'info' | 'error'>
  readonly links: Links
  readonly owners: Owners
}

/** The turn or task that opens a WebSocket. */
interface CallingCode {
  /** Its messages are sent when this promise resolves. */
  readonly settled?: () => Promise<void> | undefined
  /** Called when the WebSocket is closed or was handed over. */
  readonly over?: () => void
}

export class Connections {
  readonly #sessions: ClientSessions
  readonly #openMax: number

  constructor(
    deps: ConnectionsDeps,
    init: { readonly node: string; readonly calls: ConfigFile['calls'] },
  ) {
    const { timeoutMs, inFlightMax } = init.calls
    this.#openMax = inFlightMax
    // Hosts take a front with a new boot number for the same one.
    const front = `${init.node}-${randomBytes(6).toString('hex')}`
    this.#sessions = new ClientSessions(
      { ...deps, stats: { sessions: 0, sessionsTotal: 0, rehomed: 0 } },
      { front, shard: 0, boot: 0 },
      {
        connectionsMax: inFlightMax,
        connectTimeoutMs: CONNECT_TIMEOUT_MS,
        ownerTimeoutMs: timeoutMs,
      },
    )
  }

  async open(
    to: ForwardTarget,
    caller: CallingCode = {},
  ): Promise<(OpenedConnection & { readonly connection: OpenConnection }) | PlainAnswer> {
    const worker = formatWorkerId(to.id)
    if (this.#sessions.size >= this.#openMax) {
      const message = `${this.#openMax} WebSockets to workers are open already (calls.inFlightMax)`
      limitReached('calls.inFlightMax', message)
      throw new CallError('ARIES_E_OVERLOADED', worker, message)
    }
    const { promise, resolve, reject } = Promise.withResolvers<Acceptance | PlainAnswer>()
    const connection = new OpenConnection(to, { accepted: resolve, failed: reject, ...caller })
    const session = this.#sessions.open(to.id, connection)
    connection.detach = () => {
      if (session.hasEnded) return undefined
      caller.over?.()
      return this.#sessions.handOver(session)
    }
    const answer = await promise
    if ('status' in answer) return answer
    const { headers = [], protocol } = answer
    const chosen = protocol === '' ? [] : [['sec-websocket-protocol', protocol] as const]
    return { connection, headers: [...headers, ...chosen] }
  }

  nodeDown(node: string): void {
    this.#sessions.nodeDown(node)
  }

  close(): Promise<void> {
    return this.#sessions.close(0)
  }
}

interface ConnectionInit extends CallingCode {
  readonly accepted: (answer: Acceptance | PlainAnswer) => void
  readonly failed: (error: CallError) => void
}

/** The end of a WebSocket for the code that has opened it. */
export class OpenConnection implements Connection, Opening, ClientEnd {
  readonly receivesCloseCodes = true
  /** Always 0, because a host sends no more before the code has taken the last message. */
  readonly bufferedBytes = 0
  readonly request: Opening['request']
  detach: (() => SessionPlace | undefined) | undefined
  readonly #worker: string
  readonly #init: ConnectionInit
  #handlers: ClientHandlers | undefined
  /** Receives the messages of the worker. */
  #end: MessageReceiver | undefined
  /** Messages that arrived before `#end` was set. */
  #undelivered: (readonly [said: MessageOrClose, handedOn: (() => void) | undefined])[] = []
  /** Resolves when the last message is sent. Messages wait until the changes before them are stored. */
  #pendingSend: Promise<void> | undefined
  /** Lengths of the messages that the worker has not handled yet. */
  readonly #unacknowledged: number[] = []
  #unacknowledgedBytes = 0
  #acknowledged = 0
  /** How the code has closed it. */
  #closing: Closing | undefined

  constructor({ id, url, headers }: ForwardTarget, init: ConnectionInit) {
    this.#worker = formatWorkerId(id)
    this.#init = init
    this.request = { url, headers, isCall: true }
  }

  // For the code that has opened it.

  deliverTo(end: MessageReceiver): void {
    this.#end = end
    this.detach = undefined
    for (const [said, handedOn] of this.#undelivered.splice(0)) this.#deliver(said, handedOn)
  }

  receive(said: MessageOrClose): void {
    const settled = this.#init.settled?.()
    if (!settled && !this.#pendingSend) this.#send(said)
    else {
      const before = this.#pendingSend
      this.#pendingSend = Promise.all([before, settled]).then(
        () => this.#send(said),
        // The changes were not stored, so no message may be sent that depends on them.
        () => this.end(),
      )
    }
  }

  /** The code has failed. */
  end(): void {
    this.#send({ code: ABNORMAL_CLOSURE, reason: '' })
  }

  #send(said: MessageOrClose): void {
    if (this.#closing) return
    if (typeof said === 'object' && 'code' in said) {
      this.#closing = said
      this.#handlers!.closed(said.code, said.reason)
      return
    }
    this.#unacknowledged.push(said.length)
    this.#unacknowledgedBytes += said.length
    if (this.#unacknowledgedBytes > UNACKNOWLEDGED_BYTES_MAX) {
      limitReached(
        'fixed.waitingMessages',
        'a worker did not handle the messages of a client fast enough',
      )
      this.#send({ code: 1013, reason: 'the worker does not take the messages' })
    } else this.#handlers!.data(said)
  }

  // For the session.

  accept(handlers: ClientHandlers, by: Acceptance): ClientEnd {
    this.#handlers = handlers
    this.#init.accepted(by)
    return this
  }

  refuse(_status: number, error: AriesError, { answer, thrown }: Refusal): void {
    if (answer) this.#init.accepted(answer)
    else this.#init.failed(callErrorFrom(error, this.#worker, thrown))
  }

  send(data: string | Uint8Array, handedOn: () => void): void {
    this.#deliver(data, handedOn)
  }

  /** Does nothing, because `hear` has its own limit. */
  setReading(): void {}

  acknowledge(n: number): void {
    for (; this.#acknowledged < n && this.#unacknowledged.length > 0; this.#acknowledged++) {
      this.#unacknowledgedBytes -= this.#unacknowledged.shift()!
    }
  }

  /** The worker has closed it, or is lost. */
  close(code: number, reason: string): void {
    this.#deliver({ code, reason })
    this.#handlers!.closed(code, reason)
  }

  /** The worker has received the close frame of the code. */
  ended(): void {
    if (this.#closing) this.#deliver(this.#closing)
  }

  #deliver(said: MessageOrClose, handedOn?: () => void): void {
    if (!this.#end) {
      this.#undelivered.push([said, handedOn])
      return
    }
    this.#end.receive(said)
    handedOn?.()
    if (typeof said === 'object' && 'code' in said) this.#init.over?.()
  }
}
