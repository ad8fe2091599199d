import { classSchema } from '../../src/config/schema/classes.ts'
import { configSchema } from '../../src/config/schema.ts'

const finishMs = configSchema.shape.finishTimeoutMs.parse(undefined)
/** For the move of a virtual IP or of the workers, and for the end of the processes. */
const REST_MS = 45_000

/** How long the stop of a member may take with the defaults. */
export const STOP_MS = {
  front: finishMs + REST_MS,
  node: 2 * finishMs + classSchema.parse({}).stopTimeoutMs + REST_MS,
}
