/**
 * The modules that some entry files need in order to load, read from a code image. Modules that are imported later do not
 * count: which of them a node has loaded depends on the requests that it got.
 */

import { hash } from 'node:crypto'
import { basename } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { isOwnModule } from '../../base/child-process.ts'
import { fingerprintOf } from '../../base/fingerprint.ts'
import type { CodeImage, Source } from './code-image.ts'

/** The control loop handles other events after reading this many modules. */
const MODULES_AT_ONCE = 50

/** `import … from 'name'`, `import 'name'` and `export … from 'name'`, unless they are only of types. */
const STATIC_IMPORT =
  /(?:^|[;}])[ \t]*(?:import|export)\b(?!\s+type\b)(?:[^'"();]{1,20000}?\bfrom)?\s*(['"])([^'"\n]+)\1/gm

export interface LoadedModule {
  /** Of the content and the name of the file, without its folder. */
  readonly hash: string
  /** The files on the disk that it was read from. */
  readonly files: readonly string[]
  /** The URLs of the modules that its `import` statements name. */
  readonly imports: readonly string[]
}

export interface Modules {
  readonly byUrl: ReadonlyMap<string, LoadedModule>
  /** False: an entry has not been loaded. */
  readonly isComplete: boolean
}

/** The files that were found for an application of `workerFromNode`, without running it. */
export interface ApplicationFiles {
  readonly modules: readonly { readonly url: string; readonly hash: string }[]
  /** Why the application cannot load, with file and line. */
  readonly fault?: string | undefined
}

/** The keys in the image for the application of the class in `file`: that its files are being read, and `ApplicationFiles`. */
export function applicationKeys(file: string): { begun: string; files: string } {
  const { href } = pathToFileURL(file)
  return { begun: `application begun ${href}`, files: `application ${href}` }
}

/** The application of an entry counts, too. Undefined: `isOpen` has said that the image is closed. */
export async function modulesOf(
  image: CodeImage,
  entries: readonly string[],
  isOpen: () => boolean,
): Promise<Modules | undefined> {
  const { entryUrls, required } = resolutionsIn(image)
  const urls = new Set(realUrlsOf(entries, entryUrls))
  let isComplete = [...urls].every((url) => image.has(url))
  const modules = new Map<string, LoadedModule>()
  for (const url of urls) {
    const module = moduleAt(image, url)
    // Native add-ons are not kept.
    if (!module) continue
    modules.set(url, module)
    for (const next of [...module.imports, ...(required.get(url) ?? [])]) urls.add(next)
    if (modules.size % MODULES_AT_ONCE !== 0) continue
    await setImmediate()
    if (!isOpen()) return undefined
  }
  // Only this list counts, and not what the application has loaded, because it has run on some nodes only.
  for (const keys of entries.map(applicationKeys)) {
    const found = image.get(keys.files) as ApplicationFiles | undefined
    if (!found && image.has(keys.begun)) isComplete = false
    for (const { url, hash } of found?.modules ?? [])
      modules.set(`application ${url}`, { hash, files: [fileURLToPath(url)], imports: [] })
  }
  return { byUrl: modules, isComplete }
}

/** Whether some process has read each of these files. */
export function hasEntries(image: CodeImage, entries: Iterable<string>): boolean {
  return realUrlsOf(entries, resolutionsIn(image).entryUrls).every((url) => image.has(url))
}

function realUrlsOf(entries: Iterable<string>, entryUrls: ReadonlyMap<string, string>): string[] {
  return Array.from(entries, (entry) => pathToFileURL(entry).href).map(
    (url) => entryUrls.get(url) ?? url,
  )
}

function moduleAt(image: CodeImage, url: string): LoadedModule | undefined {
  const source = image.get(url) as Source | undefined
  if (!source) return undefined
  if (source.bundle) return { ...source.bundle, imports: [] }
  const imports = Array.from(source.text.matchAll(STATIC_IMPORT)).flatMap(([, , name]) => {
    const record = image.get(JSON.stringify([url, name])) as { found: { url: string } } | undefined
    return record?.found.url ?? []
  })
  const file = fileURLToPath(url)
  return { hash: hash('sha256', `${basename(file)}\n${source.text}`), files: [file], imports }
}

/** The real URL of each entry, and what each module has required while it loaded. */
function resolutionsIn(image: CodeImage) {
  const entryUrls = new Map<string, string>()
  const required = new Map<string, string[]>()
  for (const key of image.keys()) {
    if (!key.startsWith('[')) continue
    const [from, name, ...paths] = JSON.parse(key) as [string, string, unknown?]
    if (paths.length > 0) {
      const { found, isEarly } = image.get(key) as { found: string; isEarly?: boolean }
      const { href } = pathToFileURL(from)
      if (isEarly) required.set(href, [...(required.get(href) ?? []), pathToFileURL(found).href])
    } else if (isOwnModule(from) && !entryUrls.has(name)) {
      entryUrls.set(name, (image.get(key) as { found: { url: string } }).found.url)
    }
  }
  return { entryUrls, required }
}

/** The same on all machines that have the same code. Undefined: not all modules are loaded. */
export function fingerprintOfModules(modules: Modules | undefined): number | undefined {
  if (!modules?.isComplete) return undefined
  return fingerprintOf(Array.from(modules.byUrl.values(), ({ hash }) => hash).sort())
}
