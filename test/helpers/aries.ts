/** The `aries` command as a process. */
import { type ChildProcess, spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'

export const MAIN = fileURLToPath(new URL('../../src/cli/bin.js', import.meta.url))

const SHORT_MEMORY = fileURLToPath(new URL('./short-memory.cjs', import.meta.url))
/** Whether all hosts seem short of memory, so that every sleeper is released. */
export const IS_MEMORY_SHORT = process.env['ARIES_TEST_SHORT_MEMORY'] === '1'
/** The options of a test that counts the sleepers of a node, or fills its heap by itself. */
export const NEEDS_FREE_MEMORY = { skip: IS_MEMORY_SHORT && 'needs a node with free memory' }
const PRELOAD = IS_MEMORY_SHORT && { NODE_OPTIONS: `--require ${JSON.stringify(SHORT_MEMORY)}` }

export interface Outcome {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

export interface RunOptions {
  readonly env?: Record<string, string>
  readonly cwd?: string
}

interface StartOptions extends RunOptions {
  readonly input?: string | undefined
  /** In a session of its own. */
  readonly detached?: boolean
}

/** The environment without what tap passes on to children. */
export function cleanEnv(env: Record<string, string> = {}): NodeJS.ProcessEnv {
  const { PATH, HOME, ARIES_WARM_UP } = process.env
  return { PATH, HOME, ARIES_WARM_UP, ...PRELOAD, ...env }
}

/** The environment of the test for a member, which heeds `ARIES_SOCKETS`, but gets no hooks of tap and no key. */
export function inheritedEnv(): NodeJS.ProcessEnv {
  const { NODE_OPTIONS: _hooks, ARIES_CLUSTER_KEY: _key, ...env } = process.env
  return { ...env, ...PRELOAD }
}

export interface RunningCommand {
  readonly child: ChildProcess
  readonly ended: Promise<Outcome>
  /** What it has printed so far. */
  readonly stdout: () => string
  readonly stderr: () => string
  readonly kill: (signal: NodeJS.Signals) => void
  /** Closes its standard output, as `head` does. */
  readonly stopReading: () => void
}

/** Starts `aries` as a process of its own, with `input` as its standard input, or without one. */
export function startAries(
  args: readonly string[],
  { cwd, env, input, detached }: StartOptions = {},
): RunningCommand {
  const child = spawn(process.execPath, [MAIN, ...args], {
    cwd,
    detached,
    env: cleanEnv(env),
    stdio: [input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
  })
  child.stdin?.on('error', () => {})
  child.stdin?.end(input)
  let stdout = ''
  let stderr = ''
  child.stdout?.on('data', (part) => {
    stdout += part
  })
  child.stderr?.on('data', (part) => {
    stderr += part
  })
  const ended = new Promise<Outcome>((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code) => resolve({ code, stdout, stderr }))
  })
  return {
    child,
    ended,
    stdout: () => stdout,
    stderr: () => stderr,
    kill: (signal) => child.kill(signal),
    stopReading: () => child.stdout?.destroy(),
  }
}

/** Runs `aries` as a process of its own and waits for its end. */
export function aries(args: readonly string[], options: RunOptions = {}): Promise<Outcome> {
  return startAries(args, options).ended
}
