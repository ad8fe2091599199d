import { optional, toNumber, toOptions } from '../http/arguments.ts'

interface Part {
  readonly offset?: number
  readonly length?: number
  /** The last bytes. */
  readonly suffix?: number
}

export type RangeInit = Part | Headers

/** Value of the header `Range`. Undefined: the whole object. */
export function rangeOf(given: RangeInit | undefined): string | undefined {
  if (given instanceof Headers) {
    // Multiple ranges are ignored, because the response would be multipart.
    return /^bytes=(?:\d+-\d*|-\d+)$/.exec(given.get('range') ?? '')?.[0]
  }
  const part = toOptions(given, 'range')
  const [start, length, suffix] = [part.offset, part.length, part.suffix].map((value) => {
    return optional(value, toNumber)
  })
  if (suffix !== undefined && (start ?? length) !== undefined) {
    throw new TypeError(`Suffix is incompatible with ${start === undefined ? 'length' : 'offset'}.`)
  }
  const offset = start ?? 0
  for (const [name, value] of Object.entries({ offset, length, suffix })) {
    if (value === undefined || (Number.isInteger(value) && value >= 0)) continue
    throw new RangeError(`Invalid range. Its ${name} (${value}) must be an integer of 0 or more.`)
  }
  if (length === 0 || suffix === 0) {
    throw new Error('get: The requested range is not satisfiable (InvalidRange)')
  }
  if (suffix !== undefined) return `bytes=-${suffix}`
  if (length === undefined) return offset === 0 ? undefined : `bytes=${offset}-`
  return `bytes=${offset}-${offset + length - 1}`
}
