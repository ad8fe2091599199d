/** The messages between the processes of the benchmark `moves`. */

/** A time on the clock that all processes of the machine share. */
export interface Span {
  readonly sentMs: number
  readonly ms: number
}

/** An open loop of requests. */
export interface LoadPlan {
  readonly url: string
  readonly perSecond: number
  /** Paths that are read in turn. */
  readonly reads: readonly string[]
  /** Paths that are written in turn. */
  readonly writes: readonly string[]
  /** One request in this many is a write. 0: none. */
  readonly writeEvery: number
}

export type ToLoad =
  | { readonly type: 'start'; readonly plan: LoadPlan }
  /** Answered with `ended` when every request has ended. */
  | { readonly type: 'stop' }

export type FromLoad =
  | { readonly type: 'sent'; readonly sent: number }
  | {
      readonly type: 'ended'
      readonly sent: number
      readonly spans: readonly Span[]
      /** The numbers of the writes, from their answers. */
      readonly written: readonly number[]
      readonly bad: readonly string[]
    }

/** Milliseconds of the machine's monotonic clock, which is the same in every process. */
export function nowMs(): number {
  return Number(process.hrtime.bigint() / 1_000n) / 1_000
}
