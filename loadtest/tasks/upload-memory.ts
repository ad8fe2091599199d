/** How much memory a server takes for an upload, from /proc (Linux). */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { memoryOf } from '../processes.ts'

export const UPLOAD_BYTES = 50_000_000
const PIECE = Buffer.alloc(65_536, 'a')
const UPLOADS = 5
/** So that the code is loaded. */
const WARM_UPS = 20

/**
 * Sends uploads to each of the paths. Returns the peaks above the memory at rest, as multiples of the size of an upload.
 * `pids`: the processes that may run the code. The one with the largest peak counts, because one gets each upload.
 */
export async function uploadMemory(
  { url, pids }: { readonly url: string; readonly pids: readonly number[] },
  paths: readonly string[],
): Promise<number[]> {
  for (const path of paths) for (let i = 0; i < WARM_UPS; i++) await upload(url + path, 1_000)
  const restBytes = pids.map((pid) => memoryOf([pid]))
  const peaks: number[] = []
  for (const path of paths) {
    for (const pid of pids) writeFileSync(`/proc/${pid}/clear_refs`, '5')
    for (let i = 0; i < UPLOADS; i++) await upload(url + path, UPLOAD_BYTES)
    const grownBytes = pids.map((pid, i) => memoryOf([pid], 'VmHWM') - restBytes[i]!)
    peaks.push(Math.max(...grownBytes) / UPLOAD_BYTES)
  }
  return peaks
}

async function upload(url: string, bytes: number): Promise<void> {
  const sent = request(url, { method: 'POST', headers: { 'content-length': bytes } })
  const answered = once(sent, 'response') as Promise<[IncomingMessage]>
  for (let left = bytes; left > 0; left -= PIECE.length) {
    if (!sent.write(PIECE.subarray(0, left))) await Promise.race([once(sent, 'drain'), answered])
  }
  sent.end()
  const [response] = await answered
  const answer = await text(response)
  if (answer !== `${bytes}`)
    throw new Error(`an upload to ${url} got ${response.statusCode} ${answer}`)
}
