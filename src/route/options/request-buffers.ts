import { routeOption } from '../option.ts'

export const requestBuffers = routeOption({
  on: 'upstreams',
  schema: ({ quantity }) => ({
    requestBuffers: quantity('B', 1, 67_108_864)
      .optional()
      .describe(
        'Buffers request bodies: the upstream gets a request only when its body is complete, or when this many bytes have arrived. This keeps slow clients from occupying servers that serve few requests at a time. A body without a length is buffered to its end and sent with `Content-Length`, or refused if it does not fit. Takes memory (`front.keptBytesMax`). Absent: bodies are passed on as they come.',
      ),
  }),
  step: ({ requestBuffers: bufferBytes }) =>
    bufferBytes === undefined ? undefined : { terms: { bufferBytes } },
})
