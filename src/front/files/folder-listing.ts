/** The list of a folder's files: `browse` of a route. */
import { constants, type Dirent } from 'node:fs'
import { access, opendir, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { html } from '../../admin/html.ts'
import { bytes } from '../../admin/text.ts'
import { inFolder } from '../../base/file-calls.ts'
import { type Bounds, CACHE_MS, servedAs } from './file-finder.ts'

/** Further files of a folder are not listed. */
const ENTRIES_MAX = 10_000
const CACHED_MAX = 10

/** An entry in nginx's format (`autoindex_format json`). */
export interface Entry {
  readonly name: string
  readonly type: 'directory' | 'file'
  readonly mtime: string
  readonly size?: number
}

/** Lists folders, each at most once a second, because that asks for the state of every file. */
export class FolderListings {
  readonly #cache = new Map<
    string,
    { readonly untilMs: number; readonly entries: Promise<readonly Entry[]> }
  >()

  /** `folder`: a real path. `served`: the folder of the route. Rejects if this user cannot read the folder. */
  list(folder: string, bounds: Bounds, served: string): Promise<readonly Entry[]> {
    const nowMs = performance.now()
    const cached = this.#cache.get(folder)
    if (cached !== undefined && cached.untilMs > nowMs) return cached.entries
    const entries = entriesOf(folder, bounds, served)
    if (this.#cache.size >= CACHED_MAX) this.#cache.clear()
    this.#cache.set(folder, { untilMs: nowMs + CACHE_MS, entries })
    return entries
  }
}

async function entriesOf(
  folder: string,
  bounds: Bounds,
  served: string,
): Promise<readonly Entry[]> {
  const entries: Entry[] = []
  for await (const found of await inFolder(served, () => opendir(folder))) {
    const entry = await inFolder(served, () => entryOf(found, folder, bounds))
    if (entry !== undefined) entries.push(entry)
    if (entries.length === ENTRIES_MAX) break
  }
  const { compare } = new Intl.Collator('en', { numeric: true })
  return entries.sort((a, b) =>
    a.type === b.type ? compare(a.name, b.name) : a.type === 'directory' ? -1 : 1,
  )
}

/** Undefined if clients cannot request the file. */
async function entryOf(found: Dirent, folder: string, bounds: Bounds): Promise<Entry | undefined> {
  const { name } = found
  // Names with a backslash are not served either.
  if (name.startsWith('.') || name.includes('\\')) return undefined
  try {
    const path = join(folder, name)
    const state = (await servedAs(found.isSymbolicLink() ? await realpath(path) : path, bounds))
      ?.stats
    if (state === undefined) return undefined
    const common = { name, mtime: state.mtime.toUTCString() }
    if (state.isDirectory()) return { ...common, type: 'directory' }
    if (!state.isFile()) return undefined
    await access(path, constants.R_OK)
    return { ...common, type: 'file', size: state.size }
  } catch {
    return undefined
  }
}

const STYLE = `:root{color-scheme:light dark;font:16px/1.5 system-ui,sans-serif}
body{max-width:60rem;margin:2rem auto;padding:0 1rem}td{padding:0 1.5rem 0 0;overflow-wrap:anywhere}
td+td{white-space:nowrap}`

/** `path`: of the folder, as it is shown. */
export function listingPage(path: string, entries: readonly Entry[]): string {
  const rows = entries.map(({ name, type, mtime, size }) => {
    const end = type === 'directory' ? '/' : ''
    const href = `./${encodeURIComponent(name)}${end}`
    const cells = html`<td>${size === undefined ? '' : bytes(size)}<td>${mtime}`
    return html`<tr><td><a href="${href}">${name}${end}</a>${cells}\n`
  })
  const up = path === '/' ? undefined : html`<p><a href="../">../</a>`
  const more = entries.length === ENTRIES_MAX ? html`<p>There may be more files.` : undefined
  return html`<!doctype html><html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width"><title>${path}</title><style>${STYLE}</style>
<h1>${path}</h1>${up}<table>\n${rows}</table>${more}\n`.text
}
