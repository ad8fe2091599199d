/**
 * A member keeps the files of Aries that it was started from. It loads some of them late, and starts processes and
 * threads from them, also after `npm install` has replaced or removed them. See docs/adr/0033-accepted-code-is-kept.md.
 */
import { closeSync, openSync, readdirSync, readSync, statSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { openTemporary, writeAll } from './files.ts'

/** The name of `OwnFiles` in the environment of a child process, and in the environment data of threads. */
const KEY = 'ARIES_OWN_FILES'
const PIECE_BYTES = 256 * 1024

interface OwnFiles {
  /** Descriptor of a file without a name. It has the modules one after another, and then the `Index`. */
  readonly file: number
  readonly index: Range
  /** URL of the folder that the modules came from. */
  readonly folder: string
  readonly version: string
  /** Changes with an install. */
  readonly stamp: string
}

type Range = readonly [at: number, bytes: number]
/** By the path below `folder`. */
type Index = Record<string, Range>

let own = getEnvironmentData(KEY) as OwnFiles | undefined
if (process.env[KEY] !== undefined) {
  use(JSON.parse(process.env[KEY]) as OwnFiles)
  // Programs that authors start do not have the descriptor.
  delete process.env[KEY]
}

/** The version of the files that this process or thread was started from, if its member keeps them. */
export const keptVersion = own?.version

function use(files: OwnFiles): void {
  own = files
  setEnvironmentData(KEY, files)
  loadFrom(files)
}

/** Copies the built modules below `folder`, and loads them from the copy from now on. */
export function keepOwnFiles(folder: URL, version: string): void {
  const stamp = stampOf(folder.href)
  const index: Index = {}
  let file: number | undefined
  let at = 0
  const append = (bytes: Buffer): Range => {
    writeAll(file!, bytes, at)
    at += bytes.length
    return [at - bytes.length, bytes.length]
  }
  try {
    file = openTemporary()
    const root = fileURLToPath(folder)
    // A buffer for each file would take longer than the copying.
    const buffer = Buffer.allocUnsafeSlow(PIECE_BYTES)
    for (const path of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
      if (!path.endsWith('.js')) continue
      const from = at
      const source = openSync(root + path, 'r')
      try {
        for (let bytes = readSync(source, buffer); bytes > 0; bytes = readSync(source, buffer)) {
          append(buffer.subarray(0, bytes))
        }
      } finally {
        closeSync(source)
      }
      index[path] = [from, at - from]
    }
    const range = append(Buffer.from(JSON.stringify(index)))
    use({ file, index: range, folder: folder.href, version, stamp })
  } catch {
    // Without room for a copy, the member runs from the installed files.
    if (file !== undefined) closeSync(file)
  }
}

/** What a child process needs to use the copy, if it inherits `file` as the descriptor `as`. */
export function ownFilesForChild(as: number): {
  readonly file?: number
  readonly env?: Readonly<Record<string, string>>
  readonly execArgv: readonly string[]
} {
  if (own === undefined) return { execArgv: [] }
  const env = { [KEY]: JSON.stringify({ ...own, file: as }) }
  // The flags are long, and lists of processes show them.
  return { file: own.file, env, execArgv: stampOf(own.folder) === own.stamp ? [] : ownFilesFlags() }
}

/** The `execArgv` with which a thread or a process loads even its first module from the copy. */
export function ownFilesFlags(): string[] {
  if (own === undefined) return []
  // `fork` and new threads inherit `execArgv`, and `--import` would change how Node loads the programs of authors.
  const code = `const threads = process.getBuiltinModule('node:worker_threads')
const at = process.execArgv.indexOf(import.meta.url)
if (at > 0) process.execArgv.splice(at - 1, 2)
threads.Worker = new Proxy(threads.Worker, {
  construct: (Worker, [file, options], target) =>
    Reflect.construct(Worker, [file, { ...options, execArgv: options?.execArgv ?? [] }], target),
})
process.getBuiltinModule('node:module').syncBuiltinESMExports()
const files = threads.getEnvironmentData('${KEY}') ?? JSON.parse(process.env.${KEY} ?? 'null')
if (files) (${loadFrom})(files)`
  return ['--import', `data:text/javascript,${encodeURIComponent(code)}`]
}

/** The folder stays the same when files are copied over it, so one of them counts too. */
function stampOf(folder: string): string {
  const changedMs = (path: string): number | undefined =>
    statSync(new URL(path, folder), { throwIfNoEntry: false })?.ctimeMs
  return ['.', 'chunks', 'host/main.js'].map(changedMs).join()
}

/** Makes this thread load the modules from the copy, by their usual URLs. It runs as text too, so it uses no imports. */
function loadFrom({ file, index: indexRange, folder }: OwnFiles): void {
  const { readSync } = process.getBuiltinModule('node:fs')
  const { pathToFileURL } = process.getBuiltinModule('node:url')
  const read = ([at, bytes]: Range): string => {
    const buffer = Buffer.allocUnsafeSlow(bytes)
    return buffer.toString('utf8', 0, readSync(file, buffer, 0, bytes, at))
  }
  let index: Index | undefined
  const rangeOf = (url: string): Range | undefined => {
    if (!url.startsWith(folder)) return undefined
    index ??= JSON.parse(read(indexRange)) as Index
    return index[url.slice(folder.length)]
  }
  process.getBuiltinModule('node:module').registerHooks({
    resolve(specifier, context, next) {
      const { parentURL = '' } = context
      let url = specifier
      if (specifier.startsWith('/')) url = pathToFileURL(specifier).href
      else if (specifier.startsWith('.') && parentURL.startsWith(folder)) {
        url = new URL(specifier, parentURL).href
      }
      return rangeOf(url) ? { url, format: 'module', shortCircuit: true } : next(specifier, context)
    },
    load(url, context, next) {
      const range = rangeOf(url)
      return range
        ? { format: 'module', source: read(range), shortCircuit: true }
        : next(url, context)
    },
  })
}
