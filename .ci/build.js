// Builds `dist/`: one file for each kind of process and thread, and chunks that they share. `--types` adds the
// declarations for authors, and `--if-older` builds only if a source has changed. Any Node can run it.
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createRequire, isBuiltin } from 'node:module'
import { basename, dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const OUT = join(ROOT, 'dist')
const require = createRequire(import.meta.url)

const sources = (folder) =>
  readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true })
    .filter((each) => each.isFile() && each.name.endsWith('.ts'))
    .map((each) => relative(ROOT, join(each.parentPath ?? each.path, each.name)))

/** Modules that something starts or imports by their path. */
function entries() {
  const found = new Set(['src/cli/main.ts', 'src/worker/index.ts', 'src/host/testing/index.ts'])
  for (const file of sources('src')) {
    for (const [, entry] of readFileSync(join(ROOT, file), 'utf8').matchAll(
      /entryUrl\('([^']+)'\)/g,
    )) {
      found.add(join('src', entry))
    }
  }
  const own = existsSync(join(ROOT, 'workers')) ? sources('workers') : []
  return [...new Set([...found, ...own])]
}

/** `aries/client` is for browsers, too. */
const CLIENT = 'src/worker/client.ts'

async function bundleClient() {
  const { build } = require('esbuild')
  await build({
    absWorkingDir: ROOT,
    entryPoints: [CLIENT],
    outbase: ROOT,
    outdir: OUT,
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
    logLevel: 'error',
  })
}

/**
 * Entries that run no code of authors, and so need not share modules with it. A bundle of its own has a tenth of
 * the files, and each file takes time to find and to read.
 */
const ALONE = [
  'src/cli/main.ts',
  'src/cli/dev/member-main.ts',
  'src/front/shards/shard-thread.ts',
  'src/front/shards/warm-up-traffic.ts',
  'src/gossip/thread/entry.ts',
  'src/host/blocked-thread.ts',
  'src/host/tasks/main.ts',
  'src/store/drivers/sqlite/thread.ts',
]

/** The licenses of the packages whose code is in the bundle, which they ask for. */
function licenses(files) {
  const folders = new Set()
  for (const file of files) {
    const match = /^(.*node_modules\/(?:@[^/]+\/)?[^/]+)\//.exec(file)
    if (match !== null) folders.add(match[1])
  }
  const texts = [...folders].sort().map((folder) => {
    const { name, version, license } = JSON.parse(
      readFileSync(join(ROOT, folder, 'package.json'), 'utf8'),
    )
    const files = readdirSync(join(ROOT, folder))
    const read = (pattern) => {
      const file = files.find((each) => pattern.test(each))
      return file && readFileSync(join(ROOT, folder, file), 'utf8')
    }
    // Some packages have the text only at the end of their README.
    const found = read(/^licen[cs]e/i) ?? read(/^readme/i)?.match(/^#* ?licen[cs]e$.*/ims)?.[0]
    const text = found === undefined ? '' : `\n${found.trim()}\n`
    return `${name} ${version}, ${license}\n${text}`
  })
  return texts.join('\n---\n\n')
}

/** undici speaks HTTP/2 only to servers that offer it. Until then it need not load Node's module for it. */
const lateHttp2 = {
  name: 'late-http2',
  setup(build) {
    build.onResolve({ filter: /^\.\/client-h2(\.js)?$/ }, ({ resolveDir }) => ({
      // The bundle shows this path, which must not depend on the machine.
      path: relative(ROOT, join(resolveDir, 'client-h2.js')),
      namespace: 'late-http2',
    }))
    build.onLoad({ filter: /.*/, namespace: 'late-http2' }, ({ path }) => ({
      contents: `module.exports = (...given) => require(${JSON.stringify(join(ROOT, path))})(...given)`,
      resolveDir: ROOT,
    }))
  },
}

/** Errors of zod come in English. */
const englishOnly = {
  name: 'english-only',
  setup(build) {
    build.onLoad({ filter: /zod[\\/]v4[\\/]locales[\\/]index\.js$/ }, () => ({
      contents: "export { default as en } from './en.js'",
    }))
  },
}

/**
 * The descriptions of settings are for the reference, which is generated from the sources, and each one copies its
 * schema. zod also generates code for each object, which takes longer than validating one document. Its switch for that
 * is global, and would reach the zod of authors.
 */
const ZOD_EDITS = {
  classic: ['describe(description) {', 'describe() { return this;'],
  core: ['const jit = !core.globalConfig.jitless;', 'const jit = false;'],
}
const leanZod = {
  name: 'lean-zod',
  setup(build) {
    build.onLoad({ filter: /zod[\\/]v4[\\/](classic|core)[\\/]schemas\.js$/ }, ({ path }) => {
      const [from, to] = ZOD_EDITS[basename(dirname(path))]
      const code = readFileSync(path, 'utf8')
      if (!code.includes(from))
        throw new Error(`${path} no longer has \`${from}\`: adapt ZOD_EDITS`)
      return { contents: code.replace(from, to) }
    })
  },
}

/** acme-client also exports its former way to make keys, which is a third of its code and is not used. */
const leanAcme = {
  name: 'lean-acme',
  setup(build) {
    build.onLoad({ filter: /acme-client[\\/]src[\\/]crypto[\\/]forge\.js$/ }, () => ({
      contents: '',
    }))
  },
}

function buildOf(entryPoints) {
  const { build } = require('esbuild')
  return build({
    absWorkingDir: ROOT,
    entryPoints,
    outbase: ROOT,
    outdir: OUT,
    // Modules find the root of the running code from there.
    chunkNames: 'src/chunks/[hash]',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    // piscina starts a file of its own as a thread; the other is optional for pg.
    external: ['aries', 'piscina', 'pg-native'],
    // For packages in CommonJS.
    banner: {
      js: "const require = globalThis.process.getBuiltinModule('node:module').createRequire(import.meta.url);",
    },
    // Its other form finds its own files only when it runs.
    alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
    plugins: [lateHttp2, englishOnly, leanZod, leanAcme],
    metafile: true,
    write: false,
    legalComments: 'none',
    logLevel: 'error',
  })
}

/**
 * V8 keeps the source of each module, with two bytes for every character if one of them needs that. esbuild escapes
 * them only in strings and names.
 */
function asAscii(code) {
  const escaped = (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`
  return code.replace(/[\u0080-\uffff]/g, escaped)
}

/** An import of a package or of one of Node's modules, as esbuild writes it. */
const IMPORT = /^import (?:(?:\* as )?([\w$]+)(?:, )?)?(?:\{([^}]*)\})? from "([a-z][\w:/]*)";\n/gm

/**
 * Importing one of Node's modules reads all of its exports, and many of those load further modules. `node:util` and
 * `node:http` load all of `fetch` in this way, in each process and thread. `getBuiltinModule` does not. Timers and
 * files stay imports, because a chunk that loads late must not get the fakes of an author.
 */
function withLeanImports(code) {
  const isLean = (module) => isBuiltin(module) && !/^(node:)?(timers|fs)\b/.test(module)
  let declarations = ''
  const rest = code.replace(IMPORT, (statement, whole, names, module) => {
    if (!isLean(module)) return statement
    for (const target of [whole, names && `{${names.replaceAll(' as ', ': ')}}`].filter(Boolean)) {
      declarations += `const ${target} = globalThis.process.getBuiltinModule("${module}");\n`
    }
    return ''
  })
  // Another form of import would still work, and nobody would notice that each start has become slower.
  for (const [statement, module] of rest.matchAll(/^import\b[^;"]*"([^"]+)";$/gm)) {
    if (isLean(module)) throw new Error(`esbuild has written \`${statement}\`: adapt IMPORT`)
  }
  return declarations + rest
}

async function bundle() {
  const all = entries()
  const shared = all.filter((entry) => !ALONE.includes(entry))
  const alone = all.filter((entry) => ALONE.includes(entry)).map((entry) => [entry])
  const built = await Promise.all([shared, ...alone].map(buildOf))
  // A failed build leaves the last one.
  rmSync(OUT, { recursive: true, force: true })
  for (const { path, text } of built.flatMap(({ outputFiles }) => outputFiles)) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, asAscii(withLeanImports(text)))
  }
  const files = built.flatMap(({ metafile }) => Object.keys(metafile.inputs))
  writeFileSync(
    join(OUT, 'LICENSES'),
    licenses(files.filter((file) => !file.startsWith('late-http2'))),
  )
}

/** What the Linux packages contain besides `dist/` and the manual. */
const PACKAGED = ['packaging', 'config/deploy']

/** The time of the commit, so that two installations of it agree. With further changes, it is the present. */
function timeOfSources() {
  const git = (...args) => spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' }).stdout
  // npm fetches an archive from some hosts of git, and `git archive` writes the time into this text.
  let time = '$Format:%cI$'
  if (existsSync(join(ROOT, '.git')) && git('status', '--porcelain', 'src', ...PACKAGED) === '') {
    time = git('log', '-1', '--format=%cI').trim()
  }
  return new Date(Date.parse(time) || Date.now()).toISOString()
}

/** For `src/packaging/`, which also runs in an installed Aries. npm leaves the lock file out of its archive. */
function describeBuild() {
  const lock = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'))
  const hash = createHash('sha256')
  for (const each of Object.values(lock.packages)) {
    delete each.resolved
    if (!each.dev) hash.update(each.integrity ?? '')
  }
  const files = ['dist', ...PACKAGED].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true }).map((path) => join(ROOT, folder, path)),
  )
  for (const file of [join(ROOT, 'src/cli/bin.js'), ...files].sort()) {
    if (statSync(file).isFile()) hash.update(readFileSync(file))
  }
  writeFileSync(join(OUT, 'lock.json'), JSON.stringify(lock))
  const build = { hash: hash.digest('hex').slice(0, 12), time: timeOfSources() }
  writeFileSync(join(OUT, 'build.json'), JSON.stringify(build))
}

function declarations() {
  const compiler = require.resolve('typescript/package.json').replace('package.json', 'bin/tsc')
  execFileSync(process.execPath, [compiler, '-p', 'tsconfig.build.json'], {
    cwd: ROOT,
    stdio: 'inherit',
  })
}

/** Compares all files and folders, as `src/cli/bin.js` does, which runs the sources if one is newer. */
function isCurrent() {
  const changedMs = (...path) =>
    statSync(join(ROOT, ...path), { throwIfNoEntry: false })?.mtimeMs ?? 0
  const builtMs = Math.min(
    ...['src/cli/main.js', 'LICENSES', 'src/worker/client.js', 'build.json'].map((file) =>
      changedMs('dist', file),
    ),
  )
  // The bundle also has the code of packages.
  const tools = ['.ci/build.js', 'package.json', 'node_modules/.package-lock.json']
  if (tools.some((file) => changedMs(file) >= builtMs)) return false
  return ['src', 'workers', ...PACKAGED].every((folder) =>
    ['.', ...readdirSync(join(ROOT, folder), { recursive: true })].every(
      (path) => changedMs(folder, path) < builtMs,
    ),
  )
}

if (process.argv.includes('--if-older') && isCurrent()) process.exit()
await bundle()
await bundleClient()
describeBuild()
if (process.argv.includes('--types')) declarations()
