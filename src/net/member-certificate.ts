/** The certificate by which a member proves to others that it belongs to the cluster. */
import { X509Certificate } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { SecureContext } from 'node:tls'
import {
  type Certificate,
  type CertificateFiles,
  dateOf,
  expiresSoon,
  readCaCertificates,
  readCertificate,
  validityProblem,
} from '../base/certificate.ts'
import { AriesError, toAriesError } from '../base/errors.ts'
import { fileFingerprint } from '../base/files.ts'

export interface MemberCertificateFiles extends CertificateFiles {
  /** The authorities that certify members. */
  readonly ca: string
  /** See `isNamed`. Default: the names of this certificate. */
  readonly names?: readonly string[] | undefined
}

export interface UsableCertificate {
  /** Names of the files, for messages. */
  readonly files: Pick<MemberCertificateFiles, 'cert' | 'ca'>
  readonly context: SecureContext
  /** Names of the members: see `isNamed`. */
  readonly members: readonly string[]
  readonly fromMs: number
  readonly untilMs: number
}

const CLIENT_USAGES = ['1.3.6.1.5.5.7.3.2', '2.5.29.37.0']
/** An agent may be replacing the files, so that they do not belong together for a moment. */
const READS_MAX = 3
const READ_AGAIN_MS = 100
/** Files that cannot be used are read again after this time even if they look unchanged. */
const RETRY_MS = 1_000

/** Reads the files again when they have changed. */
export class MemberCertificate {
  readonly #files: MemberCertificateFiles
  #fingerprint = ''
  #current: UsableCertificate | undefined
  #fault: AriesError | undefined
  #faultMs = 0
  #reading: Promise<void> | undefined

  constructor(files: MemberCertificateFiles) {
    this.#files = files
  }

  /** Why the files cannot be used. The certificate that was read before is used as long as it is valid. */
  get fault(): AriesError | undefined {
    return this.#fault ?? this.#expiry()
  }

  /** Rejects with `ARIES_E_CONFIG` if there is no valid certificate. */
  async current(): Promise<UsableCertificate> {
    this.#reading ??= this.#refresh().finally(() => {
      this.#reading = undefined
    })
    await this.#reading
    if (this.#current !== undefined && this.#expiry() === undefined) return this.#current
    throw this.fault!
  }

  /** A warning if the certificate cannot be used or expires soon. */
  get note(): string | undefined {
    if (this.fault !== undefined) return this.fault.message
    if (this.#current === undefined || !expiresSoon(this.#current, Date.now())) return undefined
    return `certificate ${this.#files.cert} expires on ${dateOf(this.#current.untilMs)}; renew it`
  }

  /** When the certificate in use expires. Undefined: none was read yet. */
  get untilMs(): number | undefined {
    return this.#current?.untilMs
  }

  #expiry(): AriesError | undefined {
    const { untilMs = Number.POSITIVE_INFINITY } = this.#current ?? {}
    if (untilMs > Date.now()) return undefined
    return unusable(this.#files, `it expired on ${dateOf(untilMs)}`)
  }

  async #refresh(): Promise<void> {
    const isUnchanged = (await this.#readFingerprint()) === this.#fingerprint
    if (isUnchanged && (!this.#fault || performance.now() - this.#faultMs < RETRY_MS)) return
    for (let reads = 1; reads <= READS_MAX; reads++) {
      if (reads > 1) await sleep(READ_AGAIN_MS)
      this.#fingerprint = await this.#readFingerprint()
      try {
        this.#current = await load(this.#files)
        this.#fault = undefined
        return
      } catch (thrown) {
        this.#fault = toAriesError(thrown)
        this.#faultMs = performance.now()
      }
    }
  }

  async #readFingerprint(): Promise<string> {
    const { cert, key, ca } = this.#files
    return (await Promise.all([cert, key, ca].map(fileFingerprint))).join('\n')
  }
}

function unusable({ cert }: CertificateFiles, why: string): AriesError {
  return new AriesError('ARIES_E_CONFIG', `certificate ${cert} cannot be used: ${why}`)
}

async function load(files: MemberCertificateFiles): Promise<UsableCertificate> {
  const certificate = await readCertificate(files)
  const ca = await readCaCertificates(files.ca)
  const { cert, key, fromMs, untilMs } = certificate
  const certificateNames = namesOf(partsOf(cert)[0]!)
  const members = files.names ?? certificateNames
  const fault =
    validityProblem(certificate, true, Date.now()) ?? faultOfMember(certificate, ca, files)
  if (fault !== undefined) throw unusable(files, fault)
  if (members.length === 0) {
    throw unusable(files, 'it has no DNS name and no URI, so `certificate.names` is needed')
  }
  if (!isNamed(certificateNames, members)) {
    const words = `\`certificate.names\` does not allow its own names (${certificateNames.join(', ') || 'none'}); add a name of this certificate to that list`
    throw unusable(files, words)
  }
  const { createSecureContext } = process.getBuiltinModule('node:tls')
  const context = createSecureContext({
    cert,
    key,
    ca,
    minVersion: 'TLSv1.3',
    // The bundle may have an intermediate authority without the one that certified it.
    allowPartialTrustChain: true,
  })
  return { files, context, members, fromMs, untilMs }
}

function faultOfMember(
  { cert, usages }: Certificate,
  ca: string,
  files: MemberCertificateFiles,
): string | undefined {
  if (usages && !usages.some((usage) => CLIENT_USAGES.includes(usage))) {
    return 'it is not for clients (extended key usage), but each member is both client and server'
  }
  if (isCertified(partsOf(cert), partsOf(ca))) return undefined
  return `no authority in ${files.ca} has issued it`
}

function partsOf(pem: string): X509Certificate[] {
  return pem.split(/(?<=-----END [A-Z0-9 ]+-----\n)/).map((text) => new X509Certificate(text))
}

/** Whether one of `authorities` has issued the first certificate of the chain, or one that leads to it. */
function isCertified(
  [leaf, ...chain]: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  const seen = new Set([leaf!])
  for (const each of seen) {
    const issued = (by: X509Certificate): boolean =>
      each.checkIssued(by) && each.verify(by.publicKey)
    if (authorities.some(issued)) return true
    for (const by of chain) if (issued(by)) seen.add(by)
  }
  return false
}

/** One name of a list. Node quotes those with special characters, which no member has. */
const NAME = /(DNS|URI|[^:,"]+):("(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/y

/** The DNS names and URIs of a certificate. */
export function namesOf({
  subjectAltName = '',
}: Pick<X509Certificate, 'subjectAltName'>): string[] {
  const names: string[] = []
  for (const [, kind, name = ''] of subjectAltName.matchAll(new RegExp(NAME, 'gy'))) {
    if (name === '' || name.startsWith('"')) continue
    if (kind === 'DNS') names.push(name.toLowerCase())
    if (kind === 'URI') names.push(name)
  }
  return names
}

/**
 * Whether `members` has one of the names. `*.shop.example` stands for one label, `spiffe://shop.example/aries/*` for every
 * path below, and `*` for every certificate.
 */
export function isNamed(names: readonly string[], members: readonly string[]): boolean {
  return members.some((member) => member === '*' || names.some((name) => matchesName(name, member)))
}

function matchesName(name: string, member: string): boolean {
  if (member.includes('://')) {
    return member.endsWith('/*') ? name.startsWith(member.slice(0, -1)) : name === member
  }
  const pattern = member.toLowerCase()
  const isBelow = pattern.startsWith('*.') && name.slice(name.indexOf('.')) === pattern.slice(1)
  return name === pattern || (isBelow && !name.includes('://') && name.indexOf('.') > 0)
}
