import { seededRandom } from '../../src/base/world.ts'
import { balanceSchema } from '../../src/config/schema/balance.ts'
import {
  balancedRequest,
  RequestChooser,
  RouteHistory,
} from '../../src/placement/request-chooser.ts'

const NODES = 1_000
const IN_FLIGHT = 2_000
const LOAD = { requests: 3, threads: 4 }
const ROUNDS = 5
const REQUESTS = 200_000

/**
 * The CPU time in microseconds that the chooser needs for a request with a thousand nodes: to
 * choose a node, count the request and learn from the answer. Returns the best of several rounds,
 * because noise can only add time.
 */
export function pickTimeUs(): number {
  const random = seededRandom(1)
  const chooser = new RequestChooser({ random }, { capacity: NODES }, balanceSchema.parse({}))
  const open = Int32Array.from({ length: NODES }, (_, i) => i)
  const slots = new Int32Array(IN_FLIGHT).fill(-1)
  const history = new RouteHistory()
  const requests = Array.from(slots, () => balancedRequest(history))
  let nowMs = 0
  let best = Number.POSITIVE_INFINITY
  for (let round = 0; round < ROUNDS; round++) {
    const before = process.cpuUsage()
    for (let i = 0; i < REQUESTS; i++) {
      nowMs += 0.01
      const at = i % IN_FLIGHT
      const request = requests[at]!
      if (slots[at] !== -1) {
        chooser.loadReported(slots[at]!, request, LOAD, nowMs)
        chooser.answered(slots[at]!, request, nowMs)
        chooser.done(slots[at]!)
      }
      slots[at] = chooser.choose(open, NODES, request, nowMs)
      chooser.sent(slots[at]!, request, nowMs)
    }
    const { user, system } = process.cpuUsage(before)
    best = Math.min(best, (user + system) / REQUESTS)
  }
  return best
}
