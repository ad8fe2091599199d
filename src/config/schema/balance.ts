/** How a front chooses among the targets of a request. */
import { z } from 'zod'
import { fraction, integer, ms } from './values.ts'

export const balanceSchema = z
  .strictObject({
    candidates: integer(1, 4_096)
      .default(64)
      .describe('Number of randomly chosen targets that the front compares for each request.'),
    slowStartMs: ms
      .optional()
      .describe(
        'Milliseconds over which a new or recovered target ramps up to its full share of requests, starting at a tenth of it. Absent: no slow start.',
      ),
    panicBelow: fraction
      .default(0)
      .describe(
        'Minimum fraction of healthy upstreams in a route. Below it, requests go to all upstreams, also to those that fail their check on purpose. Raise it if a few healthy upstreams could not carry the whole load. 0: only when no upstream is healthy.',
      ),
    inFlightMax: integer(1)
      .default(512)
      .describe(
        'Maximum requests in flight from one shard to one target; at this number the target is full. A WebSocket counts only during its handshake, an event stream until it begins, and any response without a length for two seconds at most. A node that runs tasks, or any target that reports in the header `aries-load` how many requests it runs at once, is full at 64 times that number.',
      ),
    queueMax: integer(0)
      .default(1_000)
      .describe(
        'Maximum requests per route and shard that wait at the front while every target is full. Further requests get 503 at once.',
      ),
    queueTimeoutMs: ms
      .default(5_000)
      .describe(
        'Maximum time that a request waits at the front while every target is full, in milliseconds; then the request gets 503.',
      ),
    retryRatio: fraction
      .default(0.2)
      .describe(
        'Retry budget as a fraction of all requests; 0.2 is a fifth. Attempts that never reached a target do not count.',
      ),
    retriesPerSecond: integer(0)
      .default(10)
      .describe('Retries per second allowed on top of the retry budget, per shard.'),
  })
  .prefault({})
  .describe('Load balancing among the targets of a route: nodes for tasks, and upstreams.')
