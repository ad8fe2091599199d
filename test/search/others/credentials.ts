/** Passwords, tokens and certificates. */
import { generateKeyPairSync, type KeyObject, randomBytes, scryptSync, sign } from 'node:crypto'

const newKeys = () => generateKeyPairSync('ec', { namedCurve: 'P-256' })

function cached<T>(make: (id: number) => T): (id: number) => T {
  const made = new Map<number, T>()
  return (id) => made.get(id) ?? made.set(id, make(id)).get(id)!
}

const signingKeys = cached(newKeys)
const authorityKeys = cached(newKeys)

/** Also the id of the user's session at the login service. */
export function passwordOf(user: number, secrets: number): string {
  return `user${user}-secret${secrets}`
}

/** As `aries hash-password` writes it, at the lowest cost. */
export function hashOf(password: string): string {
  const salt = Buffer.from(password)
  const parts = [salt, scryptSync(password, salt, 32, { N: 2, r: 1, p: 1 })]
  const text = parts.map((part) => part.toString('base64').replaceAll('=', '')).join('$')
  return `$scrypt$ln=1,r=1,p=1$${text}`
}

export function keySetOf(secrets: number): object {
  return { keys: [{ ...signingKeys(secrets).publicKey.export({ format: 'jwk' }) }] }
}

export function tokenOf(user: number, secrets: number, endMs: number): string {
  const parts = [{ alg: 'ES256' }, { sub: `user${user}`, aud: `user${user}`, exp: endMs / 1_000 }]
  const text = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  const key = { key: signingKeys(secrets).privateKey, dsaEncoding: 'ieee-p1363' } as const
  return `${text}.${sign('sha256', Buffer.from(text), key).toString('base64url')}`
}

/** An element of DER. Texts are hex. */
function der(tag: number, ...parts: (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((p) => (typeof p === 'string' ? Buffer.from(p, 'hex') : p)))
  const { length: n } = body
  const size = n < 128 ? [n] : n < 256 ? [0x81, n] : [0x82, n >> 8, n & 255]
  return Buffer.concat([Buffer.from([tag, ...size]), body])
}

const ECDSA_SHA256 = '300a06082a8648ce3d040302'
const IS_AUTHORITY = '300f0603551d130101ff040530030101ff'
const [COMMON_NAME, ALTERNATIVE_NAME] = ['0603550403', '0603551d110101ff']
export const FAR_MS = Date.UTC(2049, 0)

/** X.509, written here because `openssl x509` cannot end a certificate within seconds. An empty `name`: no subject. */
function issue(
  authority: number,
  key: KeyObject,
  name: string,
  extension: Buffer | string,
  endMs: number,
): string {
  const nameOf = (text: string): Buffer =>
    text ? der(0x30, der(0x31, der(0x30, COMMON_NAME, der(0x0c, Buffer.from(text))))) : der(0x30)
  const timeOf = (ms: number): Buffer =>
    der(0x17, Buffer.from(`${new Date(ms).toISOString().replace(/\D/g, '').slice(2, 14)}Z`))
  const content = der(
    0x30,
    der(0xa0, '020102'),
    der(0x02, '01', randomBytes(8)),
    ECDSA_SHA256,
    nameOf(`authority${authority}`),
    der(0x30, timeOf(0), timeOf(endMs)),
    nameOf(name),
    key.export({ type: 'spki', format: 'der' }),
    der(0xa3, der(0x30, extension)),
  )
  const signature = der(0x03, '00', sign('sha256', content, authorityKeys(authority).privateKey))
  const text = der(0x30, content, ECDSA_SHA256, signature).toString('base64')
  return `-----BEGIN CERTIFICATE-----\n${text.replace(/.{1,64}/g, '$&\n')}-----END CERTIFICATE-----\n`
}

export const authorityOf = cached((id) =>
  issue(id, authorityKeys(id).publicKey, `authority${id}`, IS_AUTHORITY, FAR_MS),
)

export function certificateOf(authority: number, name: string, host: string, endMs = FAR_MS) {
  const { publicKey, privateKey } = newKeys()
  const names = der(0x30, ALTERNATIVE_NAME, der(0x04, der(0x30, der(0x82, Buffer.from(host)))))
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }) as string
  return { cert: issue(authority, publicKey, name, names, endMs), key }
}

export const HOST = 'www.shop.test'
/** Of the front and of the servers. */
export const SERVER = certificateOf(0, HOST, HOST)
