import { isAnyArrayBuffer } from 'node:util/types'

export type BytesLike = string | ArrayBuffer | ArrayBufferView

/** Code without types passes other values, too: `new Uint8Array` would turn a number into zeros. */
export function bytesOf(data: BytesLike): Uint8Array {
  if (typeof data === 'string') return Buffer.from(data)
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength)
  if (isAnyArrayBuffer(data)) return new Uint8Array(data)
  throw new TypeError('Only strings, ArrayBuffers and ArrayBufferViews are accepted as bytes')
}
