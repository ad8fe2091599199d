/** Stores in the test's own process. */
import { join } from 'node:path'
import type { Test } from 'tap'
import { openStore } from '../../src/store/drivers/open.ts'
import type { Store } from '../../src/store/store.ts'
import { log } from './log.ts'

/** It is closed after the test. Default: an SQLite file in the test's folder. */
export async function storeOf(
  t: Test,
  url = `sqlite:${join(t.testdir(), 'aries.db')}`,
): Promise<Store> {
  const store = await openStore({ log }, url)
  t.teardown(() => store.close())
  return store
}

/** The same store, except for these methods. */
export function withMethods(
  store: Store,
  methods: { [K in keyof Store]?: Store[K] | undefined },
): Store {
  return new Proxy(store, {
    get: (_, name) => {
      if (name in methods) return Reflect.get(methods, name)
      const member: unknown = Reflect.get(store, name)
      return typeof member === 'function' ? member.bind(store) : member
    },
  })
}
