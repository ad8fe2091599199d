/** Converts the trailers of HTTP/2 to lines of HTTP/1.1 and back. */
import { AriesError } from '../../base/errors.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import { forwardableTrailers } from '../../wire/http1/body-reader.ts'
import { Fields } from '../../wire/http1/fields.ts'
import { isFieldValue, isToken, RESPONSE_TRAILER_BYTES_MAX } from '../../wire/http1/grammar.ts'

/** `raw`: alternating names and values. Returns the lines to pass on. Throws `ARIES_E_BAD_REQUEST`. */
export function trailerLines(raw: readonly string[], isResponse: boolean): string {
  let text = ''
  for (let i = 0; i < raw.length; i += 2) {
    if (isToken(raw[i]!) && isFieldValue(raw[i + 1]!)) text += `${raw[i]}: ${raw[i + 1]}\r\n`
  }
  if (isResponse && text.length > RESPONSE_TRAILER_BYTES_MAX) {
    throw new AriesError('ARIES_E_BAD_REQUEST', 'the trailer section of the response is too large')
  }
  return text === '' ? '' : forwardableTrailers(`${text}\r\n`, isResponse)
}

/** `lines`: checked trailers, each with its CR LF. They were counted on arrival. */
export function trailerPairs(lines: string): HeaderPairs {
  return new Fields(`${lines}\r\n`, 0, Number.POSITIVE_INFINITY).pairs()
}
