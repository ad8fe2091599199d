/** Settings of the products that Aries implements with workers: KV, D1, queues, rate limits and cron triggers. */
import { type Migration, migrationsOf } from './d1-migrations.ts'
import type { Wrangler } from './schema.ts'

/** The classes of these workers. No class of a project can have such a name. */
export const STORE_CLASSES = {
  kv: 'cloudflare-kv',
  database: 'cloudflare-d1',
  queue: 'cloudflare-queue',
  limit: 'cloudflare-limit',
  cron: 'cloudflare-cron',
} as const

export const CRON_KEY = 'triggers'

export interface DatabaseSettings {
  /** The table with the names of the migrations that have run. */
  readonly table: string
  readonly migrations: readonly Migration[]
}

export interface ConsumerSettings {
  readonly sizeMax: number
  readonly waitMs: number
  readonly retriesMax: number
  readonly retryDelayMs: number
  readonly batchesMax: number
  /** The queue for messages that failed too often. Undefined: they are deleted. */
  readonly deadLetters: string | undefined
}

export interface LimitSettings {
  /** The key of the worker that counts. */
  readonly counter: string
  readonly max: number
  readonly periodMs: number
}

export interface StoreSettings {
  /** The key of the worker of each binding. */
  readonly kv: Readonly<Record<string, string>>
  readonly databases: Readonly<Record<string, string>>
  readonly queues: Readonly<Record<string, { readonly queue: string; readonly delayMs: number }>>
  readonly limits: Readonly<Record<string, LimitSettings>>
  /** By worker key. */
  readonly databaseSettings: Readonly<Record<string, DatabaseSettings>>
  /** By the name of the queue. */
  readonly consumers: Readonly<Record<string, ConsumerSettings>>
  readonly crons: readonly string[]
}

const CONCURRENCY = 10

export function storesOf(data: Wrangler, folder: string): StoreSettings {
  const databases = (data.d1_databases ?? []).map((each) => {
    return { ...each, key: each.database_name ?? each.binding }
  })
  const { producers = [], consumers = [] } = data.queues ?? {}
  return {
    kv: Object.fromEntries(
      (data.kv_namespaces ?? []).map(({ binding, id }) => [binding, id ?? binding]),
    ),
    databases: Object.fromEntries(databases.map(({ binding, key }) => [binding, key])),
    databaseSettings: Object.fromEntries(
      databases.map((each) => {
        const table = each.migrations_table ?? 'd1_migrations'
        return [each.key, { table, migrations: migrationsOf(each, folder) }]
      }),
    ),
    queues: Object.fromEntries(
      producers.map(({ binding, queue, delivery_delay = 0 }) => {
        return [binding, { queue, delayMs: delivery_delay * 1_000 }]
      }),
    ),
    limits: Object.fromEntries(
      (data.ratelimits ?? []).map(({ name, namespace_id: counter, simple }) => {
        return [name, { counter, max: simple.limit, periodMs: simple.period * 1_000 }]
      }),
    ),
    consumers: Object.fromEntries(
      consumers.map((each) => {
        const settings: ConsumerSettings = {
          sizeMax: each.max_batch_size ?? 10,
          waitMs: (each.max_batch_timeout ?? 5) * 1_000,
          retriesMax: each.max_retries ?? 3,
          retryDelayMs: (each.retry_delay ?? 0) * 1_000,
          batchesMax: each.max_concurrency ?? CONCURRENCY,
          deadLetters: each.dead_letter_queue,
        }
        return [each.queue, settings]
      }),
    ),
    crons: data.triggers?.crons ?? [],
  }
}

export function storeClasses(stores: StoreSettings): string[] {
  const uses = {
    kv: Object.keys(stores.kv).length > 0,
    database: Object.keys(stores.databases).length > 0,
    queue: Object.keys({ ...stores.queues, ...stores.consumers }).length > 0,
    limit: Object.keys(stores.limits).length > 0,
    cron: stores.crons.length > 0,
  }
  return (['kv', 'database', 'queue', 'limit', 'cron'] as const)
    .filter((kind) => uses[kind])
    .map((kind) => STORE_CLASSES[kind])
}
