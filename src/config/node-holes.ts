import { compareNaturally } from '../base/natural-order.ts'
import type { ConfigDocument } from './document.ts'
import { tlsOf } from './routes.ts'
import type { Listener } from './schema.ts'
import type { KeyPath } from './text/problems.ts'

/**
 * The first version of Node without the published holes in TLS and HTTP/2: CVE-2026-123863 lets a client end
 * the process, and -123866 sends it the memory of other connections.
 */
const FIXED = '26.13.1'

/** Refuses the listener at `path` if it accepts TLS or HTTP/2 with an earlier Node. */
export function checkNodeHoles(document: ConfigDocument, listener: Listener, path: KeyPath): void {
  const { node } = process.versions
  const isExposed = tlsOf(listener) !== undefined || ('http' in listener && listener.http2)
  if (!isExposed || compareNaturally(node, FIXED) >= 0) return
  document.addUnlessStored(
    path,
    `Node ${node} has published vulnerabilities in TLS and HTTP/2, by which a client can end the front or read the data of other clients; install Node ${FIXED} or newer`,
  )
}
