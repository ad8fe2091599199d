/** How `workerFromNode` exchanges pings and pongs with a client. The WebSockets of other workers have none. */
import type { PingListener } from '../wire/sessions/session-frames.ts'

/** Method of a `WorkerSocket`. Registered, because an app may be bundled with another version of this module. */
export const RELAY_PINGS: unique symbol = Symbol.for('aries.relayPings')

export interface RelaysPings {
  /** Returns a function that pings the client. */
  [RELAY_PINGS](listener: PingListener): (data: Uint8Array) => void
}
