import { randomBytes } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import t from 'tap'
import { RouteSteps } from '../../../src/front/plan/route-steps.ts'
import type { StepContext } from '../../../src/route/option.ts'
import { compress } from '../../../src/route/options/compress.ts'
import type { Step } from '../../../src/route/step.ts'
import { Fields } from '../../../src/wire/http1/fields.ts'
import { until } from '../../helpers/until.ts'
import { requestHead } from '../stubs.ts'

const gzip = compress.step({ compress: { bytesMin: 0 } }, {} as StepContext)!
/** Has no filter, but lets the next step compress again. */
const forget: Step = {
  body({ fields }) {
    fields.remove('content-encoding')
    return undefined
  },
}
const capitals: Step = {
  body: (_response, _request, sink) => ({
    write: (chunk) => sink!.filteredData(Buffer.from(String(chunk).toUpperCase())),
    end: (trailers) => sink!.filteredEnd(trailers),
  }),
}

t.test('each filter gets the output of the one before, at the pace of the client', async (t) => {
  const fields = new Fields('Content-Type: text/plain\r\n\r\n', 0)
  const response = { status: 200, fields, contentLength: -1, ended: false, recode() {} }
  const chunks = Array.from({ length: 20 }, () => randomBytes(100_000).toString('hex'))
  const left = [...chunks]
  const output: Buffer[] = []
  const ended = Promise.withResolvers<string>()
  let isReading = false
  const send = (): void => {
    while (left.length > 0 && !filter.isFull) {
      filter.write(Buffer.from(left.shift()!))
      if (left.length === 0) filter.end('X-Sum: 1\r\n')
    }
  }
  const filter = new RouteSteps([capitals, gzip, forget, gzip]).body!(
    response,
    requestHead('/', ['Accept-Encoding: gzip']),
    {
      filteredData: (chunk) => void output.push(chunk),
      filteredFlush: () => isReading,
      filteredEnd: ended.resolve,
      filterDrained: send,
      abort: ended.reject,
    },
  )!
  send()
  await until('the first output', () => output.length > 0)
  t.ok(left.length > 10, 'the target waits')
  isReading = true
  filter.resume?.()
  t.equal(await ended.promise, 'X-Sum: 1\r\n')
  t.ok(String(gunzipSync(gunzipSync(Buffer.concat(output)))) === chunks.join('').toUpperCase())
})
