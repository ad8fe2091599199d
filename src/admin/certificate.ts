import { type Certificate, mayBeCut, readCertificate } from '../base/certificate.ts'
import { fileFingerprint } from '../base/files.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/schema.ts'

const CHECK_INTERVAL_MS = 10_000

interface AdminCertificateDeps {
  readonly log: Logger
  readonly files: () => Config['admin']['tls']
  readonly use: (certificate: Certificate | undefined) => void
}

/** Loads the certificate of the admin port, and reloads it when its files or the configuration change. */
export class AdminCertificate {
  readonly #deps: AdminCertificateDeps
  #current: string | undefined
  #fingerprint: string | undefined
  #lastError: string | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(deps: AdminCertificateDeps) {
    this.#deps = deps
  }

  /** Rejects with `ARIES_E_CONFIG` if the files cannot be used. */
  async start(): Promise<void> {
    await this.#read()
    this.#timer = setInterval(() => void this.#check(), CHECK_INTERVAL_MS).unref()
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  async #read(): Promise<void> {
    const files = this.#deps.files()
    const earlier = this.#fingerprint
    this.#fingerprint = files && (await fileFingerprint(files.cert))
    const certificate = files && (await readCertificate(files))
    if (certificate?.cert === this.#current) return
    if (certificate && (await mayBeCut(files.cert, earlier, this.#current ?? '', certificate.cert)))
      return
    this.#deps.use(certificate)
    this.#current = certificate?.cert
  }

  /** Keeps the current certificate while the files are invalid. */
  async #check(): Promise<void> {
    try {
      await this.#read()
      this.#lastError = undefined
    } catch (thrown) {
      const { message: why } = thrown as Error
      if (why !== this.#lastError)
        this.#deps.log.warn(
          { why },
          'the certificate of the admin port is not replaced, because the changed file cannot be used; the old certificate stays in use',
        )
      this.#lastError = why
    }
  }
}
