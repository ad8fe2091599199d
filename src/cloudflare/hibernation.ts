/** The part of `ctx` for WebSockets that stay open while the object sleeps or moves. */
import type { Worker } from '../worker/worker.ts'
import { toInteger } from './http/arguments.ts'
import { ProjectWebSocket, WebSocketRequestResponsePair } from './http/web-socket.ts'

const TAGS_MAX = 10
const TAG_LENGTH_MAX = 256
const AUTO_RESPONSE_BYTES_MAX = 2_048
const TIMEOUT_MS_MAX = 604_800_000

/** Entry of the state with the automatic response. */
const AUTO_RESPONSE = 'auto response'

interface AutoResponse {
  readonly request: string
  readonly response: string
}

export class HibernatingSockets {
  readonly #worker: Worker
  /** In order of acceptance. */
  readonly #sockets = new Set<ProjectWebSocket>()
  readonly #byTag = new Map<string, Set<ProjectWebSocket>>()
  readonly #answered = new WeakMap<ProjectWebSocket, Date>()
  #autoResponse: AutoResponse | undefined
  #timeoutMs: number | null = null

  constructor(worker: Worker) {
    this.#worker = worker
    this.#autoResponse = worker.state.get(AUTO_RESPONSE) as AutoResponse | undefined
  }

  /** Adds a socket with its tags. Static like the others, so that projects do not see the method. */
  static add(of: HibernatingSockets, socket: ProjectWebSocket): void {
    of.#sockets.add(socket)
    for (const tag of ProjectWebSocket.tagsOf(socket)) {
      const tagged = of.#byTag.get(tag) ?? new Set()
      of.#byTag.set(tag, tagged.add(socket))
    }
  }

  static delete(of: HibernatingSockets, socket: ProjectWebSocket): void {
    if (!of.#sockets.delete(socket)) return
    for (const tag of ProjectWebSocket.tagsOf(socket)) {
      const tagged = of.#byTag.get(tag)
      tagged?.delete(socket)
      if (tagged?.size === 0) of.#byTag.delete(tag)
    }
  }

  /** Sends the automatic response if the message has one. Returns whether it did. */
  static answers(of: HibernatingSockets, socket: ProjectWebSocket, message: unknown): boolean {
    const pair = of.#autoResponse
    if (!pair || pair.request !== message) return false
    of.#answered.set(socket, new Date())
    ProjectWebSocket.answer(socket, pair.response)
    return true
  }

  static timeoutMsOf(of: HibernatingSockets): number | null {
    return of.#timeoutMs
  }

  acceptWebSocket(socket: ProjectWebSocket, tags: readonly string[] = []): void {
    if (!(socket instanceof ProjectWebSocket)) {
      throw new TypeError("acceptWebSocket: parameter 1 is not of type 'WebSocket'.")
    }
    ProjectWebSocket.hibernate(socket, checkedTags(tags))
    HibernatingSockets.add(this, socket)
  }

  getWebSockets(tag?: string): ProjectWebSocket[] {
    if (tag === undefined) return [...this.#sockets].reverse()
    return [...(this.#byTag.get(String(tag)) ?? [])]
  }

  getTags(socket: ProjectWebSocket): string[] {
    return ProjectWebSocket.tagsOf(socket)
  }

  setWebSocketAutoResponse(pair?: WebSocketRequestResponsePair): void {
    const { state } = this.#worker
    if (pair === undefined) {
      if (this.#autoResponse) state.delete(AUTO_RESPONSE)
      this.#autoResponse = undefined
      return
    }
    if (!(pair instanceof WebSocketRequestResponsePair)) {
      throw new TypeError(
        "setWebSocketAutoResponse: parameter 1 is not of type 'WebSocketRequestResponsePair'.",
      )
    }
    const { request, response } = pair
    checkSize('Request', request)
    checkSize('Response', response)
    const before = this.#autoResponse
    // Usually unchanged, because projects set it in the constructor.
    if (before?.request === request && before.response === response) return
    this.#autoResponse = { request, response }
    state.set(AUTO_RESPONSE, this.#autoResponse)
  }

  getWebSocketAutoResponse(): WebSocketRequestResponsePair | null {
    const pair = this.#autoResponse
    return pair ? new WebSocketRequestResponsePair(pair.request, pair.response) : null
  }

  getWebSocketAutoResponseTimestamp(socket: ProjectWebSocket): Date | null {
    return this.#answered.get(socket) ?? null
  }

  setHibernatableWebSocketEventTimeout(given?: number): void {
    const timeoutMs = toInteger(given)
    if (timeoutMs < 0) throw new TypeError('The event timeout must not be negative.')
    if (timeoutMs > TIMEOUT_MS_MAX) {
      throw new Error(`Event timeout should not exceed ${TIMEOUT_MS_MAX} ms.`)
    }
    this.#timeoutMs = timeoutMs || null
  }

  getHibernatableWebSocketEventTimeout(): number | null {
    return this.#timeoutMs
  }
}

function checkedTags(tags: readonly unknown[]): string[] {
  if (!Array.isArray(tags)) {
    throw new TypeError("acceptWebSocket: parameter 2 is not of type 'Array'.")
  }
  const unique = [...new Set(tags.map(String))]
  if (tags.length > TAGS_MAX) {
    throw new Error(`a Hibernatable WebSocket cannot have more than ${TAGS_MAX} tags`)
  }
  const long = unique.find((tag) => tag.length > TAG_LENGTH_MAX)
  if (long === undefined) return unique
  throw new Error(`"${long}" is longer than the max tag length (${TAG_LENGTH_MAX} characters).`)
}

function checkSize(what: string, text: string): void {
  const bytes = Buffer.byteLength(text)
  if (bytes <= AUTO_RESPONSE_BYTES_MAX) return
  throw new RangeError(
    `${what} cannot be larger than ${AUTO_RESPONSE_BYTES_MAX} bytes. A ${what.toLowerCase()} of size ${bytes} was provided.`,
  )
}
