/** Errors of a connection pooler such as PgBouncer, which needs settings that Aries can work with. */
import pg from 'pg'

interface Advice {
  /** What to change. */
  readonly message: string
  /** A retry cannot help. */
  readonly isFinal: boolean
}

const SESSIONS =
  'set `pool_mode = session` in the pooler, because Aries keeps settings per connection'

/** By message. Settings are those of PgBouncer. */
const ADVICE: readonly (readonly [RegExp, words: string, isFinal: boolean])[] = [
  [/transaction blocks not allowed/, SESSIONS, true],
  [
    /unsupported startup parameter/,
    'remove it from the url of the store, or add it to `ignore_startup_parameters` in the pooler',
    true,
  ],
  [/^no such (?:database|user)/, 'add it to the configuration of the pooler', true],
  [/max_client_conn/, 'raise it in the pooler', false],
  [/query_wait_timeout/, 'raise `default_pool_size` in the pooler', false],
]

/** A statement that was prepared on this connection is unknown to it, or the other way round. */
const OTHER_SESSION = new Set(['26000', '42P05'])

/** Whether a pooler or proxy has made the error. The server names the function that failed. */
export function isOfPooler(error: pg.DatabaseError): boolean {
  return error.routine === undefined
}

/** Undefined: the error is not that of a pooler. */
export function poolerAdvice(error: Error): Advice | undefined {
  if (!(error instanceof pg.DatabaseError)) return undefined
  if (OTHER_SESSION.has(error.code ?? '')) return { message: SESSIONS, isFinal: true }
  if (!isOfPooler(error)) return undefined
  const [, words, isFinal] = ADVICE.find(([message]) => message.test(error.message)) ?? []
  return { message: words ?? 'see the log of the pooler', isFinal: isFinal ?? false }
}
