/** The numbers of HTTP/2 (RFC 9113). */

/** What a client sends first (§3.4). No HTTP/1 request has the method PRI. */
export const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'
export const FRAME_HEAD_BYTES = 9
/** Largest payload of a frame, in both directions. Every peer accepts it (§4.2). */
export const FRAME_BYTES_MAX = 16_384
/** Of a stream and of a connection, until the peer changes it (§6.9.2). */
export const FIRST_WINDOW_BYTES = 65_535
/** The largest window, and the highest id of a stream. */
export const UINT31_MAX = 2 ** 31 - 1

// Types of frames (§6).
export const DATA = 0
export const HEADERS = 1
export const PRIORITY = 2
export const RST_STREAM = 3
export const SETTINGS = 4
export const PUSH_PROMISE = 5
export const PING = 6
export const GOAWAY = 7
export const WINDOW_UPDATE = 8
export const CONTINUATION = 9

// Their flags.
export const END_STREAM = 1
export const ACK = 1
export const END_HEADERS = 4
export const PADDED = 8
export const HAS_PRIORITY = 32

// Settings (§6.5.2, RFC 8441 §3).
export const HEADER_TABLE_SIZE = 1
export const ENABLE_PUSH = 2
export const MAX_CONCURRENT_STREAMS = 3
export const INITIAL_WINDOW_SIZE = 4
export const MAX_FRAME_SIZE = 5
export const MAX_HEADER_LIST_SIZE = 6
export const ENABLE_CONNECT_PROTOCOL = 8

// Error codes (§7).
export const NO_ERROR = 0
export const PROTOCOL_ERROR = 1
export const INTERNAL_ERROR = 2
export const FLOW_CONTROL_ERROR = 3
export const SETTINGS_TIMEOUT = 4
export const STREAM_CLOSED = 5
export const FRAME_SIZE_ERROR = 6
export const REFUSED_STREAM = 7
export const CANCEL = 8
export const COMPRESSION_ERROR = 9
export const CONNECT_ERROR = 10
export const ENHANCE_YOUR_CALM = 11

/** Why a session refuses or ends work. `frames`: the limits against floods. `protocol`: the client has broken a rule. */
export type Limit = 'streams' | 'memory' | 'resets' | 'head' | 'frames' | 'protocol'

/** A mistake of the client that ends its connection (§5.4.1). The client gets the message in the GOAWAY. */
export class ConnectionError extends Error {
  readonly code: number
  readonly limit: Limit

  constructor(code: number, message: string, limit?: Limit) {
    super(message)
    this.code = code
    this.limit = limit ?? (code === ENHANCE_YOUR_CALM ? 'frames' : 'protocol')
  }
}
