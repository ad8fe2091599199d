/** Value types that several sections use. */
import { domainToASCII } from 'node:url'
import { z } from 'zod'
import { isSubnet, UNIX_PEER } from '../../base/address.ts'
import { TOKEN } from '../../route/headers.ts'
import { regexProblem } from '../../route/regex.ts'
import { hostWords } from '../text/address-words.ts'
import type { KeyPath } from '../text/problems.ts'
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

/** The unit of each numeric schema. */
export const units = z.registry<{ unit: Unit }>()

/** The unit of the setting at `path`, with which a text such as `30s` is parsed. */
export function unitAt(schema: z.core.$ZodType, path: KeyPath): Unit | undefined {
  let at: z.core.$ZodType | undefined = inputOf(schema)
  for (const step of path) at = at && partOf(at, step)
  return at && units.get(at)?.unit
}

/** The schema of a key or an entry. In a union, the first alternative that has it counts. */
function partOf(schema: z.core.$ZodType, step: string | number): z.core.$ZodType | undefined {
  if (schema instanceof z.ZodUnion) {
    return schema.options.map((option) => partOf(inputOf(option), step)).find(Boolean)
  }
  if (typeof step === 'number')
    return schema instanceof z.ZodArray ? inputOf(schema.element) : undefined
  if (schema instanceof z.ZodRecord) return inputOf(schema.valueType)
  const isKey = schema instanceof z.ZodObject && Object.hasOwn(schema.shape, step)
  return isKey ? inputOf(schema.shape[step]) : undefined
}

/** The schema that a written value meets, below its default and its conversions. */
function inputOf(schema: z.core.$ZodType): z.core.$ZodType {
  const def = schema._zod.def as { innerType?: z.core.$ZodType; in?: z.core.$ZodType }
  const inner = def.innerType ?? def.in
  return inner === undefined ? schema : inputOf(inner)
}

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
/** 0: no limit. */
export const msOrNone = quantity('ms', 0, 86_400_000)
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

export const regex = z.strictObject({
  regex: text
    .max(4_096)
    .refine((source) => regexProblem(source) === undefined, {
      error: ({ input }) => regexProblem(String(input)) ?? '',
    })
    .describe(
      'Regular expression in the syntax of RE2, which has no lookaround and no backreferences. It matches anywhere in the text unless it has `^` and `$`. `(?i)` ignores case.',
    ),
})

/** The name of a listener or a backend. */
export const label = z
  .string()
  .regex(/^\w[\w.-]{0,63}$/, 'must be a name of up to 64 letters, digits, `_`, `.` or `-`')

/** One value, or a list of up to `max` alternatives. */
export function oneOrMore<T extends z.ZodType>(one: T, max: number) {
  return z.union([one, z.array(one).min(1).max(max)])
}

export const trustable = z.string().refine((text) => text === UNIX_PEER || isSubnet(text), {
  error: ({ input }) =>
    input === 'localhost'
      ? 'is a host name; write `127.0.0.1` and `::1`'
      : 'must be an address or a subnet, as in 10.0.0.0/8, or `unix`',
})

/** How the front verifies a server, and authenticates to it. */
export const upstreamTls = z.strictObject({
  ca: text.optional().describe('File of the trusted authorities (PEM). Default: those of Node.js.'),
  serverName: z
    .string()
    .min(1)
    .max(253)
    .optional()
    .describe('Server name to request (SNI) and verify. Absent: the host of the URL.'),
  cert: text.optional().describe('Client certificate file with its chain (PEM). Default: none.'),
  key: text.optional().describe('Private key file of the client certificate (PEM).'),
  verify: z
    .boolean()
    .default(true)
    .describe('`false`: does not verify the server certificate. For tests only.'),
})
