/** A plugin for esbuild: texts, bytes, WebAssembly, and the modules of Node and of Cloudflare's runtime. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { builtinModules, createRequire } from 'node:module'
import { dirname, extname, join } from 'node:path'
import type { OnLoadResult, OnResolveArgs, OnResolveResult, Plugin, PluginBuild } from 'esbuild'
import { entryUrl } from '../base/child-process.ts'
import { type Syntax, textOf } from '../base/text.ts'
import type { CloudflareProject } from './wrangler/project.ts'

/** Namespaces for esbuild: modules that are generated here, and files that are not code. */
export const OWN = 'aries-project'
export const FILES = 'aries-file'

const RUNTIME: Readonly<Record<string, URL>> = {
  'cloudflare:workers': entryUrl('cloudflare/index.ts'),
  'cloudflare:email': entryUrl('cloudflare/modules/email.ts'),
  'cloudflare:node': entryUrl('cloudflare/modules/node.ts'),
  'cloudflare:sockets': entryUrl('cloudflare/modules/sockets.ts'),
  'cloudflare:workflows': entryUrl('cloudflare/modules/workflows.ts'),
}
const HTTP = entryUrl('cloudflare/modules/http.ts')
const RESOLVED = 'looked up'

type FileType = 'Text' | 'Data' | 'CompiledWasm'

/** The first matching rule applies. */
const RULES = [
  { type: 'Text', globs: ['**/*.txt', '**/*.html', '**/*.sql'] },
  { type: 'Data', globs: ['**/*.bin'] },
  { type: 'CompiledWasm', globs: ['**/*.wasm', '**/*.wasm?module'] },
]

const NODE = new RegExp(`^(?:node:.+|${builtinModules.filter(isPlain).join('|')})$`)

function isPlain(name: string): boolean {
  return /^[a-z0-9_/]+$/.test(name)
}

export function projectModules(project: CloudflareProject, settings: string): Plugin {
  return {
    name: OWN,
    setup(build) {
      build.onResolve({ filter: new RegExp(`^${OWN}:`) }, ({ path }) => ({ path, namespace: OWN }))
      build.onLoad({ filter: /:settings$/, namespace: OWN }, () => ({
        contents: `import { configure } from 'cloudflare:workers'\nconfigure(${settings})`,
      }))
      build.onLoad({ filter: /:globals$/, namespace: OWN }, () => ({
        contents: "export { ariesGlobals } from 'cloudflare:workers'",
      }))
      addAliases(build, project)
      addFiles(build, project)
      addRuntimes(build)
    },
  }
}

/** Like wrangler, resolves replacements from the project's folder, not from the importing module. */
function addAliases(build: PluginBuild, { file, bundle }: CloudflareProject): void {
  const names = Object.keys(bundle.alias)
  if (names.length === 0) return
  const { resolve } = createRequire(file)
  build.onResolve({ filter: anyOf(names.map(escaped)) }, ({ path }) => {
    return { path: resolve(bundle.alias[path]!) }
  })
}

function addFiles(build: PluginBuild, { bundle }: CloudflareProject): void {
  const rules = [...bundle.rules, ...RULES].filter(({ type }) => type in LOADERS)
  const patterns = rules.flatMap(({ type, globs }) =>
    globs.map((glob) => ({ type: type as FileType, pattern: anyOf([patternOf(glob)]) })),
  )
  const find = async (args: OnResolveArgs, type: FileType): Promise<OnResolveResult> => {
    const [path = ''] = args.path.split('?')
    const { kind, importer, resolveDir } = args
    const found = await build.resolve(path, { kind, importer, resolveDir, pluginData: RESOLVED })
    // Early versions of wrangler resolved names without `./` relative to the main module.
    const beside = join(dirname(bundle.main ?? ''), path)
    if (found.errors?.length && !existsSync(beside)) return { errors: found.errors }
    return { path: found.path || beside, namespace: FILES, pluginData: type }
  }
  // A narrow filter, because calls from esbuild to plugins are slow and most imports are of code.
  const filter = anyOf(rules.flatMap(({ globs }) => globs.map(patternOf)))
  build.onResolve({ filter }, (args) => {
    if (args.pluginData === RESOLVED) return undefined
    return find(args, patterns.find(({ pattern }) => pattern.test(args.path))!.type)
  })
  build.onLoad({ filter: /./, namespace: FILES }, async ({ path, pluginData }) => {
    return LOADERS[pluginData as FileType](await readFile(path), path)
  })
}

const SYNTAX_BY_ENDING: Readonly<Record<string, Syntax>> = { '.sql': 'sql', '.html': 'html' }

const LOADERS: Readonly<Record<FileType, (bytes: Buffer, file: string) => OnLoadResult>> = {
  Text: (bytes, file) => ({
    contents: textOf(bytes, file, SYNTAX_BY_ENDING[extname(file)]),
    loader: 'text',
  }),
  Data: (bytes) => ({ contents: `export default ${bufferText(bytes)}` }),
  CompiledWasm: (bytes) => ({
    contents: `export default new WebAssembly.Module(${bufferText(bytes)})`,
  }),
}

function bufferText(bytes: Buffer): string {
  return `new Uint8Array(Buffer.from('${bytes.toString('base64')}', 'base64')).buffer`
}

function addRuntimes(build: PluginBuild): void {
  build.onResolve({ filter: /^cloudflare:/ }, ({ path }) => {
    const found = RUNTIME[path]
    if (found) return { path: found.href, external: true }
    return { errors: [{ text: `${path} is not supported` }] }
  })
  replaceModule(build, 'process', "import { process as own } from 'cloudflare:workers'")
  replaceModule(build, 'http', `import own from ${JSON.stringify(HTTP.href)}`)
  build.onResolve({ filter: anyOf([escaped(HTTP.href)]) }, ({ path }) => ({ path, external: true }))
  build.onResolve({ filter: NODE }, ({ path }) => {
    return { path: path.startsWith('node:') ? path : `node:${path}`, external: true }
  })
}

/** Gives the project another object for a module of Node. `imports`: a statement that imports it as `own`. */
function replaceModule(build: PluginBuild, name: string, imports: string): void {
  build.onResolve({ filter: new RegExp(`^(?:node:)?${name}$`) }, ({ kind }) => {
    const how = kind === 'require-call' ? 'required' : 'imported'
    return { path: `${OWN}:${name}-${how}`, namespace: OWN }
  })
  build.onLoad({ filter: new RegExp(`:${name}-required$`), namespace: OWN }, () => ({
    contents: `${imports}\nmodule.exports = own`,
  }))
  build.onLoad({ filter: new RegExp(`:${name}-imported$`), namespace: OWN }, () => {
    const names = Object.keys(process.getBuiltinModule(name)!).filter((key) =>
      /^[a-z]\w*$/i.test(key),
    )
    return {
      contents: `${imports}\nexport default own\nexport const { ${names.join(', ')} } = own`,
    }
  })
}

/** Like wrangler, `*` and `**` both match any text, including slashes. */
function patternOf(glob: string): string {
  const [, folders, name = ''] = /^(\*\*\/)?(.*)$/.exec(glob)!
  return `${folders ? '(?:.*\\/)?' : ''}${name.split(/\*+/).map(escaped).join('.*')}`
}

function escaped(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&')
}

function anyOf(patterns: readonly string[]): RegExp {
  return new RegExp(`^(?:${patterns.join('|')})$`)
}
