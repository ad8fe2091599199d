/** When an authority suggests to renew a certificate (RFC 9773), for example because it will revoke it. */
import { X509Certificate } from 'node:crypto'
import type { Random } from '../../base/world.ts'

export interface Renewal {
  /** Undefined: the authority makes no suggestion. */
  readonly atMs: number | undefined
  /** When to ask again. */
  readonly pollAtMs: number
}

const TIMEOUT_MS = 30_000
/** Default and bounds for the time until the next request, which the authority sets. */
const POLL_MS = { least: 60_000, usual: 21_600_000, most: 86_400_000 }

/** Extension `authorityKeyIdentifier` with a key identifier (RFC 5280 §4.2.1.1). */
const AUTHORITY_KEY = Buffer.from([0x06, 0x03, 0x55, 0x1d, 0x23])
const KEY_IDENTIFIER = 0x80

/** The id of a certificate (PEM) at its authority. Undefined if it does not name the authority's key. */
export function renewalIdOf(cert: string): string | undefined {
  const { raw, serialNumber } = new X509Certificate(cert)
  const begin = raw.indexOf(AUTHORITY_KEY)
  // The octet string and the sequence have two bytes each before the identifier.
  const at = begin + AUTHORITY_KEY.length + 4
  if (begin < 0 || raw[at] !== KEY_IDENTIFIER) return undefined
  return formatRenewalId(raw.subarray(at + 2, at + 2 + raw[at + 1]!), serialNumber)
}

/** `serial`: in hexadecimal. */
export function formatRenewalId(authorityKey: Buffer, serial: string): string {
  const number = Buffer.from(serial, 'hex')
  // In DER, the first bit is the sign.
  const encoded = number[0]! >= 0x80 ? Buffer.concat([Buffer.of(0), number]) : number
  return `${authorityKey.toString('base64url')}.${encoded.toString('base64url')}`
}

/** Asks the authority for its suggested window and chooses a random time in it. `cert`: PEM. */
export async function fetchRenewal(
  { directory, cert }: { readonly directory: string; readonly cert: string },
  { nowMs, random }: { readonly nowMs: number; readonly random: Random },
): Promise<Renewal> {
  const id = renewalIdOf(cert)
  const { renewalInfo } = (await requestJson(directory)).body as { renewalInfo?: string }
  if (id === undefined || renewalInfo === undefined) {
    return { atMs: undefined, pollAtMs: nowMs + POLL_MS.most }
  }
  const { body, headers } = await requestJson(`${renewalInfo.replace(/\/$/, '')}/${id}`)
  const { start, end } = Object(Object(body).suggestedWindow) as { start?: string; end?: string }
  const [fromMs, untilMs] = [Date.parse(start ?? ''), Date.parse(end ?? '')]
  const atMs = untilMs >= fromMs ? fromMs + random.next() * (untilMs - fromMs) : undefined
  const afterMs = Number(headers.get('retry-after') ?? Number.NaN) * 1_000 || POLL_MS.usual
  return { atMs, pollAtMs: nowMs + Math.min(Math.max(afterMs, POLL_MS.least), POLL_MS.most) }
}

async function requestJson(url: string): Promise<{ body: unknown; headers: Headers }> {
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) })
  if (!response.ok)
    throw new Error(
      `the certificate authority at ${new URL(url).host} answered with ${response.status} when asked for the time of renewal`,
    )
  return { body: await response.json(), headers: response.headers }
}
