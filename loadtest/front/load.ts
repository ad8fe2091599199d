/** The load of the benchmark `front`: wrk or h2load if it is installed and supports the case, otherwise a generator of its own. */
import { execFile } from 'node:child_process'
import { mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Hits, Shot } from './load-child.ts'
import { canPin, forkPinned, isCommand, LOAD_CORE, nextMessage, stopProcess } from './pinned.ts'

const run = promisify(execFile)
const CHILD = fileURLToPath(new URL('./load-child.ts', import.meta.url))
const SCRIPT = fileURLToPath(new URL('./wrk.lua', import.meta.url))

export type Generator = 'wrk' | 'h2load' | 'own'

const PIN = canPin ? ['taskset', '-c', String(LOAD_CORE)] : []

export interface Load {
  fire(shot: Shot): Promise<Hits>
  /** Which generator runs that case. */
  generator(shot: Shot['case']): Generator
  stop(): Promise<void>
}

/** `ownOnly`: uses neither wrk nor h2load. */
export async function startLoad(ownOnly: boolean): Promise<Load> {
  const { child } = await forkPinned(LOAD_CORE, CHILD)
  const hasWrk = !ownOnly && isCommand('wrk')
  const hasH2load = !ownOnly && isCommand('h2load')
  const generator = (of: Shot['case']): Generator => {
    if (of.speaks === 'h2') return hasH2load ? 'h2load' : 'own'
    return hasWrk && of.speaks === 'http1' && of.uploadBytes === 0 && !of.closes ? 'wrk' : 'own'
  }
  return {
    generator,
    async fire(asked) {
      const shot = asked.case.isKnown ? await withVersion(asked) : asked
      if (generator(shot.case) === 'wrk') return fireWrk(shot)
      if (generator(shot.case) === 'h2load') return fireH2load(shot)
      child.send(shot)
      return nextMessage<Hits>(child)
    },
    stop: () => stopProcess(child),
  }
}

/** Names the version that the server sends, as a browser does that has it. */
async function withVersion(shot: Shot): Promise<Shot> {
  const { path, headers } = shot.case
  const response = await fetch(`http://127.0.0.1:${shot.port}${path}`)
  await response.arrayBuffer()
  const version = [
    `If-None-Match: ${response.headers.get('etag')}`,
    `If-Modified-Since: ${response.headers.get('last-modified')}`,
  ]
  return { ...shot, case: { ...shot.case, headers: [...headers, ...version] } }
}

function fireWrk({ case: of, port, ms }: Shot): Promise<Hits> {
  const scheme = of.listener === 'https' ? 'https' : 'http'
  const seconds = Math.max(1, Math.round(ms / 1_000))
  return wrk(`${scheme}://127.0.0.1:${port}${of.path}`, { ...of, seconds }, PIN)
}

async function fireH2load({ case: of, port, ms }: Shot): Promise<Hits> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'aries-h2load-'))
  const log = join(folder.path, 'requests')
  const lines = of.headers.flatMap((line) => ['-H', line])
  const load = [`-c${of.connections}`, `-m${of.streams}`, `-D${ms}ms`, `--log-file=${log}`]
  const url = `https://127.0.0.1:${port}${of.path}`
  const [file, ...args] = [...PIN, 'h2load', '-t1', ...load, ...lines, url]
  const { stdout } = await run(file, args)
  const result = /(\d+) succeeded, (\d+) failed/.exec(stdout)
  if (result === null) throw new Error(`h2load printed no result: ${stdout}`)
  // Each line of the log ends with the microseconds of a request.
  const latencies = Float64Array.from(
    readFileSync(log, 'latin1').match(/\d+$/gm) ?? [],
    Number,
  ).sort()
  const at = (q: number): number => (latencies[Math.ceil(q * latencies.length) - 1] ?? 0) / 1_000
  const [count, errors] = [Number(result[1]), Number(result[2])]
  return { count, errors, seconds: ms / 1_000, p50Ms: at(0.5), p99Ms: at(0.99) }
}

/** wrk takes whole seconds. `pin`: the command that binds it to a core. */
export async function wrk(
  url: string,
  asked: {
    readonly connections: number
    readonly seconds: number
    readonly method?: string
    readonly headers?: readonly string[]
  },
  pin: readonly string[] = [],
): Promise<Hits> {
  const { connections, seconds, method = 'GET', headers = [] } = asked
  const lines = headers.flatMap((line) => ['-H', line])
  const command = ['wrk', '-t1', `-c${connections}`, `-d${seconds}s`, '-s', SCRIPT, ...lines, url]
  const [file = '', ...args] = [...pin, ...command]
  const { stdout } = await run(file, args, { env: { ...process.env, METHOD: method } })
  const result = /^RESULT (.*)$/m.exec(stdout)
  if (result === null) throw new Error(`wrk printed no result: ${stdout}`)
  return JSON.parse(result[1]!) as Hits
}
