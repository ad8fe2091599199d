/** The clients of a case in a process that can be paused: h2load if it supports the case, otherwise `load-child.ts`. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { until } from '../../test/helpers/until.ts'
import type { Case } from './cases.ts'
import { isCommand, LOAD_CORE, spawnPinned } from './pinned.ts'

const CHILD = fileURLToPath(new URL('./load-child.ts', import.meta.url))
/** A load ends by itself if its benchmark was killed. */
const SECONDS_MAX = 1_800

export interface Shot {
  readonly case: Case
  readonly port: number
  /** Only h2load heeds it. */
  readonly host: string
  /** The file to which a line is appended for each request, with the status between two tabs. */
  readonly log: string
}

export function requireH2load(): void {
  if (!isCommand('h2load')) throw new Error('h2load is missing: apt-get install nghttp2-client')
}

export class Load {
  readonly #folder = mkdtempSync(join(tmpdir(), 'aries-load-'))
  readonly #log = join(this.#folder, 'requests')
  readonly #child: ChildProcess
  readonly #exited: Promise<unknown>

  private constructor(of: Case, port: number, host: string) {
    const shot = { case: of, port, host, log: this.#log }
    writeFileSync(shot.log, '')
    const isOwn = of.closes || of.speaks === 'websocket' || of.speaks === 'echo'
    const command = isOwn ? [process.execPath, CHILD, JSON.stringify(shot)] : h2load(shot)
    this.#child = spawnPinned(LOAD_CORE, command, isOwn)
    this.#exited = once(this.#child, 'exit')
  }

  /** Resolves with a paused load, after its first request has ended. */
  static async start(of: Case, port: number, host = '127.0.0.1'): Promise<Load> {
    const load = new Load(of.isKnown ? await withVersion(of, port) : of, port, host)
    const hasBegun = (): boolean => readFileSync(load.#log).length > 0 || load.#hasEnded
    await until(`the first request of "${of.name}"`, hasBegun)
    load.pause()
    return load
  }

  get #hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null
  }

  pause(): void {
    this.#child.kill('SIGSTOP')
  }

  resume(): void {
    this.#child.kill('SIGCONT')
  }

  /** Counts the requests since the last call. The load must be paused. h2load ends when it has lost its connections. */
  take(): { count: number; errors: number } {
    const log = readFileSync(this.#log, 'latin1')
    truncateSync(this.#log)
    const count = log.match(/\t(?:200|304)\t/g)?.length ?? 0
    return { count, errors: log.split('\n').length - 1 - count + Number(this.#hasEnded) }
  }

  async stop(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#exited
    rmSync(this.#folder, { recursive: true })
  }
}

function h2load({ case: of, port, host, log }: Shot): string[] {
  const body = `${log}.body`
  writeFileSync(body, 'x'.repeat(of.uploadBytes))
  return [
    'h2load',
    `--duration=${SECONDS_MAX}`,
    `--clients=${of.connections}`,
    of.speaks === 'h2' ? `--max-concurrent-streams=${of.streams}` : '--h1',
    ...(of.uploadBytes > 0 ? [`--data=${body}`] : []),
    ...of.headers.map((line) => `--header=${line}`),
    '--tls13-ciphers=TLS_AES_128_GCM_SHA256',
    `--log-file=${log}`,
    `${of.listener}://${host}:${port}${of.path}`,
  ]
}

/** Names the version that the server sends, as a browser does that has it. */
async function withVersion(of: Case, port: number): Promise<Case> {
  const response = await fetch(`http://127.0.0.1:${port}${of.path}`)
  await response.arrayBuffer()
  const version = [
    `If-None-Match: ${response.headers.get('etag')}`,
    `If-Modified-Since: ${response.headers.get('last-modified')}`,
  ]
  return { ...of, headers: [...of.headers, ...version] }
}
