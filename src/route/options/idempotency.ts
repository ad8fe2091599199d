/** Names what identifies the sender of a request with an `Idempotency-Key`. */
import { routeOption } from '../option.ts'
import type { RequestHead } from '../request.ts'
import { cookiesOf } from '../request-key.ts'
import type { Step } from '../step.ts'

const SOURCE = /^(?:header|cookie):[!#$%&'*+.^_`|~0-9A-Za-z-]+$/

export const idempotency = routeOption({
  on: 'forwarding',
  schema: ({ z }) => ({
    idempotency: z
      .strictObject({
        sender: z
          .array(z.string().regex(SOURCE, 'must be `cookie:<name>` or `header:<name>`'))
          .min(1)
          .describe(
            'What identifies a sender, each as `cookie:<name>` or `header:<name>`. Whoever sends the same values gets the stored reply, so name only values that other users cannot send. A request without any of them is identified by all its credentials.',
          ),
      })
      .optional()
      .describe(
        'For requests with an `Idempotency-Key` to workers and tasks. Absent: a sender is identified by `Authorization` and `X-API-Key`, or else by all cookies, and by all headers that Aries does not know to be harmless.',
      ),
  }),
  step: ({ idempotency }): Step | undefined =>
    idempotency && {
      admit(request) {
        if (request.header('idempotency-key') === undefined) return undefined
        const values = idempotency.sender.map((source) => valuesOf(request, source))
        if (values.flat().some((value) => value !== ''))
          request.namedCredentials = JSON.stringify(values)
        return undefined
      },
    },
})

/** All cookies of a name count, because the application may read any of them. */
function valuesOf(request: RequestHead, source: string): readonly string[] {
  const [kind, name = ''] = source.split(':')
  return kind === 'cookie' ? cookiesOf(request, name) : [request.header(name.toLowerCase()) ?? '']
}
