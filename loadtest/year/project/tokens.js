import { setTimeout as sleep } from 'node:timers/promises'
import { answer } from './answer.js'

/** Streams a token each second, as a language model does. An answer that begins late catches up. */
export default function tokens(request) {
  const query = new URL(request.url).searchParams
  const [count, beganMs] = ['count', 'beganMs'].map((name) => Number(query.get(name)))
  const token = Buffer.from(`data: ${answer(query.get('key'))}\n\n`)
  async function* parts() {
    for (let n = 0; n < count; n++) {
      await sleep(Math.max(0, beganMs + n * 1_000 - Date.now()))
      yield token
    }
  }
  const headers = { 'content-type': 'text/event-stream' }
  return new Response(ReadableStream.from(parts()), { headers })
}
