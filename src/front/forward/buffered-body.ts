import { ChunkList } from '../../wire/http1/body-reader.ts'
import type { EngineContext } from './context.ts'

/** The received part of a request body, buffered for another attempt. */
export class BufferedBody {
  readonly #engine: EngineContext
  readonly #pieces = new ChunkList()
  bytes = 0

  constructor(engine: EngineContext) {
    this.#engine = engine
  }

  get list(): readonly Buffer[] {
    return this.#pieces.list
  }

  /** Returns false if the memory limit for all bodies is reached. */
  add(piece: Buffer): boolean {
    const engine = this.#engine
    if (engine.bufferedBytes + piece.length > engine.init.keptBytesMax) return false
    this.#pieces.add(piece)
    this.bytes += piece.length
    engine.bufferedBytes += piece.length
    return true
  }

  /** Call it when the body is not used any more. */
  release(): void {
    this.#engine.bufferedBytes -= this.bytes
    this.bytes = 0
  }
}
