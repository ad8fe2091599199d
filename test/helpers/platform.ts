import { join } from 'node:path'

/** The environment in which Node behaves as on macOS. */
export const AS_MACOS = {
  NODE_OPTIONS: `--require ${JSON.stringify(join(import.meta.dirname, 'macos.cjs'))}`,
}

/** The options of a test that other systems skip. */
export function needsLinux(what: string): { readonly skip: string | false } {
  return { skip: process.platform !== 'linux' && `needs Linux, for ${what}` }
}

export const NEEDS_LOOPBACK_RANGE = needsLinux('addresses such as 127.0.0.2')

/** The environment in which a member believes that it has so many cores. */
export function withCores(cores: number): Record<string, string> {
  const preload = JSON.stringify(join(import.meta.dirname, 'large-machine.cjs'))
  return { NODE_OPTIONS: `--require ${preload}`, ARIES_TEST_CORES: String(cores) }
}
