/** Keeps the releases that a member needs on its disk, and deletes the others. */
import type { Logger } from '../../base/log.ts'
import type { ReleaseFolder } from './folder.ts'
import type { Sources } from './sources.ts'

/** Each attempt may fetch files. */
const RETRY_MS = 20_000

interface Follower {
  readonly init: { readonly log: Logger }
  readonly folder: ReleaseFolder
  readonly sources: Sources
  readonly staged: { readonly release: string } | undefined
  readonly ledAttempt: object | undefined
}

export class Tidier {
  readonly #follower: Follower
  #migrationsAskedMs = Number.NEGATIVE_INFINITY

  constructor(follower: Follower) {
    this.#follower = follower
  }

  async tidy(): Promise<void> {
    const { folder, sources } = this.#follower
    await this.recordUse()
    if (this.#follower.ledAttempt) return
    if (folder.hasDraft) await folder.discardDraft()
    await folder.deleteUnused(sources.copy.record)
    await this.#fetchMigrations()
    void this.#prepareSpare()
  }

  async #prepareSpare(): Promise<void> {
    const { folder, sources, init } = this.#follower
    // After a failure, the next push takes longer.
    const path = await folder.prepareSpare(sources.copy.ledger).catch(() => undefined)
    if (path !== undefined)
      init.log.warn(
        { path },
        'a file of the accepted release is damaged on this machine; push again to restore it, and check the disk',
      )
  }

  /** Otherwise the code that migrated workers need would be lost when the machines are replaced one after another. */
  async #fetchMigrations(): Promise<void> {
    const { folder, sources } = this.#follower
    const { migrations = [] } = sources.copy.ledger
    const missing = migrations.filter(({ release }) => !folder.has(release))
    if (missing.length === 0 || performance.now() - this.#migrationsAskedMs < RETRY_MS) return
    this.#migrationsAskedMs = performance.now()
    // A node that needs such a release reports why it cannot be had.
    for (const { release } of missing) await sources.fetch(release).catch(() => undefined)
  }

  /** Tells all members of the machine which releases they must not delete. */
  async recordUse(): Promise<void> {
    const { folder, sources, staged } = this.#follower
    const { copy } = sources
    const { member, code } = sources.serving!
    const { release, inUse = [], jobFolders = [] } = code?.() ?? {}
    const all = [
      ...inUse,
      ...jobFolders.map((path) => folder.releaseAt(path)),
      // Processes that start on demand will need its folder.
      release,
      member.config.release,
      staged?.release,
      // The other members cannot write their records either, and may still run any release that was tried since then.
      ...(copy.unsaved ? [...copy.record.inUse, copy.ledger.history.at(-1)?.release] : []),
    ].filter((each) => each !== undefined)
    await copy.write(() => ({ inUse: [...new Set(all)].sort() }))
  }
}
