import { routeOption } from '../option.ts'
import { PRIORITIES } from '../step.ts'

export const priority = routeOption({
  on: 'forwarding',
  schema: ({ z }) => ({
    priority: z
      .enum(PRIORITIES)
      .optional()
      .describe(
        'Default: `normal`. Higher priorities leave the queue first, and are refused last among routes with `latencyTargetMs` that share servers. An overloaded shard (`front.shedLagMs`) rejects lower priorities first, and never `high`.',
      ),
  }),
  step: ({ priority }) => priority && { terms: { priority } },
})
