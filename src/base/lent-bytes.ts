/**
 * Received bytes that are passed on without a copy. The buffer stays with its owner, who reuses it as soon as the call
 * returns. Only code that declares `borrows` gets such bytes, and all other code gets a copy by `owned`. Nothing is
 * released by hand, so an abort or a reset cannot free a buffer too early or twice.
 */
import { dropped } from './garbage.ts'

/** Smaller reads are cheaper to copy. */
export const LENT_BYTES_MIN = 4_097

/** Tests overwrite each buffer when its use has ended, so that any later use shows as wrong bytes. */
const POISONS = process.env['ARIES_POISON'] === '1'
const POISON = 0xdb

/** Has lent bytes in a queue, which is often empty again before the loan ends. */
export interface Borrower {
  /** Replaces the lent bytes that it still has by `owned` ones. */
  onLoanEnds(): void
}

let lentMemory: ArrayBufferLike | undefined
const borrowers: Borrower[] = []

/** Loans cannot be nested, because a thread handles one read at a time. */
export function lend(bytes: Buffer, use: (bytes: Buffer) => unknown): void {
  lentMemory = bytes.buffer
  try {
    use(bytes)
  } finally {
    while (borrowers.length > 0) borrowers.pop()!.onLoanEnds()
    lentMemory = undefined
    poison(bytes)
  }
}

export function isLent(bytes: Buffer): boolean {
  return lentMemory !== undefined && bytes.buffer === lentMemory
}

/** The same bytes, which the caller may keep. */
export function owned(bytes: Buffer): Buffer {
  if (!isLent(bytes)) return bytes
  dropped(bytes.length)
  return Buffer.from(bytes)
}

export function untilLoanEnds(borrower: Borrower): void {
  if (borrowers.at(-1) !== borrower) borrowers.push(borrower)
}

export function poison(bytes: Buffer): void {
  if (POISONS) bytes.fill(POISON)
}
