import { routeOption } from '../option.ts'

export const latencyTarget = routeOption({
  on: 'forwarding',
  schema: ({ ms }) => ({
    latencyTargetMs: ms
      .optional()
      .describe(
        'The time within which the head of a response should arrive. Under overload, the front sends the targets what they finish in this time, and refuses the rest with 503, the heaviest clients first. Absent: requests wait until a queue is full.',
      ),
  }),
  check({ latencyTargetMs }, problems) {
    if (latencyTargetMs === undefined || !problems.has('files')) return
    problems.add(
      ['latencyTargetMs'],
      'needs `upstreams`, `task` or `worker`; remove it from a route with `files`',
    )
  },
  step: ({ latencyTargetMs }) =>
    latencyTargetMs === undefined ? undefined : { terms: { latencyTargetMs } },
})
