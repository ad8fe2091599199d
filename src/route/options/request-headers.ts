import {
  checkEdits,
  compileValue,
  type EditConfig,
  editSchema,
  Removals,
  type Value,
} from '../header-edits.ts'
import { OWN_HEADERS } from '../headers.ts'
import { routeOption } from '../option.ts'
import type { Step } from '../step.ts'

/** Further request headers that only the front writes: those about the host and the client. */
const OWN_OF_REQUESTS =
  /^(host|expect|max-forwards|proxy-.*|forwarded|x-forwarded-(for|host|proto))$/i

const REMEDY =
  'leave it out: upstreams get `Host` (see `upstreamHost`), `X-Forwarded-For`, `-Host`, `-Proto` and WebSocket upgrades without it'

const isOwn = (name: string): boolean => OWN_HEADERS.test(name) || OWN_OF_REQUESTS.test(name)

export const requestHeaders = routeOption({
  on: 'forwarding',
  schema: (values) => ({
    requestHeaders: editSchema(values, isOwn, REMEDY)
      .optional()
      .describe('Changes the headers of forwarded requests.'),
  }),
  check: ({ requestHeaders }, problems) => checkEdits('requestHeaders', requestHeaders, problems),
  step: ({ requestHeaders }) => requestHeaders && editStep(requestHeaders),
})

function editStep(config: EditConfig): Step {
  const set = Object.entries(config.set ?? {})
  const remove = [...(config.remove ?? []), ...set.map(([name]) => name)]
  const removed = new Removals({ remove }, isOwn)
  const added = [...set, ...Object.entries(config.add ?? {})].map(
    ([name, text]): [string, Value] => [name, compileValue(text)],
  )
  return {
    request(request) {
      const { fields } = request
      // Compute the values first: they may use headers that are removed below.
      const values = added.map(([, value]) => value(request))
      removed.applyTo(fields, request.guarded)
      for (const [i, [name]] of added.entries()) fields.add(name, values[i]!)
    },
  }
}
