/** Reads a certificate, its chain and its key from files, and tolerates the usual variations in their form. */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { AriesError } from './errors.ts'
import { fileFingerprint, mayBeWritten } from './files.ts'
import { decodeText } from './text.ts'

export interface CertificateFiles {
  readonly cert: string
  readonly key: string
}

/** A certificate with its chain, and its key, as PEM. */
export interface Certificate {
  readonly cert: string
  readonly key: string
  /** Host names in lower case. `*.` stands for one label. */
  readonly names: readonly string[]
  /** The first of the names, or the common name. */
  readonly subject: string
  readonly isSelfSigned: boolean
  readonly fromMs: number
  readonly untilMs: number
  /** Extended key usages; undefined: any. */
  readonly usages: readonly string[] | undefined
}

/** `serverAuth` and `anyExtendedKeyUsage`. */
const SERVER_USAGES = ['1.3.6.1.5.5.7.3.1', '2.5.29.37.0']
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----([\s\S]*?)-----END \1-----/g
const DER_SEQUENCE = 0x30

interface Block {
  readonly label: string
  readonly text: string
}

/** Throws `ARIES_E_CONFIG` unless both files exist, are PEM, and belong together. */
export async function readCertificate(files: CertificateFiles): Promise<Certificate> {
  // One after the other, so that the error always names the same file when both are missing.
  const cert = await readPem('certificate', files.cert)
  const key = await readPem('key', files.key)
  return certificateOf({ cert, key }, files)
}

/** `files`: their names for messages. Throws `ARIES_E_CONFIG` unless both are PEM and belong together. */
export function certificateOf(
  pem: { readonly cert: Buffer; readonly key: Buffer },
  files: CertificateFiles,
): Certificate {
  const chain = certificatesIn(pem.cert, files.cert)
  const keys = keysIn(pem.key, files.key)
  for (const { key, text } of keys) {
    const leaf = chain.find(({ x509 }) => x509.checkPrivateKey(key))
    if (leaf === undefined) continue
    const { x509 } = leaf
    const alternatives = namesOf(x509)
    const names = alternatives.length > 0 ? alternatives : hostInSubject(x509)
    return {
      cert: orderChain(leaf, chain),
      key: text,
      names,
      subject: names[0] ?? commonName(x509) ?? '(no name)',
      isSelfSigned: x509.checkIssued(x509),
      fromMs: x509.validFromDate.getTime(),
      untilMs: x509.validToDate.getTime(),
      usages: x509.keyUsage,
    }
  }
  throw unusable('certificate', files.cert, `it is not the certificate of the key in ${files.key}`)
}

/** The certificates of a file, as clean PEM. Throws `ARIES_E_CONFIG` when it has none. */
export async function readCaCertificates(file: string): Promise<string> {
  const found = certificatesIn(await readPem('certificate', file), file)
  return found.map(({ text }) => text).join('')
}

/**
 * Whether `file`, which had the PEM text `before` and now has `now`, may still be copied in place. A chain or a list of
 * authorities is valid after its first certificate, but would lock clients out.
 */
export async function mayBeCut(
  file: string,
  earlierFingerprint: string | undefined,
  before: string,
  now: string,
): Promise<boolean> {
  const countIn = (pem: string): number => pem.split('-----BEGIN ').length
  return (
    countIn(now) < countIn(before) && mayBeWritten(earlierFingerprint, await fileFingerprint(file))
  )
}

/** Why the certificate is refused at `nowMs`; undefined when it is valid. `isServer`: it must be for servers. */
export function validityProblem(
  { fromMs, untilMs, usages }: Certificate,
  isServer: boolean,
  nowMs: number,
): string | undefined {
  if (untilMs <= nowMs) return `it expired on ${dateOf(untilMs)}`
  if (fromMs > nowMs) return `it is valid only from ${dateOf(fromMs)} on`
  if (!isServer || !usages || usages.some((usage) => SERVER_USAGES.includes(usage)))
    return undefined
  return 'it is not for servers (its extended key usage lacks serverAuth)'
}

/** Why `next` may not replace `before`. Any certificate of an authority may replace a self-signed one. */
export function replacementProblem(before: Certificate, next: Certificate): string | undefined {
  if (before.isSelfSigned && !next.isSelfSigned) return undefined
  const [oldNames, newNames] = [before, next].map(({ names, subject }) => {
    return names[0] ? names : [subject]
  })
  const matches = (name: string): boolean =>
    newNames!.some((other) => covers(other, name) || covers(name, other))
  if (oldNames!.some(matches)) return undefined
  return `it is for ${next.subject}, and the certificate in use is for ${before.subject}; if that is intended, give the new file another name or restart the front`
}

const SOON_MS = 14 * 86_400_000

/** Whether it expires within two weeks, or within a quarter of its whole validity if that is shorter. */
export function expiresSoon(
  { fromMs, untilMs }: Pick<Certificate, 'fromMs' | 'untilMs'>,
  nowMs: number,
): boolean {
  return untilMs - nowMs <= Math.min(SOON_MS, (untilMs - fromMs) / 4)
}

export function dateOf(ms: number): string {
  return new Date(ms).toISOString().slice(0, 16).replace('T', ' ')
}

function covers(pattern: string, name: string): boolean {
  return (
    pattern === name ||
    (pattern.startsWith('*.') && pattern.slice(1) === name.slice(name.indexOf('.')))
  )
}

type Parsed = Block & { readonly x509: X509Certificate }

function certificatesIn(bytes: Buffer, file: string): Parsed[] {
  return parsedBlocks(bytes, 'certificate', file, (block) => {
    return { ...block, x509: new X509Certificate(block.text) }
  })
}

function keysIn(bytes: Buffer, file: string): { key: KeyObject; text: string }[] {
  return parsedBlocks(bytes, 'key', file, ({ label, text }) => {
    if (!/ENCRYPTED/.test(label) && !/^Proc-Type:.*ENC/m.test(text)) {
      return { key: createPrivateKey(text), text }
    }
    const how = `remove the passphrase: openssl pkey -in ${file} -out NEW`
    throw new Error(`it has a passphrase, which the front cannot ask for; ${how}`)
  })
}

function parsedBlocks<T>(
  bytes: Buffer,
  what: 'certificate' | 'key',
  file: string,
  parse: (block: Block) => T,
): T[] {
  const blocks = blocksIn(bytes, what, file)
  const ending = what === 'key' ? 'PRIVATE KEY' : 'CERTIFICATE'
  const found = blocks.filter(({ label }) => label.endsWith(ending))
  if (found.length === 0) {
    const why = blocks.length === 0 ? 'it contains no PEM block' : `it is a ${blocks[0]!.label}`
    throw unusable(what, file, why)
  }
  try {
    return found.map(parse)
  } catch (cause) {
    throw unusable(what, file, (cause as Error).message, cause)
  }
}

async function readPem(what: string, file: string): Promise<Buffer> {
  try {
    return await readFile(file)
  } catch (cause) {
    throw unusable(what, file, (cause as Error).message, cause)
  }
}

/** Extracts the PEM blocks with clean lines. The text between them is dropped. */
function blocksIn(bytes: Buffer, what: string, file: string): Block[] {
  if (bytes[0] === DER_SEQUENCE) {
    throw unusable(what, file, 'it is DER or PKCS #12, not PEM; convert it with openssl')
  }
  return Array.from(decodeText(bytes).matchAll(BLOCK), ([, label = '', body = '']) => {
    const lines = body.split('\n').map((line) => line.trim())
    const clean = [`-----BEGIN ${label}-----`, ...lines.filter(Boolean), `-----END ${label}-----`]
    return { label, text: `${clean.join('\n')}\n` }
  })
}

/** The server's certificate first, each one followed by its issuer (RFC 8446 §4.4.2), then the others. */
function orderChain(leaf: Parsed, chain: readonly Parsed[]): string {
  const ordered = new Set([leaf])
  // The loop also visits the issuers that it adds.
  for (const { x509 } of ordered) {
    const issuer = chain.find((each) => !ordered.has(each) && x509.checkIssued(each.x509))
    if (issuer) ordered.add(issuer)
  }
  for (const each of chain) ordered.add(each)
  return Array.from(ordered, ({ text }) => text).join('')
}

function namesOf({ subjectAltName = '' }: X509Certificate): string[] {
  const names = subjectAltName.matchAll(/DNS:([^,\s"]+)/g)
  return Array.from(names, ([, name]) => name!.toLowerCase())
}

/** Old CAs put the host name only in the common name, and some clients still accept that (RFC 6125 §6.4.4). */
function hostInSubject(x509: X509Certificate): string[] {
  const name = commonName(x509)
  return name !== undefined && /^(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*$/.test(name) ? [name] : []
}

function commonName({ subject }: X509Certificate): string | undefined {
  return /^CN=(.+)$/m.exec(subject ?? '')?.[1]?.toLowerCase()
}

function unusable(what: string, file: string, why: string, cause?: unknown): AriesError {
  return new AriesError('ARIES_E_CONFIG', `${what} ${file} cannot be used: ${why}`, { cause })
}
