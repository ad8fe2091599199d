import type { ServerResponse } from 'node:http'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'

/** The reader has left in the middle, or before the beginning. */
const READER_LEFT: ReadonlySet<unknown> = new Set([
  'ERR_STREAM_PREMATURE_CLOSE',
  'ERR_STREAM_UNABLE_TO_PIPE',
])

/** Sends `body` at the reader's pace, and closes it in any case. A reader that leaves is no error. */
export async function sendStream(body: Readable, response: ServerResponse): Promise<void> {
  try {
    await pipeline(body, response)
  } catch (error) {
    // `pipeline` leaves it open if the response is closed already.
    body.on('error', () => undefined).destroy()
    if (!READER_LEFT.has((error as NodeJS.ErrnoException).code)) throw error
  }
}
