import { AriesError } from '../../base/errors.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import { isFieldValue, isToken } from '../../wire/http1/grammar.ts'

/** Formats `pairs` as header lines. Throws an `AriesError` when one could add other lines. */
export function fieldLines(pairs: HeaderPairs): string {
  let out = ''
  for (const [name, value] of pairs) {
    if (!isToken(name) || !isFieldValue(value)) {
      throw new AriesError(
        'ARIES_E_INTERNAL',
        `the header ${JSON.stringify(name)} cannot be sent: its name or value is not valid`,
      )
    }
    out += `${name}: ${value}\r\n`
  }
  return out
}

export function isDate([name]: HeaderPairs[number]): boolean {
  return name.length === 4 && name.toLowerCase() === 'date'
}
