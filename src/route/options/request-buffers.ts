import { routeOption } from '../option.ts'

export const requestBuffers = routeOption({
  on: 'upstreams',
  schema: ({ quantity }) => ({
    requestBuffers: quantity('B', 1, 67_108_864)
      .optional()
      .describe(
        'The upstream gets a request when its body is complete, or when so many bytes of it have arrived. For servers that serve few requests at a time, so that slow clients do not occupy them. A body without a length is buffered to its end and sent with one, or refused. Takes memory (`front.keptBytesMax`). Absent: bodies are passed on as they come.',
      ),
  }),
  step: ({ requestBuffers: bufferBytes }) =>
    bufferBytes === undefined ? undefined : { terms: { bufferBytes } },
})
