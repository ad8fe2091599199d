/** The project's `Response`: with a status text, and perhaps with a WebSocket and status 101. */
import { STATUS_CODES } from 'node:http'
import { NO_BODY } from '../../worker/request.ts'
import { announce } from './body-length.ts'
import { withHeaders } from './headers.ts'
import { ProjectWebSocket } from './web-socket.ts'

const Native = globalThis.Response

interface Init extends ResponseInit {
  readonly webSocket?: unknown
}

const sockets = new WeakMap<Response, ProjectWebSocket>()

Object.defineProperty(Native.prototype, 'webSocket', {
  configurable: true,
  enumerable: true,
  get(this: Response) {
    return sockets.get(this) ?? null
  },
})

const { get: givenText } = Object.getOwnPropertyDescriptor(Native.prototype, 'statusText')!
Object.defineProperty(Native.prototype, 'statusText', {
  configurable: true,
  enumerable: true,
  get(this: Response) {
    return (givenText!.call(this) as string) || (STATUS_CODES[this.status] ?? '')
  },
})

const { json } = Native
Native.json = (data: unknown, init: ResponseInit = {}) => {
  const response = withHeaders(init, (given) => json.call(Native, data ?? null, given))
  // Node throws for the result of a function that returns nothing.
  return data === undefined ? new Native('undefined', response) : response
}

export const ProjectResponse: typeof Native = new Proxy(Native, {
  construct(native, args: [body?: unknown, init?: Init], target) {
    const type = target === ProjectResponse ? native : target
    const [given, init] = args
    const body = given === '' && NO_BODY.has(Number(init?.status)) ? null : given
    const { webSocket } = init ?? {}
    if (webSocket === undefined || webSocket === null) {
      const response = withHeaders(init ?? {}, (own) => {
        return Reflect.construct(native, [body, own], type) as Response
      })
      if (body instanceof ReadableStream) announce(response.headers, body)
      return response
    }
    if (!(webSocket instanceof ProjectWebSocket)) {
      throw new TypeError("Incorrect type for the 'webSocket' field: it is not a WebSocket.")
    }
    if (init?.status !== 101) {
      throw new RangeError('Responses with a WebSocket must have status code 101.')
    }
    if (body !== undefined && body !== null) {
      throw new TypeError(
        'Response with null body status (101, 204, 205, or 304) cannot have a body.',
      )
    }
    return withSocket(webSocket, init.headers, type)
  },
})

/** Creates the 101 response whose WebSocket the client gets. */
export function withSocket(
  half: ProjectWebSocket,
  headers: ResponseInit['headers'] = {},
  type: object = Native,
): Response {
  const response = Reflect.construct(Native, [null, { headers }], type as never) as Response
  Object.defineProperties(response, {
    status: { value: 101 },
    statusText: { value: 'Switching Protocols' },
    ok: { value: false },
    clone: { value: cannotClone },
  })
  sockets.set(response, half)
  return response
}

function cannotClone(): never {
  throw new TypeError('Cannot clone a response to a WebSocket handshake.')
}

/** The client's half of the response's WebSocket. */
export function webSocketOf(response: Response): ProjectWebSocket | undefined {
  return sockets.get(response)
}
