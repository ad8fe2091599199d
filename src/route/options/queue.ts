import { routeOption } from '../option.ts'

export const queue = routeOption({
  on: 'backend',
  schema: ({ z, integer, ms }) => ({
    queue: z
      .strictObject({
        max: integer(0).optional().describe('Overrides `balance.queueMax`.'),
        timeoutMs: ms.optional().describe('Overrides `balance.queueTimeoutMs`.'),
      })
      .describe(
        'Where requests or TCP connections wait while every upstream is full. Default: the limits of `balance`.',
      )
      .optional(),
  }),
  step: ({ queue }) => queue && { terms: { queue } },
})
