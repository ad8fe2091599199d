import { FINISH_TIMEOUT_MS } from '../../src/base/finish-time.ts'
import { classSchema } from '../../src/config/schema/classes.ts'

/** For the move of a virtual IP or of the workers, and for the end of the processes. */
const REST_MS = 45_000

/** How long the stop of a member may take with the defaults. */
export const STOP_MS = {
  front: FINISH_TIMEOUT_MS + REST_MS,
  node: 2 * FINISH_TIMEOUT_MS + classSchema.parse({}).stopTimeoutMs + REST_MS,
}
