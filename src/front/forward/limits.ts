/** Limits of the engine that are not configurable. */

/** Connections from one shard to one target, without tunnels. Envoy's default. */
export const TARGET_CONNECTIONS_MAX = 1_024
/** Idle connections to one target that are kept for a single client. HAProxy's default. */
export const IDLE_PER_CLIENT_MAX = 5
/** Logins on one connection of a trusted proxy. The oldest one ends, and its client must log in again. */
export const LOGINS_PER_PROXY_MAX = 128
/** Attempts for one request. The pauses between attempts leave time for fewer. */
export const ATTEMPTS_MAX = 32
/** Interim (1xx) responses of an attempt per second. Servers can report the progress of an upload with them. */
export const INTERIMS_PER_SECOND_MAX = 500
/** Largest response body of a refused attempt that is read to its end to keep the connection. */
export const DISCARD_BYTES_MAX = 65_536
/** Idle time of a pooled connection whose target sends no `Keep-Alive: timeout`. Below Node's 5 s. */
export const POOL_IDLE_MS = 4_000
/**
 * A request that cannot be repeated avoids such a connection after this idle time. Servers close them after as little as
 * a second, and some only when the next request wakes them, so no close that the front has seen tells when it is safe.
 */
export const SURELY_OPEN_MS = 500
/** Longest idle time of a pooled connection, whatever its target allows. */
export const POOL_IDLE_MS_MAX = 60_000
/** A server that closes a connection within this time after its first response probably does so with each. */
export const CLOSES_WITHIN_MS = 500
/** Connections to one such server that are left open to see whether it still does. */
export const WATCHED_MAX = 32
/** A client that half-closed its connection and waits for a response is probed after this time. */
export const PROBE_MS = 1_000
/** A client that only half-closes does so with its request. One that does so this much later is probed at once. */
export const GIVES_UP_MS = 200
/** The first probe makes the system of a disconnected client send a reset, and the second one detects it. */
export const PROBES_MAX = 2
/**
 * A client that half-closed its connection during a stream counts as disconnected if the stream is silent for this
 * long. nginx and Node close such a connection at once.
 */
export const HALF_CLOSED_MS = 500
/**
 * How long the front waits for the end of a chunked body, to send it with a length: most WSGI and CGI servers ignore
 * bodies without one. A body that takes longer is streamed.
 */
export const LENGTH_WAIT_MS = 150
/**
 * Part of `front.keptBytesMax` that bodies may fill while the front waits for their length (`requestBuffers`). Slow
 * clients may hold it for long, so the rest stays for other requests.
 */
export const LENGTH_MEMORY_PART = 7 / 8
/** A response without a length that lasts longer than this is a stream: it may last for hours. */
export const STREAM_AFTER_MS = 2_000
