/** Entry point of the thread that follows the imports of an application. It runs none of them. */
import { hash } from 'node:crypto'
import { readFileSync, realpathSync, statSync } from 'node:fs'
import { createRequire, isBuiltin } from 'node:module'
import { basename } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parentPort, workerData } from 'node:worker_threads'
import type { FilesOrder } from './application-files.ts'
import { aheadKey, CodeImage, type Source } from './code-image.ts'
import type { ApplicationFiles } from './module-graph.ts'
import {
  certainImport,
  changesLoading,
  describeSyntaxError,
  type Import,
  type ModuleText,
  onlyImports,
  packageOf,
  parseModule,
} from './module-text.ts'

interface FoundModule {
  readonly text: string
  /** Undefined: it is of a package, is not code, or does not parse. */
  parsed?: ModuleText | undefined
  syntaxError?: SyntaxError
  /** The URL that each import leads to. Undefined: there is no such file. */
  readonly targets: Map<Import, string | undefined>
}

/** With these options, Node may load what it otherwise refuses. */
const LOADER_OPTIONS = /(?:^|\s)(?:-r|--require|--import|--\S*loader|--\S*transform-types)\b/
/** Code with these words may let `require` find packages in further places. */
const SEARCH_PATHS =
  /NODE_PATH|_initPaths|_nodeModulePaths|globalPaths|(?:module|main)\.paths|\._load\b/

const order = workerData as FilesOrder
const image = order.imageFile === undefined ? undefined : new CodeImage(order.imageFile)
const modules = new Map<string, FoundModule>()
/** What the code image gets if the application seems sound. */
const records = new Map<string, object>()

/** The inside of packages is left out: it can be a hundred times the application, and most of it never loads. */
function isInstalled(url: string): boolean {
  return url.includes('/node_modules/')
}

function readAll(entry: string): void {
  const urls = new Set([entry])
  for (const url of urls) {
    // A native add-on differs between machines.
    if (url.endsWith('.node')) continue
    const found = read(url)
    if (!found) continue
    modules.set(url, found)
    for (const each of found.parsed?.imports ?? []) {
      if (each.name === 'aries' || isBuiltin(each.name) || /^(?!file:)\w+:/.test(each.name))
        continue
      const target = resolve(url, each)
      found.targets.set(each, target)
      if (target !== undefined) urls.add(target)
    }
  }
}

/** Undefined: the file cannot be read. */
function read(url: string): FoundModule | undefined {
  let found: FoundModule | undefined
  try {
    const kept = image?.get(url) as Source | undefined
    found = { text: kept?.text ?? readFileSync(new URL(url), 'utf8'), targets: new Map() }
    if (isInstalled(url)) return found
    found.parsed = parseModule(url, found.text)
    if (found.parsed && !kept) records.set(url, { format: found.parsed.format, text: found.text })
  } catch (error) {
    if (found && error instanceof SyntaxError) found.syntaxError = error
  }
  return found
}

/** Undefined: there is no such file. The records are those of `KeptCode`. */
function resolve(from: string, { name, isRequire }: Import): string | undefined {
  const key = JSON.stringify(isRequire ? [fileURLToPath(from), name, null] : [from, name])
  const kept = image?.get(key) as { found: string | { url: string } } | undefined
  if (kept) return typeof kept.found === 'string' ? pathToFileURL(kept.found).href : kept.found.url
  try {
    const path = isRequire ? createRequire(from).resolve(name) : undefined
    const url = path === undefined ? import.meta.resolve(name, from) : pathToFileURL(path).href
    if (!statSync(new URL(url)).isFile()) return undefined
    if (!isInstalled(url)) records.set(aheadKey(key), { found: path ?? { url } })
    return url
  } catch {
    return undefined
  }
}

/** The first fault among the modules that the loader function cannot do without. */
async function certainFault(): Promise<string | undefined> {
  const home = [...modules].find(([, { parsed }]) => parsed?.code.includes(order.loader))
  if (!home) return undefined
  const [homeUrl, { parsed, targets }] = home
  const at = certainImport(order.loader)
  if (at === undefined) return undefined
  const start = parsed!.code.indexOf(order.loader)
  const [first, entry] = [...targets].find(([one]) => one.at === start + at) ?? []
  if (entry === undefined) return first && missing(homeUrl, first)
  const needed = new Set([entry])
  const needsPackages =
    order.isProbe && ![...modules.values()].some(({ text }) => SEARCH_PATHS.test(text))
  for (const url of needed) {
    // A package may teach `require` a dialect of JSON.
    if (url.endsWith('.json')) continue
    const found = modules.get(url)
    if (found?.syntaxError) return describeSyntaxError(fileURLToPath(url), found.syntaxError)
    for (const [each, target] of found?.targets ?? []) {
      const mustExist = each.isStatic || (needsPackages && !/^[./]/.test(each.name))
      if (target === undefined && mustExist && each.isCertain()) return missing(url, each)
      if (target !== undefined && !needed.has(target) && each.isCertain()) needed.add(target)
    }
  }
  return undefined
}

function missing(url: string, { name, at }: Import): string {
  const line = modules.get(url)!.parsed!.code.slice(0, at).split('\n').length
  return `${fileURLToPath(url)}:${line}: cannot find the module '${name}'`
}

function hashOf(url: string, { text }: FoundModule): string {
  // The entry file of a package often stays the same from version to version.
  const version = isInstalled(url) ? packageOf(url).version : undefined
  return hash('sha256', `${basename(fileURLToPath(url))}${version ?? ''}\n${text}`)
}

readAll(pathToFileURL(realpathSync(order.file)).href)
const hasOwnLoader =
  !onlyImports(order.loader) ||
  LOADER_OPTIONS.test(process.env['NODE_OPTIONS'] ?? '') ||
  [...modules.values()].some(({ text, parsed }) => changesLoading(text, parsed?.imports))
const fault = hasOwnLoader ? undefined : await certainFault()
if (!hasOwnLoader && fault === undefined && !order.isProbe) {
  for (const [key, record] of records) image?.put(key, record)
}
const files: ApplicationFiles = {
  modules: Array.from(modules, ([url, found]) => ({ url, hash: hashOf(url, found) })),
  fault,
}
parentPort!.postMessage(files)
