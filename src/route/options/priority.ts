import { routeOption } from '../option.ts'
import { PRIORITIES } from '../step.ts'

export const priority = routeOption({
  on: 'forwarding',
  schema: ({ z }) => ({
    priority: z
      .enum(PRIORITIES)
      .optional()
      .describe(
        'Default: `normal`. When all targets are full, queued requests of higher priority are served first. Among routes with `latencyTargetMs` that share servers, routes of higher priority are refused last. When a shard is overloaded (`front.shedLagMs`), requests of lower priority are rejected first; requests of `high` priority are never rejected.',
      ),
  }),
  step: ({ priority }) => priority && { terms: { priority } },
})
