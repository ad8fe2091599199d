/**
 * The bundle of a project reads and writes its globals here, by name and through `globalThis`. Polyfills replace some of
 * them, and Aries, which runs in the same realm, needs those of Node.
 */
import type { GlobalName } from './global-names.ts'
import * as globals from './globals.ts'

export const ariesGlobals: Record<GlobalName, unknown> = {
  ...globals,
  Buffer,
  clearImmediate,
  performance,
  setImmediate,
}

// The bundler does not see an assignment through another name, such as `Object.assign(globalThis, …)`.
for (const name of ['Buffer', 'process'] as const) {
  const ofNode = globalThis[name]
  Object.defineProperty(globalThis, name, {
    get: () => ofNode,
    set: (value: unknown) => {
      ariesGlobals[name] = value
    },
  })
}
