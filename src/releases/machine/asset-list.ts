/** Tells the shards of a front which other releases have assets for open pages, and which paths those releases protect. */
import { hash } from 'node:crypto'
import type { AccessRule, AssetList } from '../../config/schema/push.ts'
import type { Config } from '../../config/schema.ts'
import { type Ledger, outcomeWithoutCommand, releasesToKeep } from '../shared/ledger.ts'
import type { ReleaseFolder } from './folder.ts'

interface Terms {
  readonly rules: readonly AccessRule[]
  readonly keepsAssets: boolean
}

export class AssetLister {
  readonly #folder: ReleaseFolder
  readonly #load: (release: string) => Promise<Config>
  /** By kept release. Undefined: its configuration does not load on this machine. */
  readonly #terms = new Map<string, Terms | undefined>()
  #writes: Promise<unknown> = Promise.resolve()

  constructor(folder: ReleaseFolder, load: (release: string) => Promise<Config>) {
    this.#folder = folder
    this.#load = load
  }

  /** `isLed`: the command of the running attempt is alive. Never rejects, because a full disk must not block a rollback. */
  update(ledger: Ledger, isLed: boolean): Promise<unknown> {
    this.#writes = this.#writes.then(() => this.#write(ledger, isLed)).catch(() => undefined)
    return this.#writes
  }

  async #write(ledger: Ledger, isLed: boolean): Promise<void> {
    const kept = new Set(releasesToKeep(ledger).filter((release) => this.#folder.has(release)))
    for (const release of this.#terms.keys()) if (!kept.has(release)) this.#terms.delete(release)
    for (const release of kept) {
      if (this.#terms.has(release)) continue
      const config = await this.#load(release).catch(() => undefined)
      this.#terms.set(
        release,
        config && { rules: rulesOf(config), keepsAssets: config.push.keepAssetsMs > 0 },
      )
    }
    await this.#folder.setAssetList(listOf(ledger, isLed, this.#terms))
  }
}

function listOf(
  { history }: Ledger,
  isLed: boolean,
  terms: ReadonlyMap<string, Terms | undefined>,
): AssetList {
  const endsMs = new Map<string, number>()
  let replaced: string | undefined
  for (const attempt of history) {
    if (attempt.outcome === 'refused') continue
    const { release, outcome, atMs, endedAtMs = atMs } = attempt
    const endMs = outcome === 'running' && isLed ? Number.MAX_SAFE_INTEGER : endedAtMs
    for (const each of [release, replaced ?? release]) endsMs.set(each, endMs)
    if (outcomeWithoutCommand(attempt) !== 'accepted') continue
    replaced = release
    // What a release has stopped serving does not return with a later release.
    if (terms.get(release)?.keepsAssets === false) endsMs.clear()
  }
  return Array.from(endsMs, ([release, endedAtMs]) => ({
    release,
    endedAtMs,
    rules: terms.get(release)?.rules,
  }))
    .filter((each): each is typeof each & Pick<Terms, 'rules'> => each.rules !== undefined)
    .sort((a, b) => b.endedAtMs - a.endedAtMs)
}

/** The routes that keep some clients from a path. A changed password leaves a rule the same. */
export function rulesOf({ routes }: Pick<Config, 'routes'>): AccessRule[] {
  return routes.flatMap((route) => {
    const { host, path, allow, deny, satisfy, auth, listener, headers, cookies, query } = route
    const conditions = 'files' in route ? [listener, headers, cookies, query] : []
    const isRefusal = 'respond' in route && route.respond.status >= 400
    const limits = [allow, deny, auth && Object.keys(auth), isRefusal || undefined, ...conditions]
    if (limits.every((each) => each === undefined)) return []
    // A regular expression begins with `~`, and so has no prefix.
    const prefix = /^(?:\/[\w.~/-]*)?/.exec(path)![0].replace(/\/$/, '').toLowerCase()
    return { prefix, id: hash('sha256', JSON.stringify([host, path, satisfy, limits])) }
  })
}
