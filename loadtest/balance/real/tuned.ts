/** The balancers as an operator sets them up who knows the servers: with limits, weights and retries. */
import { isCommand } from '../../front/pinned.ts'
import type { Situation } from '../situation.ts'
import { ARIES, aries, type Contender, haproxy, nginx } from './contenders.ts'

const RETRIES = 3
const QUEUE_TIMEOUT_MS = 3_000
const STATUSES = [429, 500, 502, 503, 504]

/** Aries first, and the rivals that are installed. */
export function tunedContenders({ servers, kinds }: Situation): Contender[] {
  // Idle streams would use up a limit although the server has room.
  const isLimited = kinds.every(({ stream }) => stream !== 'idle')
  const weight = (i: number): number => servers[i]!.slots * servers[i]!.speed
  const ours = aries(ARIES, undefined, {
    common: {
      queue: { timeoutMs: QUEUE_TIMEOUT_MS },
      retry: { statuses: STATUSES, statusRetriesMax: RETRIES },
    },
    server: (i) => (isLimited ? { capacity: servers[i]!.slots } : {}),
  })
  const rivals = {
    haproxy: haproxy('leastconn', {
      // HAProxy 2.6 cannot retry a 429.
      common: `timeout queue ${QUEUE_TIMEOUT_MS}
  retries ${RETRIES}
  retry-on all-retryable-errors
  option redispatch 1
  http-reuse always
  default-server inter 500 observe layer7 error-limit 5 on-error mark-down`,
      server: (i) => `weight ${weight(i)}${isLimited ? ` maxconn ${servers[i]!.slots}` : ''}`,
    }),
    // The free nginx has no queue, so `max_conns` would fail requests. With `max_fails`, errors that all servers give
    // would take them all out.
    nginx: nginx({
      common: `proxy_next_upstream error timeout ${STATUSES.map((status) => `http_${status}`).join(' ')};
      proxy_next_upstream_tries ${1 + RETRIES};`,
      server: (i) => `weight=${weight(i)} max_fails=0`,
    }),
  }
  const installed = Object.entries(rivals).filter(([program]) => isCommand(program))
  return [ours, ...installed.map(([name, rival]) => ({ ...rival, name }))]
}
