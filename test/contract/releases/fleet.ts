/** Machines that accept releases, each a folder with members on loopback, and the project that is pushed to them. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  cleanEnv,
  MAIN,
  type Outcome,
  type RunningCommand,
  startAries,
} from '../../helpers/aries.ts'
import { exitOf, signalTree } from '../../helpers/exit.ts'
import { leash } from '../../helpers/leash.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'

export const KEY = 'the key of the machines that get releases'
export const PATIENCE_MS = 180_000
export const MACHINE_CONFIG = `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n`

export interface Pushed {
  readonly release: string
  readonly outcome: string
  readonly kind: string
  readonly by: string
  readonly commit?: string
  readonly isCurrent: boolean
}

export class Fleet {
  readonly root = realpathSync(mkdtempSync(join(tmpdir(), 'aries-fleet-')))
  readonly project = join(this.root, 'project')
  /** What the members have printed. */
  log = ''
  readonly #members = new Map<string, ChildProcess>()

  constructor(t: Teardown & { passing(): boolean; comment(text: string): void }) {
    t.teardown(async () => {
      await this.cutPower()
      if (!t.passing()) t.comment(this.log.slice(-20_000))
      execFileSync('chmod', ['-R', 'u+w', this.root])
      rmSync(this.root, { recursive: true, force: true })
    })
  }

  write(files: Files): void {
    writeFiles(this.project, files)
  }

  /** Writes into the folder of the machine's own configuration. */
  setUp(machine: string, files: Files): void {
    writeFiles(join(this.root, machine, 'etc'), { 'aries.yaml': MACHINE_CONFIG, ...files })
  }

  pathOn(machine: string, ...parts: string[]): string {
    return join(this.root, machine, 'var', ...parts)
  }

  releasesOn(machine: string): string[] {
    return readdirSync(this.pathOn(machine, 'releases')).filter((name) =>
      /^[\da-f]{16}$/.test(name),
    )
  }

  /** An id that begins with `f` is that of a front. Resolves when the admin port responds. */
  async start(
    machine: string,
    id: string,
    admin: number | string,
    env: Record<string, string> = {},
    wrapper: readonly string[] = [],
    flags: readonly string[] = [],
  ): Promise<void> {
    // After a failed step, the member may still run. It would be forgotten, and keep the test from ending.
    await this.cutPower(id)
    const role = id.startsWith('f') ? 'front' : 'node'
    const [command, ...args] = [...wrapper, process.execPath, MAIN, role, '--id', id, ...flags]
    const child = spawn(command!, args, {
      cwd: join(this.root, machine, 'etc'),
      env: cleanEnv({ ARIES_CLUSTER_KEY: KEY, ARIES_WARM_UP: 'off', ...env }),
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    leash(child)
    this.#members.set(id, child)
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (text) => {
        this.log += text
      })
    }
    const hasEnded = (): boolean => child.exitCode !== null
    await until(`${id} responds`, () => hasEnded() || isOk(admin, '/healthz'), PATIENCE_MS)
    if (hasEnded()) throw new Error(`${id} has ended: ${this.log.slice(-2_000)}`)
  }

  /** Kills the members with all their processes. Default: all members. */
  async cutPower(...ids: string[]): Promise<void> {
    const dying = [...this.#members].filter(([id]) => ids.length === 0 || ids.includes(id))
    for (const [id, child] of dying) {
      this.#members.delete(id)
      if (child.exitCode === null && child.signalCode === null) signalTree(child.pid!, 'SIGKILL')
    }
    await Promise.all(dying.map(([, child]) => exitOf(child)))
  }

  /** Signals only the main process of the member. */
  signal(id: string, signal: NodeJS.Signals): void {
    this.#members.get(id)!.kill(signal)
  }

  begin(...args: string[]): RunningCommand {
    return startAries(args, { cwd: this.project, env: { ARIES_CLUSTER_KEY: KEY } })
  }

  aries(...args: string[]): Promise<Outcome> {
    return this.begin(...args).ended
  }

  /** Pushes without a trial, and resolves with the name of the release. Rejects if the push fails. */
  async push(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.aries('push', '--trial', '0', '--json', ...args)
    if (code !== 0) throw new Error(`the push has failed: ${stdout}${stderr}`)
    return JSON.parse(stdout).release
  }

  /** The newest first. */
  async history(): Promise<Pushed[]> {
    return JSON.parse((await this.aries('releases', '--json')).stdout)
  }
}

/** `at`: a port of loopback, or `host:port`. */
export async function isOk(at: number | string, path: string): Promise<boolean> {
  const response = await fetch(`http://${typeof at === 'number' ? `127.0.0.1:${at}` : at}${path}`)
  await response.arrayBuffer()
  return response.ok
}

/** The body of a good response, or else its status. */
export async function get(port: number, path: string, host = '127.0.0.1'): Promise<string> {
  const response = await fetch(`http://${host}:${port}${path}`)
  const text = await response.text()
  return response.ok ? text : String(response.status)
}

/** Requests the paths again and again. The returned function stops that, and resolves with all different answers. */
export function watch(
  port: number,
  paths: readonly string[],
  pauseMs = 50,
  host?: string,
): () => Promise<string[]> {
  const answers = new Set<string>()
  let isOver = false
  const clients = paths.map(async (path) => {
    while (!isOver) {
      answers.add(await get(port, path, host).catch(() => 'no response'))
      // A step that fails never stops its clients.
      await sleep(pauseMs, undefined, { ref: false })
    }
  })
  return async () => {
    isOver = true
    await Promise.all(clients)
    return [...answers].sort()
  }
}
