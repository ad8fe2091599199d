import { existsSync, readlinkSync } from 'node:fs'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The folder of the running code: `src/`, or `dist/src/` with the bundles. */
const SOURCES = new URL(import.meta.url.replace(/(.*\/src\/).*/, '$1'))
const ENDING = extname(fileURLToPath(import.meta.url))

/** The URL of a module below `src/` that runs by itself. `.ci/build.js` finds entry points by these calls. */
export function entryUrl(path: string): URL {
  return new URL(path.replace(/\.ts$/, ENDING), SOURCES)
}

export function isOwnModule(url: string): boolean {
  return url.startsWith(SOURCES.href)
}

/**
 * V8 copies live objects between two semi-spaces. By default they grow to twice this size, never shrink, and cause
 * longer pauses. With half the default, while 1 MB of state moves, the p99 of other workers rises by 8 %, not 40 %,
 * and a front that accepts new connections has a p99 of 11 ms, not 20 ms.
 */
export const SEMI_SPACE_MB = 16
export const YOUNG_GENERATION_MB = 3 * SEMI_SPACE_MB

/**
 * For the processes of `aries dev`. Helper threads would cost CPU while all start, and `collectAtRest` replaces
 * the memory reducer. Most other flags make V8 reject the compiled code that Node brings for its own modules, which costs
 * each process and thread about 60 ms. `test/build.test.ts` checks that.
 */
export const DEV_V8_FLAGS = ['--single-threaded-gc', '--v8-pool-size=1', '--no-memory-reducer']

const RUNNING_PROGRAM = '/proc/self/exe'
/** Linux adds the suffix in a child of `runningNode`. Authors and jobs need a path that they can start. */
const NODE_PATH = process.execPath.replace(/ \(deleted\)$/, '')
process.execPath = NODE_PATH

/**
 * The Node of this process, even if an upgrade has replaced or removed its file. A child with a channel in V8's format
 * needs it, because an older V8 cannot read the messages of a newer one. Only Linux keeps the file within reach.
 */
export function runningNode(): string {
  try {
    return readlinkSync(RUNNING_PROGRAM) === NODE_PATH ? process.execPath : RUNNING_PROGRAM
  } catch {
    return process.execPath
  }
}

/** Does nothing if the parent has exited. */
export function sendToParent(message: object): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {})
}

/** The IPC channel to the parent, for a `Port`. */
export const PARENT = { postMessage: sendToParent }

/** Ends this process from any thread. A normal exit waits for blocked threads, and spends CPU on tearing down heaps. */
export function killSelf(): void {
  process.kill(process.pid, 'SIGKILL')
}

/** Exits although a thread waits for a file system. `process.exit` alone would wait for it, but `execve` ends all threads. */
export function exitDespiteThreads(code?: number): never {
  process.once('exit', (last) => {
    const node = runningNode()
    // Node may need variables to find its libraries, but must not load those of `--require`.
    const env = { ...process.env, NODE_OPTIONS: '' }
    if (existsSync(node)) process.execve?.(node, [node, '-e', `process.exit(${last})`], env)
  })
  return process.exit(code ?? process.exitCode)
}

/** Exits with the parent. This needs the event loop of the main thread. */
export function dieWithParent(): void {
  process.once('disconnect', killSelf)
  // The parent may have ended while the modules were loaded.
  if (process.send && !process.connected) killSelf()
}
