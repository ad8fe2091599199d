/** The shared state of a domain's certificate: a note in the store, changed by compare-and-set. */

import { type Certificate, certificateOf } from '../../base/certificate.ts'
import { parseJson } from '../../base/json.ts'
import type { KnownMember } from '../../gossip/types.ts'
import type { Challenge, ChallengeType } from './challenge.ts'

export interface DomainNote {
  /** The chain and its key, as PEM. Absent: there is none yet. */
  readonly issued?: { readonly cert: string; readonly key: string; readonly directory: string }
  readonly challenge?: ChallengeType
  readonly order?: Order
  readonly failed?: Failure
}

interface Order {
  readonly front: string
  /** Distinguishes the process of the front from its predecessors: see `KnownMember.boot`. */
  readonly boot: number
  /** The challenge that all fronts must answer. */
  readonly challenge?: Challenge
}

interface Failure {
  readonly directory: string
  /** Number of consecutive failures. */
  readonly times: number
  /** Wall clock. */
  readonly atMs: number
  readonly why: string
  /** Earliest next attempt, from the authority's `Retry-After`. */
  readonly untilMs?: number | undefined
}

/** A front that starts has heard from all running ones after this time. */
const FIRST_PACKET_MS = 10_000
const RETRY_FIRST_MS = 60_000
/**
 * Backoff factor. Authorities allow only a few failures an hour, and Let's Encrypt blocks a domain after 1,152
 * consecutive failures, of which it forgets one a day.
 */
const RETRY_GROWTH = 4
const RETRY_MAX_MS = 86_400_000
/** A longer `Retry-After` may be a mistake. */
const RETRY_AFTER_MAX_MS = 7 * 86_400_000
/**
 * Longest pause after the start of a front, because the cause of the failure may be fixed. Authorities allow one more
 * failure after this time.
 */
const RETRY_AT_START_MS = 720_000
/**
 * Remaining fraction of the validity at which a certificate is renewed, unless the authority suggests a time. It is
 * larger for short-lived certificates, to leave time for fixing a failure.
 */
const RENEWAL_FRACTION = 1 / 3
const SHORT_LIVED = { validityMs: 10 * 86_400_000, renewalPart: 1 / 2 }

/** A damaged note counts as an empty one. */
export function parseNote(text: string | undefined): DomainNote {
  return Object(parseJson(text ?? '{}')) as DomainNote
}

/** The certificate in the note. Undefined: there is none, or it cannot be used. */
export function issuedIn({ issued }: DomainNote, domain: string): Certificate | undefined {
  if (issued === undefined) return undefined
  const name = `of ${domain} in the store`
  const [cert, key] = [Buffer.from(issued.cert), Buffer.from(issued.key)]
  try {
    return certificateOf({ cert, key }, { cert: name, key: name })
  } catch {
    return undefined
  }
}

interface AttemptContext {
  /** The authority for the next order. */
  readonly directory: string
  readonly nowMs: number
  readonly startedMs: number
  /** When the authority suggests to renew the certificate. Undefined: it makes no suggestion. */
  readonly renewalMs?: number | undefined
}

/** Whether a new certificate should be ordered now. */
export function isDue(
  note: DomainNote,
  issued: Certificate | undefined,
  { directory, nowMs, startedMs, renewalMs }: AttemptContext,
): boolean {
  const { failed } = note
  const isWaiting =
    failed?.directory === directory && Math.abs(nowMs - failed.atMs) < retryMsOf(failed, startedMs)
  if (isWaiting) return false
  if (issued === undefined || note.issued?.directory !== directory) return true
  return nowMs >= (renewalMs ?? defaultRenewalMs(issued))
}

function defaultRenewalMs({ fromMs, untilMs }: Certificate): number {
  const validityMs = untilMs - fromMs
  return (
    untilMs -
    validityMs * (validityMs < SHORT_LIVED.validityMs ? SHORT_LIVED.renewalPart : RENEWAL_FRACTION)
  )
}

/** Time from the failure to the next attempt by a front that started at `startedMs`. */
export function retryMsOf(
  { times, atMs, untilMs = 0 }: Pick<Failure, 'times' | 'atMs' | 'untilMs'>,
  startedMs: number,
): number {
  const mostMs = atMs < startedMs ? RETRY_AT_START_MS : RETRY_MAX_MS
  const backoffMs = Math.min(mostMs, RETRY_FIRST_MS * RETRY_GROWTH ** (times - 1))
  return Math.max(backoffMs, Math.min(untilMs - atMs, RETRY_AFTER_MAX_MS))
}

/** Whether the process that made the order may still work on it. `member`: its front. `upMs`: the age of this process. */
export function isActive(
  { boot }: Order,
  member: Pick<KnownMember, 'state' | 'boot'> | undefined,
  upMs: number,
): boolean {
  if (member === undefined) return false
  // Gossip calls a member unreachable until its first packet.
  if (member.boot === 0) return upMs < FIRST_PACKET_MS
  return member.boot === boot && member.state !== 'unreachable' && member.state !== 'left'
}

/** The note after a failed attempt. If the challenge failed, the next attempt uses the other type. */
export function afterFailure(note: DomainNote, failure: Omit<Failure, 'times'>): DomainNote {
  const { order, failed, ...rest } = note
  const times = failed?.directory === failure.directory ? failed.times + 1 : 1
  const type = challengeOf(note)
  const other = type === 'http-01' ? 'tls-alpn-01' : 'http-01'
  const challenge = order?.challenge === undefined ? type : other
  return { ...rest, challenge, failed: { ...failure, times } }
}

/** The type of the next challenge. By default the one that needs only the TLS listener itself. */
export function challengeOf({ challenge }: DomainNote): ChallengeType {
  return challenge ?? 'tls-alpn-01'
}
