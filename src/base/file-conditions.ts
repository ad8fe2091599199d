/** Conditional requests and ranges for files (RFC 9110 §13 and §14). */
import { createRequire } from 'node:module'
import type * as RangeParser from 'range-parser'

const require = createRequire(import.meta.url)

export interface FileVersion {
  /** A strong ETag: other bytes have another one. */
  readonly etag: string
  readonly modifiedMs: number
  /** The file may have replaced one with a later time, as in a rollback. So only the same time shows the same file. */
  readonly mayGoBack?: boolean
  readonly bytes: number
}

/** `end`: of the last byte, inclusive. */
export interface Part {
  readonly start: number
  readonly end: number
}

/** A header of the request, in lower case. */
export type HeaderReader = (name: string) => string | undefined

export type Answer =
  | { readonly status: 200 | 304 | 412 | 416 }
  /** `more`: the other parts, in the order of the request. */
  | { readonly status: 206; readonly part: Part; readonly more: readonly Part[] }

/** The answer to a GET or HEAD request with these headers. More than `partsMax` ranges get the whole file. */
export function answerTo(header: HeaderReader, version: FileVersion, partsMax = 1): Answer {
  if (!isPreconditionMet(header, version)) return { status: 412 }
  if (isNotModified(header, version)) return { status: 304 }
  const range = header('range')
  if (range === undefined || !isSame(header('if-range'), version)) return { status: 200 }
  // Load the library only when a client asks for a part.
  const { parse } = require('range-parser') as typeof RangeParser
  const { code, type, ranges } = parse(Math.max(version.bytes, 1), range)
  if (type !== 'bytes' || (code & INVALID) !== 0 || ranges.length > partsMax) return { status: 200 }
  const [part, ...more] = ranges
  if (part === undefined) return { status: 416 }
  // Ranges that overlap, and the beginning of an empty file, ask for more than there is (RFC 9110 §14.2).
  const asked = ranges.reduce((sum, { start, end }) => sum + end - start + 1, 0)
  return asked > version.bytes ? { status: 200 } : { status: 206, part, more }
}

/** A flag of `range-parser`. */
const INVALID = 1

function isPreconditionMet(header: HeaderReader, { etag, modifiedMs }: FileVersion): boolean {
  const match = header('if-match')
  if (match !== undefined) return match.trim() === '*' || tagsIn(match).includes(etag)
  const since = header('if-unmodified-since')
  if (since === undefined) return true
  const atMs = Date.parse(since)
  return Number.isNaN(atMs) || wholeSeconds(modifiedMs) <= atMs
}

function isNotModified(
  header: HeaderReader,
  { etag, modifiedMs, mayGoBack }: FileVersion,
): boolean {
  const ifNoneMatch = header('if-none-match')
  if (ifNoneMatch !== undefined) {
    if (ifNoneMatch === etag) return true
    // A proxy that compresses the file makes its ETag weak.
    return (
      ifNoneMatch.trim() === '*' ||
      tagsIn(ifNoneMatch).some((tag) => tag.replace(/^W\//, '') === etag)
    )
  }
  const since = header('if-modified-since')
  if (since === undefined) return false
  const laterMs = Date.parse(since) - wholeSeconds(modifiedMs)
  return mayGoBack ? laterMs === 0 : laterMs >= 0
}

/** Whether the client has the beginning of this version (RFC 9110 §13.1.5). */
function isSame(ifRange: string | undefined, { etag, modifiedMs }: FileVersion): boolean {
  if (ifRange === undefined || ifRange === etag) return true
  return !ifRange.includes('"') && Date.parse(ifRange) === wholeSeconds(modifiedMs)
}

function tagsIn(list: string): readonly string[] {
  return list.match(/(?:W\/)?"[^"]*"/g) ?? []
}

/** Dates in headers have no fractions. */
function wholeSeconds(timeMs: number): number {
  return Math.floor(timeMs / 1_000) * 1_000
}
