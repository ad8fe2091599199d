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

const OF_NODE = { Buffer, process } as const

/**
 * The bundler does not see `Object.assign(globalThis, …)` and `Object.defineProperty`. Call it again when the
 * project is loaded.
 */
export function keepGlobalsOfNode(): void {
  for (const name of ['Buffer', 'process'] as const) {
    const set = (value: unknown): void => {
      ariesGlobals[name] = value
    }
    if (globalThis[name] !== OF_NODE[name]) set(globalThis[name])
    Object.defineProperty(globalThis, name, { get: () => OF_NODE[name], set })
  }
}

keepGlobalsOfNode()
