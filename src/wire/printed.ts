/** The console output of workers, tasks and commands, which nodes keep for a while. */

/** Most lines in one response. */
export const LINES_LIMIT_MAX = 10_000

/** The text of one call of `console.log` or of another function that prints. */
export interface PrintedLine {
  /** Milliseconds since 1970. */
  readonly atMs: number
  readonly stream: 'stdout' | 'stderr'
  /** `class/key`. Only the class, for code that ran when its module was loaded. */
  readonly worker?: string | undefined
  readonly task?: string | undefined
  readonly command?: string | undefined
  /** Id of the request that was being handled. */
  readonly requestId?: string | undefined
  readonly text: string
}

/** Selects lines. Without `worker`, `class`, `task` and `command`: all. */
export interface PrintedQuery {
  /** `class/key` */
  readonly worker?: string
  /** All workers of this class. */
  readonly class?: string
  readonly task?: string
  readonly command?: string
  readonly limit: number
}
