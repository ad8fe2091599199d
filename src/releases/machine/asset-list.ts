/** Tells the shards of a front which other releases have assets for open pages, and by which routes they served them. */
import { mkdir, readdir, readFile, realpath, rename, rm, stat, writeFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { AssetList, KeptAssets, PushedFiles } from '../../config/schema/push.ts'
import type { Config } from '../../config/schema.ts'
import { lookOf } from '../../front/files/hashed-names.ts'
import { gaveAlike, isHidden, otherReleases } from '../../front/files/kept-assets.ts'
import { type Ledger, outcomeWithoutCommand, releasesToKeep } from '../shared/ledger.ts'
import type { ReleaseFolder } from './folder.ts'

const LIST = 'list.json'

export class AssetLister {
  readonly #folder: ReleaseFolder
  readonly #load: (release: string) => Promise<Config>
  /** By kept release. Undefined: its configuration does not load on this machine. */
  readonly #pushed = new Map<string, PushedFiles | undefined>()
  /** By release: `true` if its `KeptAssets` are on the disk, or the version of the ledger at which that has failed. */
  readonly #described = new Map<string, true | number>()
  #listText: string | undefined
  #writes: Promise<unknown> = Promise.resolve()

  constructor(folder: ReleaseFolder, load: (release: string) => Promise<Config>) {
    this.#folder = folder
    this.#load = load
  }

  /** `isLed`: the command of the running attempt is alive. Never rejects, because a full disk must not block a rollback. */
  update(ledger: Ledger, isLed: boolean, keepAssetsMs: number): Promise<unknown> {
    this.#writes = this.#writes
      .then(() => this.#write(ledger, isLed, keepAssetsMs))
      .catch(() => {
        // The list on the disk may have releases that were withdrawn.
        this.#listText = undefined
        return rm(join(this.#folder.keptFolder, LIST), { force: true })
      })
      .catch(() => undefined)
    return this.#writes
  }

  async #write(ledger: Ledger, isLed: boolean, keepAssetsMs: number): Promise<void> {
    const { keptFolder } = this.#folder
    const kept = new Set(releasesToKeep(ledger).filter((release) => this.#folder.has(release)))
    for (const map of [this.#pushed, this.#described])
      for (const release of map.keys()) if (!kept.has(release)) map.delete(release)
    for (const release of kept) {
      if (!this.#pushed.has(release))
        this.#pushed.set(release, (await this.#load(release).catch(() => undefined))?.pushedFiles)
    }
    const list = []
    for (const each of listOf(ledger, isLed, (name) => this.#pushed.get(name)?.keepAssetsMs ?? 0)) {
      const isOver = Date.now() >= each.endedAtMs + keepAssetsMs
      if (!isOver && (await this.#isDescribed(each.release, ledger))) list.push(each)
    }
    const text = JSON.stringify(list)
    if (text === this.#listText) return
    await this.#put(LIST, text)
    this.#listText = text
    for (const name of await readdir(keptFolder)) {
      if (name !== LIST && name.endsWith('.json') && !kept.has(basename(name, '.json')))
        await rm(join(keptFolder, name), { force: true })
    }
  }

  async #isDescribed(release: string, { version }: Ledger): Promise<boolean> {
    const pushed = this.#pushed.get(release)
    const state = this.#described.get(release)
    if (pushed && state !== true && state !== version) {
      this.#described.set(release, version)
      await this.#describe(release, pushed).then(
        () => this.#described.set(release, true),
        () => undefined,
      )
    }
    return this.#described.get(release) === true
  }

  /** The routes may depend on variables, so each process describes them anew. The search for assets is done once. */
  async #describe(release: string, { routes }: PushedFiles): Promise<void> {
    const name = `${release}.json`
    const stored = await readFile(join(this.#folder.keptFolder, name), 'utf8')
      .then((text) => JSON.parse(text) as KeptAssets)
      .catch(() => undefined)
    const folders = foldersOf(routes)
    const assets =
      stored && isDeepStrictEqual(foldersOf(stored.routes), folders)
        ? stored.assets
        : await this.#folder.bundledFiles(release, folders)
    const text = JSON.stringify({ routes, assets } satisfies KeptAssets)
    if (text !== JSON.stringify(stored)) await this.#put(name, text)
  }

  async #put(name: string, text: string): Promise<void> {
    const { keptFolder } = this.#folder
    // The hashes of routes cover their passwords.
    await mkdir(keptFolder, { recursive: true, mode: 0o700 })
    const draft = join(keptFolder, `draft-${process.pid}`)
    await writeFile(draft, text)
    await rename(draft, join(keptFolder, name))
  }
}

function foldersOf(routes: PushedFiles['routes']): string[] {
  return [...new Set(routes.flatMap(({ files }) => files?.folder ?? []))]
}

/**
 * `keepMsOf`: `push.keepAssetsMs` of a release. It must be 0 for a release that the machine does not know, because that
 * release may have withdrawn the assets while the front was away. Pure.
 */
export function listOf(
  { history }: Pick<Ledger, 'history'>,
  isLed: boolean,
  keepMsOf: (release: string) => number,
): AssetList {
  const endsMs = new Map<string, number>()
  let replaced: string | undefined
  for (const attempt of history) {
    if (attempt.outcome === 'refused') continue
    const { release, outcome, atMs, endedAtMs = atMs } = attempt
    // What a release has stopped serving does not return with a later release.
    const keepMs = replaced === undefined ? 0 : keepMsOf(replaced)
    for (const [each, endMs] of endsMs)
      if (keepMs === 0 || endMs + keepMs <= atMs) endsMs.delete(each)
    const endMs = outcome === 'running' && isLed ? Number.MAX_SAFE_INTEGER : endedAtMs
    for (const each of [release, replaced ?? release]) endsMs.set(each, endMs)
    if (outcomeWithoutCommand(attempt) !== 'accepted') continue
    replaced = release
    if (keepMsOf(release) === 0) endsMs.clear()
  }
  return Array.from(endsMs, ([release, endedAtMs]) => ({ release, endedAtMs })).sort(
    (a, b) => b.endedAtMs - a.endedAtMs,
  )
}

/** The files that the release lacks, and that its routes serve from other releases. The paths are those in the project. */
export async function keptFiles(pushed: PushedFiles | undefined): Promise<string[]> {
  if (!pushed?.keepAssetsMs) return []
  const { root, routes } = pushed
  const paths = new Set<string>()
  for (const other of await otherReleases(pushed).catch(() => [])) {
    for (const route of routes) {
      if (!route.files) continue
      const { folder } = route.files
      const real = await realpath(join(other.root, folder)).catch(() => undefined)
      if (real === undefined) continue
      for (const asset of other.assets) {
        // Stored data of 0.9.0 lists source maps.
        if (lookOf(asset) === 'none') continue
        const name = relative(real, join(other.root, asset))
        // Such a file is outside the folder, or hidden.
        if (/(?:^|\/)\.(?!well-known\/)/.test(name)) continue
        if (await stat(join(root, folder, name)).catch(() => undefined)) continue
        if (gaveAlike(other.routes, routes, route, name) && !isHidden(routes, route, name))
          paths.add(join(folder, name))
      }
    }
  }
  return [...paths].sort()
}
