/** Value types that several sections use. */
import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { TOKEN } from '../../route/headers.ts'
import { hostWords } from '../text/address-words.ts'
import { QUANTITY, type Unit } from '../text/units.ts'

export const id = z
  .string()
  .regex(
    /^[a-z][a-z0-9-]{0,31}$/,
    'an id is a lowercase letter, then up to 31 lowercase letters, digits or -',
  )

export function integer(min: number, max?: number) {
  const number = z.int().min(min)
  return max === undefined ? number : number.max(max)
}

export const port = integer(1, 65_535)

/** A part of a whole. */
export const fraction = z.number().min(0).max(1)

/** Not empty. */
export const text = z.string().min(1)

/** The unit of each numeric schema. `src/config/issues.ts` uses it to parse texts with units. */
export const units = z.registry<{ unit: Unit }>()

/** Accepts `number` itself, or a text with units. */
export function withUnits<T extends z.ZodNumber>(number: T, unit: Unit): T {
  const type = number.isInt ? 'integer' : 'number'
  const described = number.meta({ type: [type, 'string'], pattern: QUANTITY })
  units.add(described, { unit })
  return described
}

/** An integer in `unit`, or a text with units such as `30s` or `10MB`. */
export function quantity(unit: Unit, min: number, max?: number) {
  return withUnits(integer(min, max), unit)
}

/** Bytes of a worker's state. The maximum is `RECORD_BYTES_MAX`: a recovery writes the state in one record. */
export const stateBytes = quantity('B', 1_024, 268_435_456)

export const ms = quantity('ms', 1, 86_400_000)
export const host = z
  .string()
  .min(1)
  .max(253)
  .refine((text) => hostWords(text) === undefined, {
    error: ({ input }) => hostWords(String(input)) ?? '',
  })

export const certificateFiles = {
  cert: text.describe('Certificate file with its chain (PEM), relative to this file.'),
  key: text.describe('Private key file (PEM).'),
}

/** Relative weight of an entry in a list. */
export const weight = z.number().min(0).max(1_000_000).optional()

/** Version of the PROXY header sent to a server. */
export const proxyVersion = z.enum(['v1', 'v2']).optional()

/** A header value: printable ASCII without leading or trailing space. */
const FIELD_VALUE = /^(?:[!-~](?:[ \t!-~]*[!-~])?)?$/

export const fieldName = z.string().regex(TOKEN, 'is not a valid header name')
export const fieldValue = z
  .string()
  .regex(
    FIELD_VALUE,
    'is not a valid header value: it must be printable ASCII without leading or trailing space',
  )

/** An international host name as clients send it: `bücher.example` becomes `xn--bcher-kva.example`. */
export function asciiHost(name: string): string {
  return /^[!-~]*$/.test(name) ? name : domainToASCII(name) || name
}
