/** The conditions of reads and writes in R2. S3 has fewer, and different ones for writes. */
import { optional, toDate, toOptions, wrongType } from '../http/arguments.ts'

interface ConditionsInit {
  readonly etagMatches?: string
  readonly etagDoesNotMatch?: string
  readonly uploadedBefore?: Date
  readonly uploadedAfter?: Date
  readonly secondsGranularity?: boolean
}

export type OnlyIf = ConditionsInit | Headers

interface StoredObject {
  readonly etag: string
  readonly uploaded: Date
}

export interface Conditions {
  readonly same: readonly string[] | undefined
  readonly other: readonly string[] | undefined
  readonly before: Date | undefined
  readonly after: Date | undefined
  readonly isInSeconds: boolean
}

/** Undefined: there are none, as in the headers of most requests. */
export function conditionsOf(onlyIf: OnlyIf | undefined): Conditions | undefined {
  const conditions =
    onlyIf instanceof Headers ? fromHeaders(onlyIf) : checked(toOptions(onlyIf, 'onlyIf'))
  const { same, other, before, after } = conditions
  return (same ?? other ?? before ?? after) && conditions
}

/** Whether the conditions hold. `stored`: undefined if there is no object. */
export function isMet(conditions: Conditions, stored: StoredObject | undefined): boolean {
  const { same, other, before, after, isInSeconds } = conditions
  if (!stored) return !same && !after
  const { etag } = stored
  const isIn = (etags: readonly string[]): boolean => etags.includes(etag) || etags.includes('*')
  const timeOf = (date: Date): number => {
    return isInSeconds ? Math.floor(date.getTime() / 1_000) : date.getTime()
  }
  const uploaded = timeOf(stored.uploaded)
  // A condition on the ETag takes precedence over the corresponding one on the time (RFC 9110, 13.2.2).
  if (same ? !isIn(same) : before && uploaded >= timeOf(before)) return false
  return !(other ? isIn(other) : after && uploaded <= timeOf(after))
}

function checked(init: ConditionsInit): Conditions {
  const { etagMatches, etagDoesNotMatch, uploadedBefore, uploadedAfter } = init
  return {
    same: optional(etagMatches, (etag) => plain(etag, 'etagMatches')),
    // Null is a header that a request does not have, and no ETag matches it.
    other: optional(etagDoesNotMatch ?? undefined, (etag) => plain(etag, 'etagDoesNotMatch')),
    before: optional(uploadedBefore ?? undefined, (date) => toDate(date, 'uploadedBefore')),
    after: optional(uploadedAfter ?? undefined, (date) => toDate(date, 'uploadedAfter')),
    isInSeconds: Boolean(init.secondsGranularity),
  }
}

function plain(etag: unknown, name: string): readonly string[] {
  if (typeof etag !== 'string') throw wrongType(name, 'string')
  if (!/^".*"$/.test(etag)) return [etag]
  throw new TypeError(`Conditional ETag should not be wrapped in quotes (${etag}).`)
}

function fromHeaders(headers: Headers): Conditions {
  return {
    same: etagsIn(headers, 'if-match'),
    other: etagsIn(headers, 'if-none-match'),
    before: dateIn(headers, 'if-unmodified-since'),
    after: dateIn(headers, 'if-modified-since'),
    isInSeconds: true,
  }
}

function etagsIn(headers: Headers, name: string): readonly string[] | undefined {
  const value = headers.get(name)?.trim()
  if (value === undefined) return undefined
  if (value === '*') return ['*']
  if (!/^(?:W\/)?"[^"]*"(?:\s*,\s*(?:W\/)?"[^"]*")*$/.test(value)) {
    throw new Error(`Invalid ETag in ${name} header`)
  }
  // If-Match compares strongly, so a weak ETag never matches (RFC 9110, 13.1.1).
  return Array.from(value.matchAll(/(W\/)?"([^"]*)"/g))
    .filter(([, isWeak]) => !isWeak || name !== 'if-match')
    .map(([, , etag]) => etag!)
}

function dateIn(headers: Headers, name: string): Date | undefined {
  const date = new Date(headers.get(name) ?? '')
  return Number.isNaN(date.getTime()) ? undefined : date
}
