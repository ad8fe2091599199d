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
            'Response statuses (429, or 500 to 599) that are retried on another upstream, if the request is safe to repeat. Default: 502, 503 and 504, but none with session affinity by hash or by header, because other upstreams would not know the session.',
          ),
        statusRetriesMax: integer(1, 31)
          .optional()
          .describe(
            'Maximum retries of a request because of `statuses`, each on another upstream. Default: 1, so that a request which breaks servers does not reach them all.',
          ),
      })
      .describe(
        'Retries of failed requests. A retry always goes to another upstream, only if the request is safe to repeat, and only within the retry budget (`balance.retryRatio`). Default: retries are on.',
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
