/** Writes the subject of a certificate as OpenSSL and nginx do (RFC 2253): `CN=J\C3\B6rg,O=Shop`. */
import type { X509Certificate } from 'node:crypto'

/** The DER tags of the types that OpenSSL writes as text. */
const TEXT_TAGS: ReadonlySet<number> = new Set([12, 18, 19, 20, 22, 23, 24, 26, 28, 30])
const VERSION_TAG = 0xa0

/** Empty for a certificate whose names are all in `subjectAltName` (RFC 5280 §4.1.2.6). */
export function subjectOf(certificate: X509Certificate): string {
  // Node has a line for each part, in the opposite order, and has escaped everything but bytes above 127.
  const lines = certificate.subject as string | undefined
  if (!lines) return ''
  const values = encodedValues(certificate.raw)
  return lines
    .split('\n')
    .map((line) => line.split(' + ').map((pair) => pairText(pair, values.shift())))
    .map((pairs) => pairs.reverse().join('+'))
    .reverse()
    .join(',')
}

/** An attribute without a name, and a value that is not text, are written in their encoding. */
function pairText(pair: string, encoded: Buffer | undefined): string {
  if (encoded !== undefined && (/^\d/.test(pair) || !TEXT_TAGS.has(encoded[0]!))) {
    return `${pair.split('=', 1)[0]}=#${hexOf(encoded)}`
  }
  return pair.replace(/[^ -~]+/g, (text) => hexOf(Buffer.from(text)).replace(/../g, '\\$&'))
}

function hexOf(bytes: Buffer): string {
  return bytes.toString('hex').toUpperCase()
}

/** The values of the subject's attributes (RFC 5280 §4.1). */
function encodedValues(der: Buffer): (Buffer | undefined)[] {
  const fields = childrenOf(childrenOf(der)[0])
  const subject = fields[fields[0]?.[0] === VERSION_TAG ? 5 : 4]
  return childrenOf(subject)
    .flatMap(childrenOf)
    .map((attribute) => childrenOf(attribute)[1])
}

/** The elements of a sequence or set, each with its tag and length. None if it is not DER. */
function childrenOf(element: Buffer | undefined): Buffer[] {
  const children: Buffer[] = []
  let rest = element && split(element)?.content
  while (rest !== undefined && rest.length > 0) {
    const end = split(rest)?.end
    if (end === undefined) return []
    children.push(rest.subarray(0, end))
    rest = rest.subarray(end)
  }
  return children
}

/** Finds the content and the end of the first element. */
function split(bytes: Buffer): { content: Buffer; end: number } | undefined {
  const first = bytes[1]
  if (first === undefined || first === 0x80) return undefined
  const start = first < 0x80 ? 2 : 2 + first - 0x80
  const length = first < 0x80 ? first : bytes.subarray(2, start).reduce((n, b) => n * 256 + b, 0)
  return { content: bytes.subarray(start, start + length), end: start + length }
}
