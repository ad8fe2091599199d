/** The common methods of `ctx.storage` and its transactions. */
import type { EventScheduler } from '../../worker/event-order.ts'
import type { Worker } from '../../worker/worker.ts'
import type { KeyValues } from './key-values.ts'
import type { ListOptions, SyncKvStorage } from './kv-storage.ts'
import { compare } from './ordered-keys.ts'

export interface StorageParts {
  readonly worker: Worker
  readonly order: EventScheduler
  readonly entries: KeyValues
  readonly kv: SyncKvStorage
  readonly hasAlarm: boolean
}

const STORED = Promise.resolve()

export abstract class AsyncStorage {
  protected readonly stored: StorageParts

  constructor(stored: StorageParts) {
    this.stored = stored
  }

  protected abstract check(method: string): void

  get(key: string | readonly string[]): Promise<unknown> {
    const { kv, entries } = this.stored
    return this.inTime('get', () => {
      if (!Array.isArray(key)) return kv.get(key as string)
      const found = key.map(String).filter((each) => entries.has(each))
      return new Map(found.toSorted(compare).map((each) => [each, kv.get(each)]))
    })
  }

  list(options?: ListOptions): Promise<Map<string, unknown>> {
    return this.inTime('list', () => new Map(this.stored.kv.list(options)))
  }

  /** Pairs whose value is undefined are left out. */
  put(key: string | Readonly<Record<string, unknown>>, value?: unknown): Promise<void> {
    const { kv } = this.stored
    return this.inTime('put', () => {
      if (typeof key === 'object' && key !== null && !Array.isArray(key)) {
        // A key that is an object, such as a URL or an id, would be taken for pairs, and the value lost.
        if (value !== undefined && typeof value !== 'object') {
          throw new TypeError(
            'put() takes a key and a value, or an object of key-value pairs and then options; a key must be a string',
          )
        }
        const pairs = Object.entries(key).filter(([, each]) => each !== undefined)
        this.allOrNothing(() => {
          for (const [name, each] of pairs) kv.put(name, each)
        })
      } else if (value === undefined) throw new TypeError('put() called with undefined value.')
      else kv.put(String(key as string), value)
    })
  }

  delete(key: string | readonly string[]): Promise<boolean | number> {
    const { kv } = this.stored
    return this.inTime('delete', () => {
      if (!Array.isArray(key)) return kv.delete(key as string)
      return key.filter((each: string) => kv.delete(each)).length
    })
  }

  async getAlarm(): Promise<number | null> {
    this.check('getAlarm')
    const at = this.stored.worker.getAlarm()
    await STORED
    return at
  }

  setAlarm(at: number | Date): Promise<void> {
    const { worker, hasAlarm } = this.stored
    return this.inTime('setAlarm', () => {
      const atMs = checkedTime(at)
      if (!hasAlarm) {
        const message =
          'Your Durable Object class must have an alarm() handler in order to call setAlarm()'
        throw new TypeError(message)
      }
      worker.setAlarm(Math.max(Math.floor(atMs), Date.now()))
    })
  }

  deleteAlarm(): Promise<void> {
    return this.inTime('deleteAlarm', () => this.stored.worker.setAlarm(null))
  }

  protected allOrNothing<T>(run: () => T): T {
    const { order, entries } = this.stored
    const point = order.savepoint()
    let result: T
    try {
      result = run()
    } catch (error) {
      point.undo()
      entries.undone()
      throw error
    }
    point.keep()
    return result
  }

  /** Settles after the same number of microtasks as in workerd, so that concurrent operations have the same order. */
  protected async inTime<T>(method: string, run: () => T): Promise<T> {
    this.check(method)
    const result = run()
    await STORED
    await STORED
    return result
  }
}

function checkedTime(at: unknown): number {
  if (typeof at !== 'number' && !(at instanceof Date)) {
    throw new TypeError('setAlarm() needs a time: a number of milliseconds, or a Date')
  }
  const atMs = Number(at)
  if (Number.isNaN(atMs)) throw new TypeError('setAlarm() was called with an invalid Date')
  if (atMs <= 0) throw new TypeError('setAlarm() cannot be called with an alarm time <= 0')
  return atMs
}
