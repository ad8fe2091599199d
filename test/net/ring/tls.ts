import { createSecureContext } from 'node:tls'
import { pair } from '../../helpers/tls.ts'

/** Options of `TLSSocket` for a server. */
export const SERVER = {
  isServer: true,
  secureContext: createSecureContext(pair('shop')),
}
