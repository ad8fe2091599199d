/** Password hashes in the PHC string format: `$scrypt$ln=14,r=8,p=5$<salt>$<hash>`. Those of bcrypt can be checked, too. */
import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'

const HASH =
  /^\$scrypt\$ln=(?<ln>[1-9]|1\d),r=(?<r>\d{1,2}),p=(?<p>\d{1,2})\$(?<salt>[A-Za-z0-9+/]{11,86})\$(?<key>[A-Za-z0-9+/]{22,86})$/
/** With the costs that `htpasswd -B` allows. */
const BCRYPT = /^\$2[aby]\$(?:0[4-9]|1[0-7])\$[./A-Za-z0-9]{53}$/
/** One of the minimum settings of OWASP: 16 MB for each check. */
const COST = { ln: 14, r: 8, p: 5 }
const SALT_BYTES = 16
const KEY_BYTES = 32
/** Most memory that one check may use. */
const MEMORY_MAX = 268_435_456

const derive = promisify<string, Buffer, number, object, Buffer>(scrypt)

interface Parsed {
  readonly cost: { readonly ln: number; readonly r: number; readonly p: number }
  readonly salt: Buffer
  readonly key: Buffer
}

function parse(hash: string): Parsed | undefined {
  const { ln, r, p, salt = '', key = '' } = HASH.exec(hash)?.groups ?? {}
  const cost = { ln: Number(ln), r: Number(r), p: Number(p) }
  if (!(cost.r > 0 && cost.p > 0 && memoryOf(cost) <= MEMORY_MAX)) return undefined
  return { cost, salt: Buffer.from(salt, 'base64'), key: Buffer.from(key, 'base64') }
}

/** What OpenSSL counts against `maxmem`. */
function memoryOf({ ln, r, p }: Parsed['cost']): number {
  return 128 * r * (2 ** ln + p + 2)
}

export function isPasswordHash(text: string): boolean {
  return BCRYPT.test(text) || parse(text) !== undefined
}

export async function hashPassword(password: string, cost = COST): Promise<string> {
  const salt = randomBytes(SALT_BYTES)
  const key = await deriveKey(password, { cost, salt }, KEY_BYTES)
  const text = (bytes: Buffer): string => bytes.toString('base64').replaceAll('=', '')
  return `$scrypt$ln=${cost.ln},r=${cost.r},p=${cost.p}$${text(salt)}$${text(key)}`
}

/** Checks a password, which takes a while on purpose. `hash`: a valid one. */
export async function isPassword(password: string, hash: string): Promise<boolean> {
  if (BCRYPT.test(hash)) return (await import('./bcrypt.ts')).isBcryptPassword(password, hash)
  const parsed = parse(hash)
  if (!parsed) return false
  return timingSafeEqual(await deriveKey(password, parsed, parsed.key.length), parsed.key)
}

function deriveKey(
  password: string,
  { cost, salt }: Pick<Parsed, 'cost' | 'salt'>,
  keyBytes: number,
): Promise<Buffer> {
  const { ln, r, p } = cost
  // Unicode has several forms of the same characters; keyboards differ in which they send.
  const text = password.normalize('NFKC')
  return derive(text, salt, keyBytes, { N: 2 ** ln, r, p, maxmem: memoryOf(cost) + 1_024 })
}
