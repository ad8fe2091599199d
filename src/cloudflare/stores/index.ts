/** The workers that implement other products of Cloudflare (KV, D1, queues, rate limits, cron), and their bindings. */

import type { Worker, WorkerClass } from '../../worker/worker.ts'
import { runEvent } from '../http/event-context.ts'
import { entrypoints } from '../rpc/entrypoints.ts'
import { STORE_CLASSES, type StoreSettings, storeClasses } from '../wrangler/stores.ts'
import { cronWorker } from './cron.ts'
import { D1Database, databaseWorker } from './d1.ts'
import { KvNamespace, KvWorker } from './kv.ts'
import { CountingWorker, RateLimit } from './limit.ts'
import { Queue, queueWorker } from './queue.ts'

export function storeBindings({
  kv,
  databases,
  queues,
  limits,
}: StoreSettings): Record<string, object> {
  const bindings: Record<string, object> = {}
  for (const [name, key] of Object.entries(kv)) bindings[name] = new KvNamespace(key)
  for (const [name, key] of Object.entries(databases)) bindings[name] = new D1Database(key)
  for (const [name, { queue, delayMs }] of Object.entries(queues)) {
    bindings[name] = new Queue(queue, delayMs)
  }
  for (const [name, limit] of Object.entries(limits)) bindings[name] = new RateLimit(limit)
  return bindings
}

export function storeWorkers(stores: StoreSettings): Record<string, WorkerClass> {
  const { consumers, databaseSettings } = stores
  const all: Record<string, WorkerClass> = {
    [STORE_CLASSES.kv]: KvWorker,
    [STORE_CLASSES.database]: databaseWorker(databaseSettings),
    [STORE_CLASSES.queue]: queueWorker({
      settingsOf: (name) => consumers[name],
      run: handler('queue'),
    }),
    [STORE_CLASSES.limit]: CountingWorker,
    [STORE_CLASSES.cron]: cronWorker(handler('scheduled')),
  }
  return Object.fromEntries(storeClasses(stores).map((name) => [name, all[name]!]))
}

/** Runs a handler of the main module as an event of the worker. */
function handler(name: string): (worker: Worker, event: object) => Promise<unknown> {
  return async (worker, event) => {
    const { workers } = worker
    const own = { workers, waitUntil: (work: Promise<unknown>) => worker.waitUntil(work) }
    return runEvent(own, () => entrypoints.get('default')!.handle(name, event))
  }
}
