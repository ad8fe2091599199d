/** Limits of HTTP/2 that are not configurable. */

/**
 * Largest head that a client of HTTP/2 gets. curl, Node and others that use nghttp2 close the whole
 * connection after 144 KiB.
 */
export const SENT_HEAD_BYTES_MAX = 131_072
/** The rest of an upload is read and discarded after an early response, up to this size and for this time. */
export const DISCARDED_BYTES_MAX = 67_108_864
export const DISCARD_MS_MAX = 30_000
/** The limit of node:http2 for the head of a request, whose size it overestimates. */
export const HEAD_BLOCK_BYTES_MAX = 4_194_304
/** Connections from one shard to one target that sets no `connectionsMax`. */
export const TARGET_SESSIONS_MAX = 64
/** Streams on one connection to a target, even if the target allows more. */
export const TARGET_STREAMS_MAX = 1_000
/** Bytes of a response that a target may send before the client has taken them. */
export const TARGET_WINDOW_BYTES = 262_144
/** Window of a whole connection to a target. The windows of the streams provide the backpressure. */
export const TARGET_SESSION_WINDOW_BYTES = 2 ** 31 - 1
/** Memory of one connection to a target in MB. Generous, because it is the operator's own server. */
export const SESSION_MEMORY_MB = 256
/** Idle time of a connection to a target. A GOAWAY names the requests that the target did not begin. */
export const SESSION_IDLE_MS = 60_000
/** After a request without a response, a connection gets no new streams unless it shows life within this time. */
export const PROBE_MS = 2_000
/** If it stays silent for this long, its streams fail. */
export const SILENCE_MS_MAX = 60_000
/**
 * Streams that are reset on one connection to a target within `RESETS_WINDOW_MS`. Servers take many resets for an
 * attack and close the connection: Netty above 200 in 30 s, nghttp2 above 1,000.
 */
export const TARGET_RESETS_MAX = 180
export const RESETS_WINDOW_MS = 30_000
/** After so many, the connection gets no new streams. The rest is for the streams that it has. */
export const RETIRING_RESETS = 80
/** Connections to one target that only finish their streams, and so do not count for `connectionsMax`. */
export const RETIRED_SESSIONS_MAX = 1_024
