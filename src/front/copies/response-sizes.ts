/**
 * Which kinds of paths have large responses at a copy on another machine. Large bodies get a connection of their own: a
 * link would save them nothing, limit their rate by its window, and make small responses wait.
 */
import { KINDS, kindOf } from '../../placement/route-failures.ts'

export const LARGE_BYTES = 131_072
/** After so many small responses in a row, a kind counts as small again. */
const SMALL_IN_ROW = 8

export class ResponseSizes {
  /** By kind, how many small responses are missing for that. Undefined until a response is large. */
  #missing: Uint8Array | undefined

  /** Call it as soon as a response has `LARGE_BYTES`, because a download may last long. */
  onLarge(path: string): void {
    this.#missing ??= new Uint8Array(KINDS)
    this.#missing[kindOf(path)] = SMALL_IN_ROW
  }

  onSmall(path: string): void {
    if (this.areLarge(path)) this.#missing![kindOf(path)]!--
  }

  areLarge(path: string): boolean {
    return this.#missing !== undefined && this.#missing[kindOf(path)]! > 0
  }
}
