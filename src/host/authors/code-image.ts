/**
 * Makes a thread run the authors' code as its generation first read it: see docs/adr/0033-accepted-code-is-kept.md.
 * Other modules are read from the disk, and kept for later processes.
 */

import { fstatSync, readSync, writeSync } from 'node:fs'
import Module, {
  createRequire,
  type LoadFnOutput,
  type LoadHookContext,
  type ResolveFnOutput,
  type ResolveHookContext,
  registerHooks,
  setSourceMapsSupport,
} from 'node:module'
import { isAbsolute } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isOwnModule } from '../../base/child-process.ts'

/** Limits the disk space. Code that imports a module with a new query each time would fill the disk. */
const BYTES_MAX = 512 * 1024 * 1024
const TAB = 9

interface RecordRange {
  readonly at: number
  readonly bytes: number
}

/**
 * The authors' code that the processes of one generation have read: an open file without a name, to which all append. A
 * record is `\n<key>\t<JSON>\t\n`, in one write. The first of a key counts. One that a full disk cut off lacks the last
 * tab.
 */
export class CodeImage {
  readonly #file: number
  readonly #records = new Map<string, RecordRange>()
  /** Offset up to which the records are in `#records`. */
  #end = 0

  /** `file` is the file descriptor. */
  constructor(file: number) {
    this.#file = file
  }

  get bytes(): number {
    return fstatSync(this.#file).size
  }

  keys(): Iterable<string> {
    this.#indexNewRecords()
    return this.#records.keys()
  }

  has(key: string): boolean {
    this.#indexNewRecords()
    return this.#records.has(key)
  }

  get(key: string): unknown {
    this.#indexNewRecords()
    const range = this.#records.get(key)
    return range && JSON.parse(this.#loaded(range.at, range.bytes).toString())
  }

  /** `key` must not contain tabs or line ends. */
  put(key: string, value: object): void {
    if (this.#end > BYTES_MAX) return
    try {
      writeSync(this.#file, `\n${key}\t${JSON.stringify(value)}\t\n`)
    } catch {
      // The disk is full. The next process reads the module itself.
    }
  }

  #indexNewRecords(): void {
    const { size } = fstatSync(this.#file)
    if (size === this.#end) return
    const added = this.#loaded(this.#end, size - this.#end)
    let from = 0
    for (let to = added.indexOf('\n'); to !== -1; to = added.indexOf('\n', from)) {
      const tab = added.indexOf('\t', from)
      if (tab !== -1 && tab < to - 1 && added[to - 1] === TAB) {
        const key = added.toString('utf8', from, tab)
        const range = { at: this.#end + tab + 1, bytes: to - tab - 2 }
        if (!this.#records.has(key)) this.#records.set(key, range)
      }
      from = to + 1
    }
    // Another process may still be writing the last record.
    this.#end += from
  }

  #loaded(at: number, bytes: number): Buffer {
    const buffer = Buffer.allocUnsafe(bytes)
    return buffer.subarray(0, readSync(this.#file, buffer, 0, bytes, at))
  }
}

/** Makes the bundle of a project the code of its project file. `file` is the descriptor of the image. */
export function storeBundle(file: number, projectFile: string, module: ProjectModule): void {
  new CodeImage(file).put(pathToFileURL(projectFile).href, {
    format: 'module',
    ...module,
    hasMap: true,
  })
}

/**
 * The key of a name that was resolved before its module ran. It has a key of its own, because only the running module
 * shows whether it needs the name in order to load, which counts in the fingerprint.
 */
export function aheadKey(key: string): string {
  return `ahead ${key}`
}

type Resolve = (specifier: string, context: ResolveHookContext) => ResolveFnOutput
type Load = (url: string, context: LoadHookContext) => LoadFnOutput
type Parent = { readonly filename?: string | null; readonly loaded?: boolean }
type Find = (
  request: string,
  parent: Parent | null | undefined,
  isMain: boolean,
  options?: { readonly paths?: readonly string[] },
) => string

export type ProjectModule = Pick<Source, 'text' | 'bundle'>

export interface Source {
  /** Undefined: Node detects the format from the text, as it did at the first load. */
  readonly format?: string
  readonly text: string
  /** The text ends with a source map. */
  readonly hasMap?: boolean
  /** Of a project: a hash that ignores its folder and variables, and the files that it was made of. */
  readonly bundle?: { readonly hash: string; readonly files: readonly string[] }
}

/** The node passes the descriptor of the image as the first argument. Without it no code is kept. */
export function installCodeHooks(): void {
  const file = process.argv[2]
  if (file === undefined) return
  const kept = new KeptCode(new CodeImage(Number(file)))
  registerHooks({
    resolve: (specifier, context, next) => kept.resolve(specifier, context, next),
    load: (url, context, next) => kept.load(url, context, next),
  })
  // Hooks do not get the `paths` of `require.resolve`, which change where a name resolves.
  const loader = Module as unknown as { _resolveFilename: Find }
  const find = loader._resolveFilename
  loader._resolveFilename = (request, parent, isMain, options) => {
    const search = (): string => find.call(loader, request, parent, isMain, options)
    const from = parent?.filename
    return from ? kept.find(from, [request, options?.paths], search, isLoading(parent)) : search()
  }
}

const { cache: requireCache } = createRequire(import.meta.url)

/** Whether the top level of the module runs. The parent of `createRequire` never counts as loaded, and is in no cache. */
function isLoading(module: Parent): boolean {
  return module.loaded === false && requireCache[module.filename!] === module
}

class KeptCode {
  readonly #image: CodeImage
  /** URLs of modules that authors wrote or installed. Modules that Aries itself loads are not kept. */
  readonly #authorModules = new Set<string>()
  readonly #loaded = new Set<string>()

  constructor(image: CodeImage) {
    this.#image = image
  }

  resolve(specifier: string, context: ResolveHookContext, next: Resolve): ResolveFnOutput {
    const { parentURL = '' } = context
    const isEntry = isOwnModule(parentURL) && specifier.startsWith('file:')
    if (!isEntry && !this.#authorModules.has(parentURL)) return next(specifier, context)
    const search = (): ResolveFnOutput => {
      const resolved = next(specifier, context)
      // Node follows symbolic links, and would miss a bundle, which is kept under its configured path.
      return isEntry && this.#image.has(specifier) ? { ...resolved, url: specifier } : resolved
    }
    // For `require`, `find` keeps the result.
    const found = isRequire(context)
      ? search()
      : this.#findOnce(JSON.stringify([parentURL, specifier]), search, ({ url }) =>
          isAuthorModule(url),
        )
    if (isAuthorModule(found.url)) this.#authorModules.add(found.url)
    return { ...found, shortCircuit: true }
  }

  /** The file that `require` or `require.resolve` finds for these arguments in the file `from`. `isEarly`: while that loads. */
  find(from: string, args: readonly unknown[], search: () => string, isEarly: boolean): string {
    if (!this.#authorModules.has(pathToFileURL(from).href)) return search()
    return this.#findOnce(JSON.stringify([from, ...args]), search, isAbsolute, isEarly)
  }

  load(url: string, context: LoadHookContext, next: Load): LoadFnOutput {
    if (!this.#authorModules.has(url)) return next(url, context)
    const reading = `${isRequire(context)} ${url}`
    // A second read must get the current file: the first load failed, or the module left the cache.
    if (this.#loaded.has(reading)) return next(url, context)
    this.#loaded.add(reading)
    const kept = this.#image.get(url) as Source | undefined
    if (kept) {
      // Makes stack traces show the author's source files.
      if (kept.hasMap) setSourceMapsSupport(true, { nodeModules: true, generatedCode: true })
      const format = kept.format ?? (isRequire(context) ? undefined : 'module')
      return { format, source: kept.text, shortCircuit: true }
    }
    const loaded = next(url, context)
    const { format, source } = loaded
    // Node opens native add-ons by file name, and WebAssembly is not text.
    if (source && format !== 'wasm') {
      const text =
        typeof source === 'string' ? source : Buffer.from(source as Uint8Array).toString()
      this.#image.put(url, { format: format ?? formatOf(text), text })
    }
    return loaded
  }

  #findOnce<T extends string | object>(
    key: string,
    search: () => T,
    isKept: (found: T) => boolean,
    isEarly?: boolean,
  ): T {
    const kept = this.#image.get(key) as { found: T } | undefined
    if (kept) return kept.found
    const ahead = this.#image.get(aheadKey(key)) as { found: T } | undefined
    const found = ahead?.found ?? search()
    if (isKept(found)) this.#image.put(key, { found, isEarly })
    return found
  }
}

function isAuthorModule(url: string): boolean {
  return url.startsWith('file:') && !isOwnModule(url)
}

function isRequire({ conditions }: { readonly conditions: readonly string[] }): boolean {
  return conditions.includes('require')
}

/**
 * The format of a module that `require` found in a package without a `type`, which a later version may set. Undefined
 * when the text may be an ES module.
 */
function formatOf(text: string): string | undefined {
  const isPerhapsModule = /(?:^|[;}])\s*(?:import|export)\b(?!\s*\()|\bimport\.meta\b/m.test(text)
  return isPerhapsModule ? undefined : 'commonjs'
}
