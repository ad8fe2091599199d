import { routeOption } from '../option.ts'

export const queue = routeOption({
  on: 'upstreams',
  schema: ({ z, integer, ms }) => ({
    queue: z
      .strictObject({
        max: integer(0).optional().describe('Overrides `balance.queueMax`.'),
        timeoutMs: ms.optional().describe('Overrides `balance.queueTimeoutMs`.'),
      })
      .describe('Queue of requests that wait while every upstream is full.')
      .optional(),
  }),
  step: ({ queue }) => queue && { terms: { queue } },
})
