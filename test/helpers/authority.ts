/** A small certificate authority for tests, by `openssl`. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

export interface MemberFiles {
  readonly cert: string
  readonly key: string
  readonly ca: string
}

export class Authority {
  readonly #folder: string
  #issued = 0

  /** `folder` must exist. */
  constructor(folder: string, name = 'members') {
    this.#folder = folder
    const subject = ['-subj', `/CN=${name}`, '-days', '30']
    this.#openssl('req', '-x509', ...this.#newKey('ca'), ...subject, '-out', this.#path('ca.crt'))
  }

  get ca(): string {
    return readFileSync(this.#path('ca.crt'), 'utf8')
  }

  /** `names`: as in `DNS:n1.test,URI:spiffe://test/aries`. `more`: options of `openssl x509`. */
  issue(
    names: string,
    more: readonly string[] = [],
    usages = 'clientAuth,serverAuth',
  ): { cert: string; key: string } {
    const name = `${++this.#issued}`
    const extensions = this.#path(`${name}.ext`)
    const usage = usages === '' ? '' : `extendedKeyUsage=${usages}\n`
    writeFileSync(extensions, `${usage}${names === '' ? '' : `subjectAltName=${names}\n`}`)
    this.#openssl('req', ...this.#newKey(name), '-subj', '/O=Test', '-out', this.#path('csr'))
    const by = ['-CA', this.#path('ca.crt'), '-CAkey', this.#path('ca.key'), '-CAcreateserial']
    const dates = more.length > 0 ? more : ['-days', '1']
    const out = ['-extfile', extensions, ...dates, '-out', this.#path(`${name}.crt`)]
    this.#openssl('x509', '-req', '-in', this.#path('csr'), ...by, ...out)
    const text = (end: string): string => readFileSync(this.#path(`${name}.${end}`), 'utf8')
    return { cert: text('crt'), key: text('key') }
  }

  #newKey(name: string): string[] {
    const kind = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
    // LibreSSL, the `openssl` of macOS, may write the parameters of the curve, which TLS refuses.
    return [...kind, '-pkeyopt', 'ec_param_enc:named_curve', '-keyout', this.#path(`${name}.key`)]
  }

  #path(name: string): string {
    return join(this.#folder, name)
  }

  #openssl(...args: string[]): void {
    execFileSync('openssl', args, { stdio: 'pipe' })
  }
}

let versions = 0

/** Writes the files as Kubernetes does: a link to a folder is replaced, so that all change at once. */
export function mountFiles(
  folder: string,
  { cert, key, ca }: { readonly cert: string; readonly key: string; readonly ca: string },
): MemberFiles {
  const version = `..${++versions}`
  mkdirSync(join(folder, version), { recursive: true })
  const texts = { 'tls.crt': cert, 'tls.key': key, 'ca.crt': ca }
  for (const [name, text] of Object.entries(texts)) {
    writeFileSync(join(folder, version, name), text)
    try {
      symlinkSync(join('..data', name), join(folder, name))
    } catch {
      // It is there since the first time.
    }
  }
  symlinkSync(version, join(folder, '..new'))
  renameSync(join(folder, '..new'), join(folder, '..data'))
  const at = (name: string): string => join(folder, name)
  return { cert: at('tls.crt'), key: at('tls.key'), ca: at('ca.crt') }
}
