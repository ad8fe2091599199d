import { randomUUID } from 'node:crypto'
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import { sqliteFile } from '../../config/store.ts'
import type { AcmeTexts } from './acme.ts'
import type { FrontNotesDeps } from './notes.ts'

/** Undefined for a front whose store is a file of its own, which needs no copy. */
export function localCopiesOf(
  { log, peers }: FrontNotesDeps,
  { store, map, file }: Config,
): LocalCopies | undefined {
  const opensStore = peers === undefined || map.nodes.length === 0
  if (opensStore && sqliteFile(store) !== undefined) return undefined
  // systemd sets the variable, with colons between several folders.
  const state = process.env['STATE_DIRECTORY']?.split(':')[0] || join(dirname(file), '.aries')
  return new LocalCopies(log, join(state, `certificates-${encodeURIComponent(map.cluster)}`))
}

/** Certificates on the front's disk, so that it can start while the store is away. They are encrypted as in the store. */
class LocalCopies {
  readonly #log: Logger
  readonly #folder: string
  readonly #saved = new Map<string, string>()
  #wanted: AcmeTexts | undefined
  #isSaving = false

  constructor(log: Logger, folder: string) {
    this.#log = log
    this.#folder = folder
  }

  async read({ listeners }: Config): Promise<AcmeTexts> {
    for (const listener of listeners) {
      for (const domain of ('tls' in listener && listener.tls?.acme?.domains) || []) {
        const text = await readFile(this.#fileOf(domain), 'utf8').catch(() => '')
        if (text !== '') this.#saved.set(domain, text)
      }
    }
    return new Map(this.#saved)
  }

  /** Writes what has changed, and removes the keys of domains that are gone. Never rejects. */
  async save(texts: AcmeTexts): Promise<void> {
    this.#wanted = texts
    if (this.#isSaving) return
    this.#isSaving = true
    while (this.#wanted) {
      const wanted = this.#wanted
      this.#wanted = undefined
      await this.#write(wanted).catch(({ message: why }: Error) => {
        this.#log.warn(
          { why },
          'no local copy of the certificates can be kept for an outage of the store; set STATE_DIRECTORY to a writable folder',
        )
      })
    }
    this.#isSaving = false
  }

  async #write(texts: AcmeTexts): Promise<void> {
    for (const [domain, text] of texts) {
      if (this.#saved.get(domain) === text) continue
      if (await mkdir(this.#folder, { recursive: true, mode: 0o700 }))
        await writeFile(join(this.#folder, '.gitignore'), '*\n')
      const temporary = join(this.#folder, `.${randomUUID()}`)
      try {
        await writeFile(temporary, text, { mode: 0o600, flush: true })
        await rename(temporary, this.#fileOf(domain))
      } finally {
        await rm(temporary, { force: true })
      }
      this.#saved.set(domain, text)
    }
    for (const domain of this.#saved.keys()) {
      if (texts.has(domain)) continue
      await rm(this.#fileOf(domain), { force: true })
      this.#saved.delete(domain)
    }
  }

  #fileOf(domain: string): string {
    return join(this.#folder, encodeURIComponent(domain))
  }
}
