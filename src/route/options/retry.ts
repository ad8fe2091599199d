import { routeOption } from '../option.ts'

export const retry = routeOption({
  on: 'upstreams',
  schema: ({ z, integer }) => ({
    retry: z
      .strictObject({
        attemptsMax: integer(1, 32)
          .default(32)
          .describe('Maximum attempts per request, including the first. 1: no retries.'),
        statuses: z
          .array(z.union([z.literal(429), integer(500, 599)]))
          .max(100)
          .optional()
          .describe(
            'Statuses (429, or 500 to 599) that are retried. Default: 502, 503 and 504, but none with `sticky` by hash or header, since other upstreams lack the session.',
          ),
        statusRetriesMax: integer(1, 31)
          .optional()
          .describe(
            'Maximum retries because of `statuses`. Default: 1, so that a request which breaks servers does not reach them all.',
          ),
      })
      .describe(
        'A failed request that is safe to repeat goes to another upstream, within `balance.retryRatio`. Default: on.',
      )
      .optional(),
  }),
  step({ retry }) {
    if (retry === undefined) return undefined
    const { attemptsMax, statuses, statusRetriesMax } = retry
    return {
      terms: {
        attemptsMax,
        ...(statuses && { retriedStatuses: statuses }),
        ...(statusRetriesMax && { statusRetriesMax }),
      },
    }
  },
})
