/** Recognizes a connection pooler such as PgBouncer, and explains its errors. */
import pg from 'pg'

/** `transaction`: the pooler was seen to give a connection of the server to another client after a transaction. */
export type Pooling = 'none' | 'session' | 'transaction'

/** Other clients of a busy pool can hide in one round that its connections are shared. */
const SHARING_ROUNDS = 3

async function serverProcessOf(client: pg.Client): Promise<number> {
  return (await client.query('SELECT pg_backend_pid() AS pid')).rows[0].pid
}

/** The server tells a new client the id of its process, for cancellations. A pooler makes one up. */
export async function isPooled(client: pg.Client): Promise<boolean> {
  const { processID } = client as pg.Client & { readonly processID: number }
  return processID !== (await serverProcessOf(client))
}

/** Whether two clients get the same connection of the server, or one client gets different connections. */
export async function areShared(client: pg.Client, other: pg.Client): Promise<boolean> {
  const first = await serverProcessOf(client)
  for (let round = 0; round < SHARING_ROUNDS; round++) {
    if ((await serverProcessOf(client)) !== first) return true
    if ((await serverProcessOf(other)) === first) return true
  }
  return false
}

interface Advice {
  /** What to change. */
  readonly message: string
  /** A retry cannot help. */
  readonly isFinal: boolean
}

const SESSIONS =
  'set `pool_mode = session` in the pooler, because Aries prepares statements per connection'

/** By message. Settings are those of PgBouncer. */
const ADVICE: readonly (readonly [RegExp, words: string, isFinal: boolean])[] = [
  [/transaction blocks not allowed/, SESSIONS, true],
  [
    /unsupported startup parameter/,
    'remove that parameter from the url of the store, or add it to `ignore_startup_parameters` in the pooler',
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
