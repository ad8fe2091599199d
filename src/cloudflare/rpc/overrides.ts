/** `withEnv` and `withExports`: they change what the imported `env` and `exports` show, while a function runs. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { type EventContext, eventContext } from '../http/event-context.ts'

type Name = 'env' | 'exports'

interface Overrides extends Partial<Record<Name, unknown>> {
  /** They do not apply to other events, such as those of an object that the function calls. */
  readonly event: EventContext | undefined
}

const overrides = new AsyncLocalStorage<Overrides | undefined>()

function current(): Overrides | undefined {
  const found = overrides.getStore()
  return found && found.event === eventContext.getStore() ? found : undefined
}

function withValues<T>(values: Partial<Record<Name, unknown>>, run: () => T): T {
  return overrides.run({ ...current(), ...values, event: eventContext.getStore() }, run)
}

export function withEnv<T>(env: unknown, run: () => T): T {
  return withValues({ env }, run)
}

export function withExports<T>(exports: unknown, run: () => T): T {
  return withValues({ exports }, run)
}

export function withEnvAndExports<T>(env: unknown, exports: unknown, run: () => T): T {
  return withValues({ env, exports }, run)
}

/** For entrypoints, which run in the event of their caller. */
export function withoutOverrides<T>(run: () => T): T {
  return overrides.getStore() ? overrides.run(undefined, run) : run()
}

/** Stands for `own`, or for the object that overrides it. */
export function overridable<T extends object>(name: Name, own: T): T {
  const shown = (): object => {
    const value = current()?.[name]
    return typeof value === 'object' && value !== null ? value : own
  }
  return new Proxy(own, {
    get: (_, key) => Reflect.get(shown(), key),
    set: (_, key, value) => Reflect.set(shown(), key, value),
    has: (_, key) => Reflect.has(shown(), key),
    deleteProperty: (_, key) => Reflect.deleteProperty(shown(), key),
    defineProperty: (_, key, property) => Reflect.defineProperty(shown(), key, property),
    ownKeys: () => Reflect.ownKeys(shown()),
    getOwnPropertyDescriptor: (_, key) => {
      const object = shown()
      const property = Reflect.getOwnPropertyDescriptor(object, key)
      // A proxy must show the fixed properties of its target as they are, and may show no others as fixed.
      return object === own ? property : property && { ...property, configurable: true }
    },
  })
}
