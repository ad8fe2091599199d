import { limitError } from '../../base/limits.ts'
import { routeOption } from '../option.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { Step, Verdict } from '../step.ts'

export const limits = routeOption({
  on: 'forwarding',
  schema: ({ z, ms, msOrNone, quantity }) => ({
    limits: z
      .strictObject({
        headBytesMax: quantity('B', 64, 1_048_576)
          .optional()
          .describe('Lowers `front.headBytesMax`, in bytes.'),
        uriBytesMax: quantity('B', 1, 65_536)
          .optional()
          .describe('Lowers `front.uriBytesMax`, in bytes.'),
        bodyBytesMax: quantity('B', 0)
          .optional()
          .describe('Overrides `front.bodyBytesMax`, in bytes.'),
        bodyIdleTimeoutMs: ms.optional().describe('Overrides `front.bodyIdleTimeoutMs`.'),
        streamIdleTimeoutMs: msOrNone.optional().describe('Overrides `front.streamIdleTimeoutMs`.'),
        connectTimeoutMs: ms.optional().describe('Overrides `front.connectTimeoutMs`.'),
        responseTimeoutMs: ms.optional().describe('Overrides `front.responseTimeoutMs`.'),
        requestTimeoutMs: msOrNone.optional().describe('Overrides `front.requestTimeoutMs`.'),
        tunnelIdleTimeoutMs: msOrNone.optional().describe('Overrides `front.tunnelIdleTimeoutMs`.'),
      })
      .describe('Size limits and timeouts of this route. Default: the limits of `front`.')
      .optional(),
  }),
  step({ limits }): Step | undefined {
    if (limits === undefined) return undefined
    const { headBytesMax, uriBytesMax } = limits
    const admit = (request: RequestHead): Verdict | undefined => {
      if (uriBytesMax !== undefined && request.target.length > uriBytesMax) {
        const why = `the request target is longer than limits.uriBytesMax of the route (${uriBytesMax} bytes)`
        return {
          refusal: replyError(
            limitError('routes[].limits.uriBytesMax', 'ARIES_E_URI_TOO_LONG', why),
          ),
        }
      }
      if (headBytesMax !== undefined && request.bytes > headBytesMax) {
        const why = `the head is larger than limits.headBytesMax of the route (${headBytesMax} bytes)`
        return {
          refusal: replyError(
            limitError('routes[].limits.headBytesMax', 'ARIES_E_HEAD_TOO_LARGE', why),
          ),
        }
      }
      return undefined
    }
    return { terms: { limits }, ...((headBytesMax ?? uriBytesMax) !== undefined && { admit }) }
  },
})
