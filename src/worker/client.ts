/**
 * `aries/client`, for browsers and Node: a WebSocket to a worker that connects again by itself. Its session goes
 * on then: no message is lost, repeated or out of order. It imports next to nothing, so that it stays small.
 */

import { pack, unpack } from './client-values.ts'

type AnyClass = abstract new (...args: never[]) => object
type Data = string | ArrayBuffer | ArrayBufferView<ArrayBuffer>

/** The methods of a class that its `clientMethods` opens to clients, without the socket as first parameter. */
export type ClientCalls<C> = C extends AnyClass & { readonly clientMethods: readonly (infer M)[] }
  ? { readonly [K in M & keyof InstanceType<C>]: Call<InstanceType<C>[K]> }
  : object
type Call<F> = F extends (socket: never, ...args: infer A) => infer R
  ? (...args: A) => Promise<Awaited<R>>
  : never

/** The messages of a class, as its `messages` declares them; otherwise text and bytes. */
type Received<C> = C extends { readonly messages: { readonly toClient: infer T } }
  ? T
  : string | ArrayBuffer
type Sent<C> = C extends { readonly messages: { readonly toWorker: infer T } } ? T : Data

/** A value, or a function that is asked for it before each attempt to connect. */
type ValueOrFunction<T> = T | (() => T | Promise<T>)

export interface ConnectOptions<C> {
  readonly onMessage?: (message: Received<C>) => void
  /** Called with true when the worker is reachable, and with false when the connection is lost or cannot be made. */
  readonly onOnline?: (isOnline: boolean) => void
  /**
   * The earlier session has ended, because its worker failed and its sessions are not durable, or because the client
   * was disconnected for too long. A new session has begun. The worker may or may not have handled the `unclear`
   * messages.
   */
  readonly onReset?: (unclear: readonly unknown[]) => void
  /**
   * Called once, when the client does not reconnect any more: after `close`, when the worker closed the session, or
   * when it was refused. The code of a refusal is 4000 plus the status of its response: 4401 for 401.
   */
  readonly onClose?: (code: number, reason: string) => void
  /** Messages are JSON. Other text and bytes of the worker arrive as they are. */
  readonly json?: boolean
  /** Subprotocols for the worker. */
  readonly protocols?: ValueOrFunction<readonly string[]>
  /** Replaces the global `WebSocket`, for example by that of the package `ws`. */
  readonly WebSocket?: new (
    url: string | URL,
    protocols: string[],
  ) => object
}

export interface Connection<C> {
  /** Sends the message, after a reconnect if the connection is lost. Bytes are copied now. */
  send(message: Sent<C>): void
  /** Number of messages that the worker has not handled yet. */
  readonly waiting: number
  /** Calls methods of the worker. A failed call rejects with the `code` of the error. */
  readonly calls: ClientCalls<C>
  /**
   * Ends the session when the waiting messages are sent. While the worker is unreachable, the client tries for up to
   * a minute to send them and the close code.
   */
  close(code?: number, reason?: string): void
}

interface PendingCall {
  resolve(value: unknown): void
  reject(error: unknown): void
}

const BACKOFF_MS = 50
const BACKOFF_MS_MAX = 15_000
/** After a connection that lasted this long, the first attempt to reconnect has no delay. */
const STABLE_MS = 5_000
/** Interval of pings. A connection that does not answer one in this time is dead. */
const PING_MS = 20_000
/** How long a worker keeps the session of a disconnected client. */
const SESSION_MS = 60_000
/** How long unsent messages keep a Node process alive after `close`. */
const KEEP_ALIVE_MS = 10_000
/** A server that does not answer a close frame or an extra ping in this time is unreachable. */
const ANSWER_MS = 5_000
/** Size of a close frame (RFC 6455, 5.5) without its code. */
const REASON_BYTES_MAX = 123
/** Received messages are acknowledged after `ACK_MS`, or earlier after `ACK_COUNT` messages or a long one. */
const ACK_MS = 200
const ACK_COUNT = 64
/** Most unhandled messages in flight. A front pauses a client with more, and then reads no acknowledgements either. */
const IN_FLIGHT_COUNT_MAX = 512
const IN_FLIGHT_BYTES_MAX = 1024 * 1024
/** Assumed minimum bandwidth, that of a slow mobile connection. */
const BANDWIDTH_MIN_BYTES_PER_MS = 4
/** Lost connections and servers (RFC 6455, 7.4.1). The client reconnects after them, and only after them. */
const LOST_CODES = [1001, 1005, 1006, 1012, 1013, 1014]
/** First character of the text of a call and of its answer. */
const CALL = '\u0001'
/** What `await`, `JSON.stringify`, Jest and Vue read from every object. They are not methods of the worker. */
const NOT_A_CALL = /^(then|toJSON|asymmetricMatch|\$\$.*|__.*)$/

/** The globals of a browser, which Node does not have. */
const page = globalThis as Partial<
  Pick<EventTarget, 'addEventListener' | 'removeEventListener'>
> & {
  readonly document?: { readonly hidden: boolean }
}
/** The network is back, or the page visible: the connection is checked now, as hidden pages have slow timers. */
const EVENTS = ['online', 'visibilitychange']

/** `url`: `ws:`, `wss:`, or relative to the page. */
export function connect<C = unknown>(
  url: ValueOrFunction<string | URL>,
  options: ConnectOptions<C> = {},
): Connection<C> {
  const Socket = (options.WebSocket ?? WebSocket) as typeof WebSocket
  const calls = new Map<number, PendingCall>()
  /** Messages that the worker has not handled, the first one with number `handledCount + 1`. */
  let waiting: (string | ArrayBuffer)[] = []
  let handledCount = 0
  let receivedCount = 0
  let ackedCount = 0
  /** Number of waiting messages that were sent at least once, on any connection. */
  let attemptedCount = 0
  /** Number and size of the waiting messages that were sent on the current connection. */
  let inFlightCount = 0
  let inFlightBytes = 0
  let token = ''
  let failures = 0
  let callId = 0
  let isOpen = false
  let openedMs = 0
  /** Last argument of `onOnline`. */
  let isOnline: boolean | undefined
  /** Arguments of `close`, once it was called. */
  let closeArgs: readonly [code: number, reason: string] | undefined
  let closeCalledMs = 0
  let isClosed = false
  /** The client does not reconnect any more. */
  let isFinished = false
  let isAlive = true
  /** How long the connection was silent, and what may explain it: bytes before the last ping, and those announced. */
  let silentMs = 0
  let sentBytes = 0
  let bytesBeforePing = 0
  let announcedBytes = 0
  let socket: WebSocket | undefined
  let timer: ReturnType<typeof setTimeout> | undefined
  let ackTimer: ReturnType<typeof setTimeout> | undefined

  const parse = (data: unknown): unknown => {
    if (!options.json || typeof data !== 'string') return data
    try {
      return JSON.parse(data)
    } catch {
      // The program could not catch the error, which would end a Node process.
      return data
    }
  }

  /** Sends waiting messages, up to the limits for messages in flight. */
  const sendWaiting = (): void => {
    while (isOpen && inFlightCount < waiting.length) {
      const data = waiting[inFlightCount]!
      const bytes = sizeOf(data)
      const isFull =
        inFlightCount >= IN_FLIGHT_COUNT_MAX || inFlightBytes + bytes > IN_FLIGHT_BYTES_MAX
      if (isFull && inFlightCount > 0) return
      attemptedCount = Math.max(attemptedCount, ++inFlightCount)
      inFlightBytes += bytes
      sentBytes += bytes
      socket!.send(typeof data === 'string' ? `m${data}` : data)
    }
    if (isOpen && closeArgs && socket!.readyState === 1) closeSocket(...closeArgs)
  }

  const enqueue = (data: string | ArrayBuffer): void => {
    if (closeArgs || isFinished) throw new Error('the connection is closed')
    waiting.push(data)
    sendWaiting()
  }

  const acknowledge = (): void => {
    clearTimeout(ackTimer)
    ackTimer = undefined
    if (!isOpen || ackedCount === receivedCount) return
    ackedCount = receivedCount
    socket!.send(`a${receivedCount}`)
  }

  /** See `host/worker/sessions/client-calls.ts` for the format. */
  const call = (method: string, args: unknown[]): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const packed = pack(args)
      enqueue(`${CALL}[${++callId},"",${packed},${JSON.stringify(method)}]`)
      calls.set(callId, { resolve, reject })
    })

  const onAnswer = (text: string): void => {
    const [id, value, code] = unpack(text.slice(1)) as [number, unknown, string?]
    const pending = calls.get(id)
    calls.delete(id)
    if (code) pending?.reject(failure(code))
    else pending?.resolve(value)
  }

  const onData = (data: string | ArrayBuffer): void => {
    receivedCount++
    if (announcedBytes || receivedCount - ackedCount >= ACK_COUNT) acknowledge()
    else ackTimer ??= setTimeout(acknowledge, ACK_MS)
    announcedBytes = 0
    if (typeof data === 'string' && data.startsWith(CALL)) onAnswer(data)
    else if (!isClosed) options.onMessage?.(parse(data) as Received<C>)
  }

  /** Rejects the calls that were sent: only calls that are still waiting can be answered. */
  const rejectSentCalls = (): void => {
    const kept = new Set(waiting.map(callIdOf))
    for (const [id, call] of calls) {
      if (kept.has(id)) continue
      calls.delete(id)
      call.reject(failure('ARIES_E_OUTCOME_UNKNOWN'))
    }
  }

  const setOnline = (is: boolean): void => {
    if (isOnline === is || isClosed) return
    isOnline = is
    options.onOnline?.(is)
  }

  const notifyClosed = (code: number, reason: string): void => {
    if (isClosed) return
    setOnline(false)
    isClosed = true
    rejectSentCalls()
    options.onClose?.(code, reason)
  }

  const finish = (code: number, reason: string): void => {
    isFinished = true
    for (const event of EVENTS) page.removeEventListener?.(event, checkNow)
    clearTimeout(timer)
    timer = undefined
    waiting = []
    notifyClosed(code, reason)
  }

  const schedule = (then: () => void, ms: number): void => {
    clearTimeout(timer)
    timer = setTimeout(then, ms)
    if (closeArgs) unrefTimer(ms)
  }

  /** Lets a Node process end although the worker has not received the close code yet. */
  const unrefTimer = (ms: number): void => {
    const keepsProcess =
      waiting.length > 0 && performance.now() + ms < closeCalledMs + KEEP_ALIVE_MS
    if (!keepsProcess) (timer as { unref?: () => void } | undefined)?.unref?.()
  }

  /** `newToken`: set if the server began a new session. */
  const onSessionReady = (newToken?: string): void => {
    const isReset = newToken && token
    const unclear = isReset ? waiting.splice(0, attemptedCount) : []
    if (newToken) {
      token = newToken
      receivedCount = ackedCount = handledCount = attemptedCount = 0
    }
    isOpen = true
    openedMs = performance.now()
    inFlightCount = inFlightBytes = 0
    sendWaiting()
    if (closeArgs) return
    if (isReset) rejectSentCalls()
    setOnline(true)
    if (isReset) options.onReset?.(unclear.filter((data) => !callIdOf(data)).map(parse))
  }

  const onFrame = (data: string | ArrayBuffer): void => {
    if (typeof data !== 'string') onData(data)
    else if (data[0] === 'm') onData(data.slice(1))
    else if (data[0] === 's') onSessionReady(data.slice(1).split(' ')[0])
    else if (data[0] === 'r') onSessionReady()
    else if (data[0] === 'l') announcedBytes = Number(data.slice(1))
    else if (data[0] === 'p') {
      sentBytes -= bytesBeforePing
      bytesBeforePing = 0
    } else if (data[0] === 'a') {
      const count = Math.max(0, Number(data.slice(1)) - handledCount)
      for (const data of waiting.splice(0, count)) {
        if (inFlightCount === 0) break
        inFlightCount--
        inFlightBytes -= sizeOf(data)
      }
      handledCount += count
      attemptedCount -= count
      sendWaiting()
    }
  }

  const open = (): void => {
    const { protocols } = options
    if (typeof url !== 'function' && typeof protocols !== 'function') {
      dial(url, protocols)
      return
    }
    schedule(() => onLost(1006, ''), PING_MS)
    const current = timer
    const isOutdated = (): boolean => timer !== current
    Promise.all([resolveValue(url), resolveValue(protocols)]).then(
      (now) => {
        if (isOutdated()) return
        try {
          dial(...now)
        } catch (error) {
          finish(1006, String(error))
        }
      },
      () => isOutdated() || onLost(1006, ''),
    )
  }

  const dial = (to: string | URL, protocols: readonly string[] = []): void => {
    const resume = token ? [`aries.1.${token}.${receivedCount}.${handledCount}`] : []
    // The client only reconnects to close the session, so the server must not begin a new one.
    if (token && closeArgs) resume.push('aries.1.end')
    const current = new Socket(to, ['aries.1', ...resume, ...protocols])
    socket = current
    current.binaryType = 'arraybuffer'
    isAlive = true
    sentBytes = bytesBeforePing = announcedBytes = 0
    current.onmessage = ({ data }: { data: string | ArrayBuffer }) => {
      isAlive = true
      try {
        onFrame(data)
      } catch (error) {
        // An error of the program's handler. Thrown here, it would break sockets of `ws`.
        queueMicrotask(() => {
          throw error
        })
      }
    }
    current.onclose = ({ code, reason }) => onLost(code, reason)
    // Sockets of `ws` are event emitters: without it, an error would end the program. `onclose` follows.
    current.onerror = () => undefined
    schedule(checkAlive, PING_MS)
  }

  /** Checks the connection or reconnects at once: after a change of the network, the old connection may be dead. */
  const checkNow = ({ type }: { readonly type: string }): void => {
    if (type !== EVENTS[0] && page.document?.hidden) return
    failures = 0
    if (isOpen) {
      socket!.send('p')
      isAlive = false
      schedule(checkAlive, ANSWER_MS)
    } else {
      abandon()
      schedule(open, 0)
    }
  }

  const abandon = (): void => {
    if (!socket) return
    socket.onclose = socket.onmessage = null
    socket.close()
  }

  /** Browsers hide WebSocket pings from scripts, and may notice a dead connection very late. */
  const checkAlive = (): void => {
    const transferMs = (bytesBeforePing + announcedBytes) / BANDWIDTH_MIN_BYTES_PER_MS
    const isLost = !isAlive && silentMs + ANSWER_MS >= transferMs
    if (isLost || !isOpen) {
      abandon()
      onLost(1006, '')
      return
    }
    silentMs = isAlive ? 0 : silentMs + PING_MS
    if (isAlive) {
      isAlive = false
      bytesBeforePing = sentBytes
      socket!.send('p')
    }
    schedule(checkAlive, PING_MS)
  }

  const closeSocket = (code: number, reason: string): void => {
    socket!.close(code, reason)
    isAlive = false
    silentMs = 0
    bytesBeforePing = sentBytes
    schedule(checkAlive, ANSWER_MS)
  }

  const onLost = (code: number, reason: string): void => {
    const wasOpen = isOpen
    isOpen = false
    const isLost = LOST_CODES.includes(code) && code !== closeArgs?.[0]
    const isHopeless =
      closeArgs &&
      (performance.now() > closeCalledMs + SESSION_MS || (token === '' && waiting.length === 0))
    if (!isLost || isHopeless) {
      const own = wasOpen && !isLost ? undefined : closeArgs
      finish(...(own ?? ([code, reason] as const)))
      return
    }
    if (wasOpen && performance.now() - openedMs > STABLE_MS) failures = 0
    const delayMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** failures++)
    schedule(open, failures === 1 ? 0 : delayMs * (0.5 + Math.random()))
    setOnline(false)
    if (closeArgs && waiting.length === 0) notifyClosed(...closeArgs)
  }

  open()
  for (const event of EVENTS) page.addEventListener?.(event, checkNow)
  return {
    send: (message) => enqueue(copyData(options.json ? JSON.stringify(message) : message)),
    get waiting() {
      return waiting.length
    },
    calls: new Proxy(
      {},
      {
        get: (target, method) =>
          typeof method !== 'string' || method in target || NOT_A_CALL.test(method)
            ? Reflect.get(target, method)
            : (...args: unknown[]) => call(method, args),
      },
    ) as ClientCalls<C>,
    close(code = 1000, reason = '') {
      if (closeArgs || isFinished) return
      checkClose(code, reason, options.WebSocket !== undefined)
      if (isOpen && inFlightCount === waiting.length) closeSocket(code, reason)
      closeArgs = [code, reason]
      closeCalledMs = performance.now()
      if (isOpen || waiting.length > 0) return
      if (token) unrefTimer(0)
      // The server may have accepted the client already, so the close must reach it.
      else if (socket && socket.readyState < 2) schedule(checkAlive, ANSWER_MS)
      else finish(code, reason)
      notifyClosed(code, reason)
    },
  }
}

async function resolveValue<T>(value: ValueOrFunction<T>): Promise<T> {
  return typeof value === 'function' ? (value as () => T | Promise<T>)() : value
}

function sizeOf(data: string | ArrayBuffer | Blob): number {
  if (typeof data === 'string') return data.length
  return 'size' in data ? data.size : data.byteLength
}

/** Copies bytes, so that the program can fill the same buffer again. */
function copyData(data: unknown): string | ArrayBuffer {
  if (typeof data === 'string') return data
  if (ArrayBuffer.isView(data)) {
    return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice().buffer
  }
  const type = Object.prototype.toString.call(data)
  if (type.endsWith('ArrayBuffer]')) return new Uint8Array(data as ArrayBuffer).slice().buffer
  // Blobs are immutable.
  if (type === '[object Blob]' || type === '[object File]') return data as ArrayBuffer
  throw new TypeError('a message must be text or bytes; `json: true` allows other values')
}

/** Checks the arguments of `close`. The WebSockets of Node and browsers accept fewer codes than other classes. */
function checkClose(code: number, reason: string, isOther: boolean): void {
  const codes = isOther ? /^(100[0-37-9]|101[0-4]|[34]\d{3})$/ : /^(1000|[34]\d{3})$/
  if (!codes.test(String(code)))
    throw new RangeError(
      `${code} is not a valid close code; use 1000, or a code of your own such as 4000`,
    )
  if (new TextEncoder().encode(reason).length > REASON_BYTES_MAX) {
    throw new RangeError(`the close reason may have at most ${REASON_BYTES_MAX} bytes`)
  }
}

function callIdOf(data: unknown): number | undefined {
  if (typeof data !== 'string' || !data.startsWith(CALL)) return undefined
  return Number.parseInt(data.slice(2), 10)
}

function failure(code: string): Error {
  return Object.assign(new Error(code), { code })
}
