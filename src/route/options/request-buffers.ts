import { routeOption } from '../option.ts'

export const requestBuffers = routeOption({
  on: 'upstreams',
  schema: ({ quantity }) => ({
    requestBuffers: quantity('B', 1, 67_108_864)
      .optional()
      .describe(
        'Holds a request until its body is complete or has this many bytes, so that slow clients do not occupy servers. A body without a length is buffered to its end and sent with `Content-Length`, or refused if it does not fit. Takes memory (`front.keptBytesMax`). Default: bodies are streamed.',
      ),
  }),
  step: ({ requestBuffers: bufferBytes }) =>
    bufferBytes === undefined ? undefined : { terms: { bufferBytes } },
})
