#!/usr/bin/env node
// Plain JavaScript that old versions of Node can parse, too. It finds a Node that is new enough
// (the current one, or the one pinned in node_modules) and starts the command with it.
import { createRequire } from 'node:module'

// An import of Node's modules would load all that their exports need.
const require = createRequire(import.meta.url)
const {
  existsSync,
  lstatSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  stat,
  statSync,
} = require('node:fs')
const { dirname, join, relative, resolve, sep } = require('node:path')
const { fileURLToPath, pathToFileURL } = require('node:url')

const WANTED = [26, 1]
const here = dirname(fileURLToPath(import.meta.url))
const built = join(here, '..', '..', 'dist', 'src', 'cli', 'main.js')
const main = runsBuilt() ? built : join(here, 'main.ts')

/** Built files start faster, and an installed package has nothing else. In the repository, newer sources run. */
function runsBuilt() {
  if (here.split(sep).includes('node_modules')) return true
  try {
    return !isNewer(join(here, '..'), statSync(built).mtimeMs)
  } catch {
    return false
  }
}

/** Whether something in the folder, or the folder itself, was changed after `sinceMs`. */
function isNewer(folder, sinceMs) {
  if (statSync(folder).mtimeMs > sinceMs) return true
  return readdirSync(folder, { withFileTypes: true }).some((each) => {
    // `join` would take longer than all the rest.
    const path = `${folder}/${each.name}`
    return each.isDirectory() ? isNewer(path, sinceMs) : statSync(path).mtimeMs > sinceMs
  })
}

function newEnough() {
  const [major, minor] = process.versions.node.split('.').map(Number)
  return major > WANTED[0] || (major === WANTED[0] && minor >= WANTED[1])
}

function pinnedNode() {
  try {
    const folder = dirname(require.resolve('node/package.json'))
    const file = join(folder, 'bin', process.platform === 'win32' ? 'node.exe' : 'node')
    return existsSync(file) ? file : undefined
  } catch {
    return undefined
  }
}

/** The path of `file` through the links that this script was started by. A restart follows them again. */
function throughLinks(file) {
  try {
    let script = process.argv[1]
    while (lstatSync(script).isSymbolicLink())
      script = resolve(dirname(script), readlinkSync(script))
    const path = resolve(dirname(script), relative(here, file))
    return realpathSync(path) === realpathSync(file) ? path : file
  } catch {
    return file
  }
}

function handOver(node) {
  // The IPC channel closes when this process is killed, which stops the command.
  const stdio = ['inherit', 'inherit', 'inherit', 'ipc']
  const { spawn } = require('node:child_process')
  const child = spawn(throughLinks(node), [throughLinks(main)].concat(process.argv.slice(2)), {
    stdio,
  })
  // Otherwise the signal would open a debugger in this process.
  process.on('SIGUSR1', () => {})
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR2']) {
    process.on(signal, () => child.kill(signal))
  }
  // npx runs this below a shell, which dies of SIGTERM without forwarding it.
  const parent = process.ppid
  const shell = setInterval(() => {
    if (process.env.npm_lifecycle_event && process.ppid !== parent) child.kill('SIGTERM')
  }, 200)
  shell.unref()
  child.on('exit', (code, signal) => {
    process.exit(code === null ? 128 + (signal === 'SIGINT' ? 2 : 15) : code)
  })
  child.on('error', (error) => {
    console.error(`aries: ${node} cannot be started: ${error.message}`)
    process.exit(1)
  })
}

/**
 * Caches compiled modules between starts, also for child processes: half of the CPU time of a start, for which a
 * failover waits. Enabled here, because modules that are imported earlier are not cached. Node checks their content.
 * `NODE_COMPILE_CACHE` sets another folder, `NODE_DISABLE_COMPILE_CACHE=1` disables the cache.
 */
function keepCompiledCode() {
  if (process.env.NODE_COMPILE_CACHE !== undefined) return
  const { enableCompileCache } = require('node:module')
  // Next to the code, writable only for its owner. In `/tmp`, other users could plant files.
  const folder = join(here, '..', '..', 'node_modules', '.cache', 'aries')
  if (enableCompileCache(folder).directory !== undefined) process.env.NODE_COMPILE_CACHE = folder
}

/** Threads of libuv. DNS lookups may use half: of Node's 4, two names without answer would delay all others. */
const FRONT_THREADS = 32

// Node reads the variable when it starts the pool, which is before any command runs.
const isFront = ['front', 'proxy'].includes(process.argv[2])
if (isFront && !process.env.UV_THREADPOOL_SIZE) process.env.UV_THREADPOOL_SIZE = FRONT_THREADS
// `aries dev` needs fewer threads. The call starts the pool, so that child processes do not inherit the variable.
if (process.argv[2] === 'dev' && !process.env.UV_THREADPOOL_SIZE) {
  process.env.UV_THREADPOOL_SIZE = 8
  stat(here, () => {})
  delete process.env.UV_THREADPOOL_SIZE
}

if (newEnough()) {
  keepCompiledCode()
  void import(pathToFileURL(main).href)
} else {
  const node = pinnedNode()
  if (node === undefined) {
    const how = here.split(sep).includes('node_modules')
      ? 'run `npm install node@26` in your project'
      : `run \`npm ci\` in ${join(here, '..', '..')}`
    console.error(
      `aries: needs Node.js ${WANTED.join('.')} or newer; this is ${process.versions.node}.\n` +
        `  Install a newer version, or ${how}, which installs one.`,
    )
    process.exit(1)
  } else {
    handOver(node)
  }
}
