/**
 * Finds the installed packages that no machine needs: those that came with Aries, which each machine has itself, and those of
 * two large tools. Such a package still travels if any file that travels may load it, because npm lets code import a
 * package that it has not declared.
 */

import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, relative, sep } from 'node:path'
import { parseJson } from '../../base/json.ts'
import { decodeText } from '../../base/text.ts'
import { isOwn, isWithin, type ProjectSettings } from './project-settings.ts'

/** They are spare only as `devDependencies`. */
const TOOLS = ['typescript', 'wrangler']
const CODE = /(?<!\.d)\.[cm]?[jt]sx?$/i
/** The other files of the project itself that may name a package. */
const SETTINGS_AND_SCRIPTS =
  /\.(?:jsonc?|ya?ml|toml|html?|vue|svelte|astro|sh)$|(?:^|\/)\.?[^./]+$/i
const LOCK_FILE = /(?:^|\/)(?:[\w-]+-lock\.(?:json|yaml)|npm-shrinkwrap\.json)$/
const TEXT_BYTES_MAX = 128 * 1024 ** 2
/** A quoted text that begins with a name, a path in `node_modules`, or a command of `npx`. */
const mentionOf = (names: string): RegExp =>
  new RegExp(
    `["'](?:npx )?(${names})["'/ ]|\`(${names})[\`/]|(?:node_modules/(?:\\.bin/)?|^[ \\t]*npx )(${names})(?![\\w.-])`,
    'gm',
  )
/** Loads a module whose name is neither written out nor a path. */
const COMPUTED_IMPORT =
  /\b(?:import|require(?:\.resolve)?|createRequire\([^()]*\)) ?\((?!\s*(?:\/\*.*?\*\/\s*)*(?:["'`][./]|["'`][^"'`$]*["'`]\s*[,)]|\)))/
/** A `require` under another name may do the same. */
const RENAMED_REQUIRE = /\b(?!require\b)\w{1,99} ?= ?(?:\w+\.)?createRequire\(/

interface PackageJson {
  readonly bin?: unknown
  readonly imports?: unknown
  readonly dependencies?: object
  readonly devDependencies?: object
  readonly optionalDependencies?: object
  readonly peerDependencies?: object
  readonly peerDependenciesMeta?: object
}

interface Spare {
  /** The names under which other code finds it, and those of its commands. */
  readonly names: string[]
  readonly why: string
}

/** What a file says about the packages that it may load. */
export interface Mentions {
  readonly names: readonly string[]
  readonly hasComputedImport?: boolean
}

export class SparePackages {
  readonly #folder: string
  /** By their paths in the project. */
  readonly #spare = new Map<string, Spare>()
  readonly #wanted = new Set<string>()
  /** The packages that travel if the project computes the name of a module. */
  readonly #doubtful = new Set<string>()
  /** The packages that travel only because esbuild is found through them. */
  readonly #leadToBundler = new Set<string>()
  readonly #mention: RegExp
  #hasComputedImport = false

  /** `folder`: the real path of the project. */
  constructor(folder: string, { projectFile, hasSparePackages }: ProjectSettings) {
    // The nodes bundle such a project with its esbuild.
    const needsBundler = projectFile !== undefined
    this.#folder = folder
    const own = packageJsonIn(folder)
    const tools = TOOLS.filter((name) => name in Object(own.devDependencies))
    // Native add-ons are optional, and Aries' packages work without them.
    for (const [path] of this.#closureOf('aries', false)) this.#doubtful.add(path)
    for (const root of hasSparePackages ? ['aries', ...tools] : []) {
      for (const [path, name] of this.#closureOf(root, true)) {
        const why = root === 'aries' ? 'Aries' : 'a tool'
        if (!this.#spare.has(path)) this.#spare.set(path, { names: [], why })
        // Code gets the running Aries, and never the installed one.
        if (name === 'aries') this.#doubtful.delete(path)
        else this.#spare.get(path)!.names.push(...namesOf(name, join(folder, path)))
        if (root !== 'aries') this.#doubtful.add(path)
        if (
          needsBundler &&
          name === 'wrangler' &&
          !existsSync(join(folder, 'node_modules/esbuild'))
        )
          this.#leadToBundler.add(path)
      }
    }
    if (needsBundler) this.#wanted.add('esbuild')
    const names = new Set([...this.#spare.values()].flatMap((each) => each.names))
    this.#mention = mentionOf(Array.from(names, (name) => name.replace(/\W/g, '\\$&')).join('|'))
    this.note({ names: this.#namesInPackageJson(own, true) })
  }

  /** All that `mentionsIn` depends on, besides the file. */
  get terms(): string {
    return this.#spare.size === 0 ? '' : this.#mention.source
  }

  /** Why the folder stays out, unless it turns out to be needed. */
  whySpare(path: string): string | undefined {
    return this.#spare.get(path)?.why
  }

  /** Undefined: none. `content`: all of the file, if the caller has that. */
  mentionsIn(path: string, content: Buffer | undefined): Mentions | undefined {
    if (this.#spare.size === 0) return undefined
    const isOfProject = isOwn(path)
    const isCode = CODE.test(path)
    const isPackageJson = basename(path) === 'package.json'
    const isSetting = isOfProject && SETTINGS_AND_SCRIPTS.test(path) && !LOCK_FILE.test(path)
    if (!isCode && !isPackageJson && !isSetting) return undefined
    const file = join(this.#folder, path)
    if (!content && statSync(file).size > TEXT_BYTES_MAX) return undefined
    const bytes = content ?? readFileSync(file)
    const text = isCode ? bytes.toString('latin1') : decodeText(bytes)
    const names = isPackageJson
      ? this.#namesInPackageJson(parsed(text), isOfProject)
      : this.namesIn(isCode ? text : text.replace(/(?:"\$schema":|#:schema) *\S+/, ''))
    const hasComputedImport =
      isCode && isOfProject && (COMPUTED_IMPORT.test(text) || RENAMED_REQUIRE.test(text))
    // A part of a text keeps all of that text in memory.
    return names.length > 0 || hasComputedImport
      ? { names: structuredClone(names), ...(hasComputedImport && { hasComputedImport }) }
      : undefined
  }

  /** Call it for each file that travels. */
  note({ names, hasComputedImport = false }: Mentions): void {
    for (const name of names) this.#wanted.add(name)
    this.#hasComputedImport ||= hasComputedImport
  }

  /** pnpm installs an alias, such as `"schema": "npm:zod"`, as a link to the one copy of its package. */
  readLink(path: string, target: string): void {
    const name = /(?:^|\/)node_modules\/((?:@[^/]+\/)?[^/]+)$/.exec(path)?.[1]
    if (name !== undefined && name !== 'aries') this.#spare.get(target)?.names.push(name)
  }

  namesIn(text: string): string[] {
    const matches = text.matchAll(this.#mention)
    return [...new Set(matches.map(([, quoted, ticked, inPath]) => (quoted ?? ticked ?? inPath)!))]
  }

  /** Those of the paths that the files read so far may load. Their own files may need further packages. */
  needed(paths: readonly string[]): string[] {
    return paths.filter((path) =>
      this.#spare.get(path)!.names.some((name) => this.#wanted.has(name)),
    )
  }

  /** Those of the paths that travel although no file names them. They bring no further packages. */
  alsoNeeded(paths: readonly string[]): string[] {
    return paths.filter(
      (path) =>
        this.#leadToBundler.has(path) || (this.#hasComputedImport && this.#doubtful.has(path)),
    )
  }

  #namesInPackageJson(json: PackageJson, isOfProject: boolean): string[] {
    const { dependencies, optionalDependencies, peerDependencies, peerDependenciesMeta } = json
    const declared = keysOf(
      dependencies,
      optionalDependencies,
      peerDependencies,
      peerDependenciesMeta,
    )
    const forDevelopment = isOfProject ? keysOf(json.devDependencies) : []
    return [
      ...declared,
      ...forDevelopment.filter((each) => !TOOLS.includes(each)),
      // An entry of `imports` may stand for a package.
      ...this.namesIn(JSON.stringify(json.imports ?? '')),
    ]
  }

  /** The package with all that it depends on, as Node finds them. A package may come under several names. */
  *#closureOf(root: string, withOptional: boolean): Generator<[path: string, name: string]> {
    const seen = new Set<string>()
    const open = [{ name: root, from: this.#folder }]
    for (const { name, from } of open) {
      const found = this.#find(name, from)
      if (found === undefined) continue
      yield [relative(this.#folder, found).replaceAll(sep, '/'), name]
      if (seen.has(found)) continue
      seen.add(found)
      const { dependencies, optionalDependencies } = packageJsonIn(found)
      const names = keysOf(dependencies, withOptional ? optionalDependencies : {})
      open.push(...names.map((each) => ({ name: each, from: found })))
    }
  }

  /** The real folder of the package. Undefined: it is not installed, or it is a link to the project's own files or to others. */
  #find(name: string, from: string): string | undefined {
    for (let at = from; isWithin(this.#folder, at); at = dirname(at)) {
      const path = join(at, 'node_modules', name)
      if (existsSync(path)) {
        const real = realpathSync.native(path)
        const isInstalled = relative(this.#folder, real).startsWith(`node_modules${sep}`)
        return isInstalled ? real : undefined
      }
      if (at === this.#folder) break
    }
    return undefined
  }
}

function namesOf(name: string, folder: string): string[] {
  const { bin } = packageJsonIn(folder)
  return [name, ...(typeof bin === 'object' ? keysOf(bin) : [])]
}

function keysOf(...objects: readonly unknown[]): string[] {
  return objects.flatMap((each) => Object.keys(Object(each)))
}

function packageJsonIn(folder: string): PackageJson {
  try {
    return parsed(decodeText(readFileSync(join(folder, 'package.json'))))
  } catch {
    return {}
  }
}

function parsed(text: string): PackageJson {
  return Object(parseJson(text)) as PackageJson
}
