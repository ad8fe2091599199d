import { compareNaturally } from '../../base/natural-order.ts'
import { tlsOf } from '../../config/routes.ts'
import type { Config } from '../../config/schema.ts'

/**
 * The first version of Node without the published holes in TLS and HTTP/2: CVE-2026-123863 lets a client end
 * the process, and -123866 sends it the memory of other connections.
 */
const FIXED = '26.13.1'

/** A warning if listeners accept TLS or HTTP/2 with such a Node. */
export function nodeWarnings(
  { listeners }: Pick<Config, 'listeners'>,
  version = process.versions.node,
): string[] {
  if (compareNaturally(version, FIXED) >= 0) return []
  if (!listeners.some((each) => tlsOf(each) !== undefined || ('http' in each && each.http2)))
    return []
  return [
    `Node ${version} has published vulnerabilities in TLS and HTTP/2; serve the public with Node ${FIXED} or newer (see SECURITY.md)`,
  ]
}
