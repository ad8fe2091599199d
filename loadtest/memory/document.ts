import { Worker } from '../../src/worker/index.ts'

const CHUNK_BYTES = 16_384
const NUMBER_BYTES = 8

/**
 * `?objects=20` or `?buffers=20` makes it hold so many MiB in memory, like a document that it has loaded. So it is as
 * large again after a move.
 */
export default class Document extends Worker<{ isUsed: true }> {
  readonly #chunks: unknown[] = []

  fetch(request: Request): Response {
    if (!this.state.has('isUsed')) this.state.set('isUsed', true)
    for (const [kind, mib] of new URL(request.url).searchParams) {
      while (this.#chunks.length * CHUNK_BYTES < Number(mib) * 2 ** 20) {
        this.#chunks.push(
          kind === 'buffers'
            ? Buffer.alloc(CHUNK_BYTES, 1)
            : Array<number>(CHUNK_BYTES / NUMBER_BYTES).fill(0.5),
        )
      }
    }
    return new Response(String(process.pid))
  }
}
