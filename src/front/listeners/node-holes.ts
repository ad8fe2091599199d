import { compareNaturally } from '../../base/natural-order.ts'
import { tlsOf } from '../../config/routes.ts'
import type { Config } from '../../config/schema.ts'

/**
 * The first version of each line of Node without the published holes in TLS and HTTP/2: CVE-2026-123863 lets a client end
 * the process, and -123866 sends it the memory of other connections. Node 25 gets no fixes.
 */
const FIXED: Readonly<Record<number, string>> = { 24: '24.22.3', 25: '26.13.1', 26: '26.13.1' }

/** A warning if listeners accept TLS or HTTP/2 with such a Node. */
export function nodeWarnings(
  { listeners }: Pick<Config, 'listeners'>,
  version = process.versions.node,
): string[] {
  const fixed = FIXED[Number.parseInt(version, 10)]
  if (fixed === undefined || compareNaturally(version, fixed) >= 0) return []
  if (!listeners.some((each) => tlsOf(each) !== undefined || ('http' in each && each.http2)))
    return []
  return [
    `Node ${version} has published vulnerabilities in TLS and HTTP/2; serve the public with Node ${FIXED[26]} or newer, or with ${FIXED[24]} or a newer Node 24 (see SECURITY.md)`,
  ]
}
