import type { IncomingMessage } from 'node:http'
import { AriesError } from '../base/errors.ts'
import { parseJson } from '../base/json.ts'
import { limitError } from '../base/limits.ts'
import { ChunkList } from './http1/body-reader.ts'

/** Reads the whole body as text. Throws `ARIES_E_BODY_TOO_LARGE`. */
export function readBody(request: IncomingMessage, bytesMax: number): Promise<string> {
  // Uses events, because an async iterator costs as much as the rest of a small call.
  return new Promise((resolve, reject) => {
    const pieces = new ChunkList()
    let bytes = 0
    request.on('data', (chunk: Buffer) => {
      bytes += chunk.length
      if (bytes <= bytesMax) pieces.add(chunk)
      else {
        const message = `the body is larger than ${bytesMax} bytes`
        reject(limitError('fixed.controlBodyBytes', 'ARIES_E_BODY_TOO_LARGE', message))
        request.destroy()
      }
    })
    const closed = (): void => {
      const message = 'the connection closed before the body was complete'
      if (!request.readableEnded) reject(new AriesError('ARIES_E_BAD_REQUEST', message))
    }
    request.once('end', () => resolve(pieces.whole().toString()))
    request.once('error', closed)
    request.once('close', closed)
    if (request.destroyed) closed()
  })
}

/** Parses a JSON object. Throws `ARIES_E_BAD_REQUEST` on anything else. */
export function parseJsonObject(text: string): object {
  const value = parseJson(text)
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value
  throw new AriesError('ARIES_E_BAD_REQUEST', 'the request body is not a JSON object')
}
