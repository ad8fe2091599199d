/** How a front chooses among the targets of a request. */
import { z } from 'zod'
import { fraction, integer, ms } from './values.ts'

export const balanceSchema = z
  .strictObject({
    candidates: integer(1, 4_096)
      .default(64)
      .describe('Random targets that the front compares for each request.'),
    slowStartMs: ms
      .optional()
      .describe(
        'Time in which a new or recovered target ramps up from a tenth to its full share. Absent: no slow start.',
      ),
    panicBelow: fraction
      .default(0)
      .describe(
        'Minimum fraction of healthy upstreams in a route. Below it, requests go to all upstreams, also to those that fail their check on purpose. Raise it if a few healthy upstreams could not carry the whole load. 0: only when no upstream is healthy.',
      ),
    inFlightMax: integer(1)
      .default(512)
      .describe(
        'Requests in flight from one shard at which a target is full. A WebSocket counts only during its handshake, an event stream until it begins, and any response without a length for two seconds at most. A node that runs tasks, or any target that reports in the header `aries-load` how many requests it runs at once, is full at 64 times that number.',
      ),
    queueMax: integer(0)
      .default(1_000)
      .describe(
        'Maximum requests per route and shard that wait while every target is full. Further requests get 503.',
      ),
    queueTimeoutMs: ms
      .default(5_000)
      .describe('Maximum wait in that queue, in milliseconds; then the request gets 503.'),
    retryRatio: fraction
      .default(0.2)
      .describe(
        'Retry budget as a fraction of all requests. Attempts that never reached a target do not count.',
      ),
    retriesPerSecond: integer(0)
      .default(10)
      .describe('Retries per second allowed on top of the retry budget, per shard.'),
  })
  .prefault({})
  .describe('Load balancing among upstreams, and among nodes for tasks.')
