import { AriesError } from '../../base/errors.ts'
import { routeOption } from '../option.ts'
import { hasEncodedSlash } from '../path-spelling.ts'
import { replyError } from '../reply.ts'
import type { RequestHead } from '../request.ts'
import type { Verdict } from '../step.ts'

export const encodedSlashes = routeOption({
  on: 'upstreams',
  schema: ({ z }) => ({
    encodedSlashes: z
      .enum(['keep', 'refuse'])
      .optional()
      .describe(
        'Handling of `%2F` and `%5C` in the path. Default: `keep`. `refuse` answers 400; use it if the upstream decodes them as slashes, or clients could bypass an earlier route with a `:name`.',
      ),
  }),
  step: ({ encodedSlashes }) => (encodedSlashes === 'refuse' ? { admit } : undefined),
})

function admit({ path }: RequestHead): Verdict | undefined {
  if (!hasEncodedSlash(path)) return undefined
  const why = 'the path has %2F or %5C, which its route refuses (encodedSlashes)'
  return { refusal: replyError(new AriesError('ARIES_E_BAD_REQUEST', why)) }
}
