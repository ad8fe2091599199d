/** A behaviour of Cloudflare's runtime that depends on the project's compatibility date. */
import type { CloudflareProject } from './project.ts'

interface Change {
  /** The first compatibility date with the behaviour. */
  readonly since: string
  /** Compatibility flags that enable and disable it. */
  readonly on: string
  readonly off: string
}

export function has(
  { since, on, off }: Change,
  { date, flags }: CloudflareProject['compatibility'],
): boolean {
  return flags.includes(on) || (date >= since && !flags.includes(off))
}
