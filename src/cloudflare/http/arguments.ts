/** Converts the arguments of bindings as Cloudflare's runtime does. Code without types passes any value. */

/** Throws for a symbol. */
export function toText(value: unknown): string {
  return `${value as string}`
}

/** Throws for a `bigint` and a symbol. */
export function toNumber(value: unknown): number {
  return +(value as number)
}

/** Cuts off the fraction. What is no finite number becomes 0. */
export function toInteger(value: unknown): number {
  const number = toNumber(value)
  return Number.isFinite(number) ? Math.trunc(number) : 0
}

/** Takes a date, or milliseconds since 1970. `name`: for the error. */
export function toDate(value: unknown, name: string): Date {
  const date = value instanceof Date || typeof value === 'number' ? new Date(value) : undefined
  if (date && !Number.isNaN(date.getTime())) return date
  throw wrongType(name, 'date')
}

/** An object of options, for which null stands, too. `name`: for the error. */
export function toOptions<T extends object>(value: T | null | undefined, name: string): Partial<T> {
  if (value === undefined || value === null) return {}
  if (typeof value === 'object') return value
  throw wrongType(name, 'object')
}

/** Converts an option, if it is given. Null is converted like other values. */
export function optional<T>(value: unknown, convert: (value: unknown) => T): T | undefined {
  return value === undefined ? undefined : convert(value)
}

export function wrongType(name: string, type: string): TypeError {
  return new TypeError(`Incorrect type for '${name}': the provided value is not of type '${type}'.`)
}

/** Like `toInteger`, for the 32 bits that most options have. */
export function toInt32(value: unknown): number {
  const integer = toInteger(value)
  if (integer === (integer | 0)) return integer
  throw new TypeError('Value out of range. Must be between -2147483648 and 2147483647 (inclusive).')
}
