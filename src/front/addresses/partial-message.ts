import type { WebSocket } from 'ws'

/** The fields of the `Receiver` of ws. It has no public API for them. */
interface Receiver {
  readonly _state: number
  readonly _fin: boolean
  readonly _opcode: number
  /** The opcode of a message whose last frame has not been read. */
  readonly _fragmented: number
  readonly _payloadLength: number
  readonly _mask: Buffer | undefined
  readonly _fragments: readonly Buffer[]
  readonly _buffers: readonly Buffer[]
}

/** What the receiver waits for. */
const [FIRST_BYTES, LENGTH_16, LENGTH_64, , PAYLOAD] = [0, 1, 2, 3, 4]
const [FINAL, MASKED] = [0x80, 0x80]
const CONTROL = 0x08
const NO_MASK = Buffer.alloc(4)

/** Bytes that bring a new WebSocket to the same place in the client's stream: an incomplete message as its frames. */
export function partialMessage(ws: WebSocket): Buffer[] {
  const receiver = (ws as unknown as { _receiver: Receiver })._receiver
  const {
    _state: state,
    _fragmented: fragmented,
    _opcode: opcode,
    _fragments: fragments,
  } = receiver
  const bytes: Buffer[] = []
  if (fragmented !== 0) {
    const length = fragments.reduce((sum, each) => sum + each.length, 0)
    bytes.push(Buffer.of(fragmented), lengthField(length), NO_MASK, ...fragments)
  }
  if (state !== FIRST_BYTES) {
    const isContinuation = fragmented !== 0 && opcode < CONTROL
    bytes.push(Buffer.of((receiver._fin ? FINAL : 0) | (isContinuation ? 0 : opcode)))
    if (state === LENGTH_16) bytes.push(Buffer.of(MASKED | 126))
    else if (state === LENGTH_64) bytes.push(Buffer.of(MASKED | 127))
    else bytes.push(lengthField(receiver._payloadLength))
    if (state === PAYLOAD) bytes.push(receiver._mask!)
  }
  return [...bytes, ...receiver._buffers]
}

/** RFC 6455 §5.2. */
function lengthField(length: number): Buffer {
  if (length < 126) return Buffer.of(MASKED | length)
  if (length < 65_536) return Buffer.of(MASKED | 126, length >> 8, length & 0xff)
  const field = Buffer.alloc(9, MASKED | 127)
  field.writeBigUInt64BE(BigInt(length), 1)
  return field
}
