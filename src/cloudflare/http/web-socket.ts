/** The project's `WebSocket`. Its peer is the other half of a pair, a client, an object or another server. */
import { deserialize, serialize } from 'node:v8'
import { limitReached } from '../../base/limits.ts'
import type { SessionPlace } from '../../wire/sessions/session-frames.ts'
import { copyBytes } from '../../worker/bytes.ts'
import type {
  Closing,
  Connection,
  MessageOrClose,
  MessageReceiver,
  OpenedConnection,
} from '../../worker/connection.ts'
import { dial } from './dial.ts'
import { type EventContext, eventContext, eventScheduler, whenResumed } from './event-context.ts'

/** The data that is stored with a hibernating client's connection. */
export interface HibernatedSocket {
  readonly tags: readonly string[]
  /** Serialized. Undefined: none. */
  readonly attachment?: Uint8Array | undefined
}

interface Defaults {
  readonly binaryType: 'blob' | 'arraybuffer'
  /** The project must answer close frames itself. */
  readonly isHalfOpen: boolean
}

/** They depend on the compatibility date of the project. */
let defaults: Defaults = { binaryType: 'blob', isHalfOpen: false }

export function setDefaults(own: Defaults): void {
  defaults = own
}

/** Exist under two names, on the class and on its instances. */
const STATES = { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 }
const { CONNECTING, OPEN, CLOSING, CLOSED } = STATES

const NOT_CONNECTED = 'Failed to establish websocket connection'
const PROTOCOL = 'sec-websocket-protocol'
const ATTACHMENT_BYTES_MAX = 16_384
/** RFC 6455, 5.5: a close frame has 125 bytes, two of which are the code. */
const REASON_BYTES_MAX = 123
/** Close codes for a close without a code, and for a lost connection. */
const NO_CODE = 1005
const LOST = 1006

/** The contents of received blobs, which can so be sent on at once. */
const blobBytes = new WeakMap<Blob, Uint8Array>()

/** Argument of the constructor for WebSockets that this module creates itself. */
const OWN = Symbol()

type Listener = ((event: Event) => void) | { handleEvent(event: Event): void }

type SocketUse =
  /** Not accepted yet. Messages are queued. */
  | 'new'
  | 'connecting'
  | 'accepted'
  /** Messages are events of the object. */
  | 'hibernating'
  /** It was returned in a response. Messages go to the client. */
  | 'returned'

export class ProjectWebSocket extends EventTarget implements MessageReceiver {
  static {
    Object.defineProperty(ProjectWebSocket, 'name', { value: 'WebSocket' })
    for (const [name, value] of Object.entries(STATES)) {
      const both = { [name]: value, [`READY_STATE_${name}`]: value }
      Object.assign(ProjectWebSocket, both)
      Object.assign(ProjectWebSocket.prototype, both)
    }
  }
  #binaryType: string = defaults.binaryType
  #url: string | null = null
  #protocol = ''
  #use: SocketUse = 'new'
  #other: MessageReceiver | undefined
  /** The peer, if it only sends messages after `deliverTo`. */
  #connection: Connection | undefined
  /** Receives the messages of this half after it was returned in a response. */
  #client: MessageReceiver | undefined
  #waiting: MessageOrClose[] = []
  /** Resolves when the messages that wait for a blob are sent. */
  #passing: Promise<void> | undefined
  #isHalfOpen = false
  /** Whether this end and the peer have closed the WebSocket. */
  #hasClosed = false
  #isClosed = false
  #hibernated: HibernatedSocket = { tags: [] }
  #save: ((kept: HibernatedSocket) => void) | undefined
  /** Context of the code that accepted the WebSocket. */
  #context: EventContext | undefined
  readonly #listeners = new WeakMap<object, (event: Event) => void>()
  /** Schedules the event of a received message. */
  #schedule: (deliver: () => void) => void = setImmediate

  constructor(url: string | URL | typeof OWN, protocols: string | readonly string[] = []) {
    super()
    if (url === OWN) return
    const to = checkedUrl(url)
    this.#url = String(url)
    this.#use = 'connecting'
    this.#schedule = eventScheduler()
    const offered = [protocols].flat().join(', ')
    void this.#connect(to, new Headers(offered === '' ? [] : [[PROTOCOL, offered]]))
  }

  static pair(): [ProjectWebSocket, ProjectWebSocket] {
    const [a, b] = [new ProjectWebSocket(OWN), new ProjectWebSocket(OWN)]
    a.#other = b
    b.#other = a
    return [a, b]
  }

  /** Creates the project's end of an outside connection. */
  static to(other: Connection): ProjectWebSocket {
    const socket = new ProjectWebSocket(OWN)
    socket.#other = socket.#connection = other
    return socket
  }

  /** Restores the object's end of a hibernated WebSocket. */
  static wake(
    client: MessageReceiver,
    kept: HibernatedSocket,
    keep: (kept: HibernatedSocket) => void,
  ): ProjectWebSocket {
    const socket = new ProjectWebSocket(OWN)
    socket.#other = client
    socket.#use = 'hibernating'
    socket.#hibernated = kept
    socket.#save = keep
    return socket
  }

  /** Connects a client to a half that was returned in a response. Returns the receiver of the client's messages. */
  static giveTo(client: MessageReceiver, half: ProjectWebSocket): MessageReceiver {
    if (half.#use === 'returned') {
      throw new TypeError("Can't return WebSocket that was already used in a response.")
    }
    if (half.#use !== 'new') {
      const how = half.#use === 'hibernating' ? 'acceptWebSocket()' : 'accept()'
      throw new TypeError(`Can't return WebSocket in a Response after calling ${how}.`)
    }
    half.#use = 'returned'
    half.#client = client
    half.#listen()
    return half.#other!
  }

  /** `ctx.acceptWebSocket` */
  static hibernate(socket: ProjectWebSocket, tags: readonly string[]): void {
    const why = 'Cannot call `acceptWebSocket()`'
    if (socket.#use !== 'new') {
      throw new Error(`${why} if the WebSocket was already accepted via \`accept()\``)
    }
    if (socket.#other instanceof ProjectWebSocket && socket.#other.#use !== 'new') {
      throw new Error(
        `${why} on this WebSocket because its pair has already been accepted or used in a Response.`,
      )
    }
    socket.#use = 'hibernating'
    socket.#hibernated = { ...socket.#hibernated, tags }
  }

  // Static, because projects give WebSockets properties of their own.
  static hibernates(socket: ProjectWebSocket): boolean {
    return socket.#use === 'hibernating'
  }

  /** `ctx.getTags` */
  static tagsOf(socket: ProjectWebSocket): string[] {
    if (socket.#use === 'hibernating') return [...socket.#hibernated.tags]
    throw new Error(
      socket.#use === 'new'
        ? "you must call 'acceptWebSocket()' before attempting to access the tags of a WebSocket."
        : 'only hibernatable websockets can have tags.',
    )
  }

  /** Sets the function that stores the hibernation data, and calls it. */
  static hibernateWith(socket: ProjectWebSocket, keep: (kept: HibernatedSocket) => void): void {
    socket.#save = keep
    keep(socket.#hibernated)
  }

  /** Marks the peer's end as closed. The object gets an event for it and may still send messages. */
  static closes(socket: ProjectWebSocket): void {
    socket.#isClosed = true
  }

  /** Sends an automatic response, unless the WebSocket is closed. */
  static answer(socket: ProjectWebSocket, message: string): void {
    if (!socket.#hasClosed) socket.#other!.receive(message)
  }

  /** If possible, detaches the half: the client then connects directly to the returned session. */
  static handOver(half: ProjectWebSocket): SessionPlace | undefined {
    const place = half.#use === 'new' ? half.#connection?.detach?.() : undefined
    if (place) half.#use = 'returned'
    return place
  }

  get [Symbol.toStringTag](): string {
    return 'WebSocket'
  }

  get url(): string | null {
    return this.#url
  }

  get protocol(): string {
    return this.#protocol
  }

  get extensions(): string {
    return ''
  }

  get binaryType(): string {
    return this.#binaryType
  }

  set binaryType(type: string) {
    if (type === 'blob' || type === 'arraybuffer') this.#binaryType = type
  }

  get readyState(): number {
    if (this.#hasClosed && this.#isClosed) return CLOSED
    if (this.#hasClosed || this.#isClosed) return CLOSING
    return this.#use === 'connecting' ? CONNECTING : OPEN
  }

  accept(options?: { readonly allowHalfOpen?: boolean }): void {
    if (this.#use === 'connecting') {
      const message =
        "Websockets obtained from the 'new WebSocket()' constructor cannot call accept"
      throw new TypeError(message)
    }
    if (this.#use === 'accepted') return
    if (this.#use !== 'new') {
      const isReturned = this.#use === 'returned'
      const why = isReturned ? 'that was already used in a response' : 'after enabling hibernation'
      throw new TypeError(`Can't accept() WebSocket ${why}.`)
    }
    this.#use = 'accepted'
    this.#context = eventContext.getStore()
    this.#schedule = eventScheduler()
    this.#isHalfOpen = options?.allowHalfOpen ?? defaults.isHalfOpen
    this.#listen()
  }

  send(message: unknown): void {
    if (this.#hasClosed) throw new TypeError("Can't call WebSocket send() after close().")
    this.#mustBeAccepted()
    if (message instanceof Blob) this.#pass(blobBytes.get(message) ?? message.bytes())
    else this.#pass(copyBytes(message) ?? String(message))
  }

  close(code?: number, reason?: string): void {
    const closing = closingOf(code, reason)
    if (this.#hasClosed) return
    if (this.#use !== 'connecting') this.#mustBeAccepted()
    this.#hasClosed = true
    this.#pass(closing)
  }

  /** A blob takes time to read, and later messages wait for it. */
  #pass(message: MessageOrClose | Promise<Uint8Array>): void {
    if (!this.#passing && !(message instanceof Promise)) {
      this.#other?.receive(message)
      return
    }
    const passing = whenResumed(Promise.all([message, this.#passing]))
      .then(([read]) => this.#other?.receive(read))
      .catch((error: unknown) => this.#break(error))
      .finally(() => {
        if (this.#passing === passing) this.#passing = undefined
      })
    this.#passing = passing
  }

  serializeAttachment(attachment: unknown): void {
    const bytes = encode(attachment)
    if (bytes.length > ATTACHMENT_BYTES_MAX) {
      limitReached('fixed.attachmentBytes', 'the attachment of a WebSocket was too large')
      throw new Error(
        `A WebSocket 'attachment' cannot be larger than ${ATTACHMENT_BYTES_MAX} bytes. 'attachment' was ${bytes.length} bytes.`,
      )
    }
    this.#hibernated = { ...this.#hibernated, attachment: bytes }
    this.#save?.(this.#hibernated)
  }

  deserializeAttachment(): unknown {
    const { attachment } = this.#hibernated
    return attachment ? deserialize(attachment) : null
  }

  override addEventListener(
    type: string,
    listener: Listener | null,
    options?: Parameters<EventTarget['addEventListener']>[2],
  ): void {
    if (listener) super.addEventListener(type, this.#guarded(listener), options)
  }

  override removeEventListener(
    type: string,
    listener: Listener | null,
    options?: Parameters<EventTarget['removeEventListener']>[2],
  ): void {
    if (listener) super.removeEventListener(type, this.#guarded(listener), options)
  }

  receive(received: MessageOrClose): void {
    if (this.#client) this.#client.receive(received)
    else if (this.#use === 'accepted') this.#schedule(() => this.#deliver(received))
    else if (this.#use === 'new') this.#waiting.push(received)
  }

  /** Receives a message within the current event, without scheduling a new one. */
  static receiveNow(socket: ProjectWebSocket, received: MessageOrClose): void {
    if (socket.#use === 'accepted')
      eventContext.run(socket.#context!, () => socket.#deliver(received))
    else socket.receive(received)
  }

  async #connect(url: URL, headers: Headers): Promise<void> {
    let why = NOT_CONNECTED
    try {
      const answer = await dial(url, headers)
      if ('connection' in answer) {
        this.#connected(answer)
        return
      }
      why += `: the server answered ${answer.status}`
      await answer.body?.cancel()
    } catch (error) {
      why += `: ${(error as Error).message}`
    }
    this.#hasClosed = true
    this.#dispatch(Object.assign(new Event('error'), { message: why }))
    this.#closed({ code: LOST, reason: NOT_CONNECTED })
  }

  #connected({ connection, headers }: OpenedConnection): void {
    if (this.#hasClosed) {
      connection.receive({ code: LOST, reason: '' })
      this.#closed({ code: LOST, reason: NOT_CONNECTED })
      return
    }
    this.#other = this.#connection = connection
    this.#use = 'accepted'
    this.#protocol = new Headers(headers.map(([name, value]) => [name, value])).get(PROTOCOL) ?? ''
    this.#dispatch(new Event('open'))
    this.#listen()
  }

  #listen(): void {
    for (const received of this.#waiting.splice(0)) this.receive(received)
    this.#connection?.deliverTo(this)
  }

  #deliver(received: MessageOrClose): void {
    if (this.#isClosed) return
    if (typeof received === 'string')
      this.#dispatch(new MessageEvent('message', { data: received }))
    else if (received instanceof Uint8Array) {
      const bytes = new Uint8Array(received)
      const data = this.#binaryType === 'blob' ? new Blob([bytes]) : bytes.buffer
      if (data instanceof Blob) blobBytes.set(data, bytes)
      this.#dispatch(new MessageEvent('message', { data }))
    } else this.#closed(received)
  }

  #closed(closing: Closing): void {
    this.#isClosed = true
    const wasClean = closing.code !== LOST
    if (wasClean && !this.#isHalfOpen && !this.#hasClosed) {
      this.#hasClosed = true
      this.#other!.receive(closing)
    }
    this.#dispatch(new CloseEvent('close', { ...closing, wasClean }))
  }

  #dispatch(event: Event): void {
    const own: unknown = Reflect.get(this, `on${event.type}`)
    if (typeof own === 'function') {
      this.addEventListener(event.type, own as Listener, { once: true })
    }
    this.dispatchEvent(event)
  }

  /** Wraps a listener, because Node would report its exceptions as uncaught errors. */
  #guarded(listener: Listener): (event: Event) => void {
    let guarded = this.#listeners.get(listener)
    if (!guarded) {
      guarded = (event) => {
        try {
          if (typeof listener === 'function') listener.call(this, event)
          else listener.handleEvent(event)
        } catch (error) {
          this.#break(error)
        }
      }
      this.#listeners.set(listener, guarded)
    }
    return guarded
  }

  #break(error: unknown): void {
    console.error(error)
    if (this.#hasClosed && this.#isClosed) return
    this.#hasClosed = this.#isClosed = true
    this.#other!.receive({ code: LOST, reason: '' })
    const message = `Uncaught ${String(error)}`
    this.#dispatch(Object.assign(new Event('error'), { message, error }))
  }

  #mustBeAccepted(): void {
    if (this.#use !== 'new' && this.#other) return
    throw new TypeError(
      'You must call one of accept() or state.acceptWebSocket() on this WebSocket before sending messages.',
    )
  }
}

function checkedUrl(given: string | URL): URL {
  const why = 'WebSocket Constructor: The url'
  if (!URL.canParse(String(given))) throw invalid(`${why} is invalid.`, 'SyntaxError')
  const url = new URL(given)
  if (url.protocol === 'ws:' || url.protocol === 'wss:') return url
  throw invalid(`${why} scheme must be ws or wss.`, 'SyntaxError')
}

function closingOf(given?: number, why?: string): Closing {
  const code = given === undefined ? NO_CODE : Math.trunc(Number(given)) || 0
  const isForProjects = code >= 1000 && code < 5000 && ![1004, NO_CODE, LOST, 1015].includes(code)
  if (given !== undefined && !isForProjects) {
    throw invalid(`Invalid WebSocket close code: ${code}.`, 'InvalidAccessError')
  }
  const reason = why === undefined ? '' : String(why)
  if (given === undefined && why !== undefined) {
    const todo = 'If you specify a WebSocket close reason, you must also specify a code.'
    throw invalid(todo, 'InvalidAccessError')
  }
  if (Buffer.byteLength(reason) > REASON_BYTES_MAX) {
    throw invalid(
      `WebSocket close reason must not be longer than ${REASON_BYTES_MAX} bytes when UTF-8 encoded.`,
      'SyntaxError',
    )
  }
  return { code, reason }
}

function invalid(message: string, name: string): Error {
  return new DOMException(message, name)
}

function encode(value: unknown): Uint8Array {
  try {
    return serialize(value)
  } catch (error) {
    throw new DOMException((error as Error).message, 'DataCloneError')
  }
}

export class WebSocketPair {
  readonly 0: ProjectWebSocket
  readonly 1: ProjectWebSocket

  constructor() {
    const [first, second] = ProjectWebSocket.pair()
    this[0] = first
    this[1] = second
  }

  *[Symbol.iterator](): Generator<ProjectWebSocket> {
    yield this[0]
    yield this[1]
  }
}

export class WebSocketRequestResponsePair {
  readonly #request: string
  readonly #response: string

  constructor(request: string, response: string) {
    this.#request = String(request)
    this.#response = String(response)
  }

  get request(): string {
    return this.#request
  }

  get response(): string {
    return this.#response
  }
}
