/** The processes of `aries dev`: starts them, waits until they are ready, reports on them, and stops them in order. */
import { closeSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type Address, formatAddress } from '../../base/address.ts'
import { entryUrl } from '../../base/child-process.ts'
import { AriesError } from '../../base/errors.ts'
import { ensureFolder, openTemporary } from '../../base/files.ts'
import { connectProblem } from '../../base/listen.ts'
import type { ClusterMap, Config } from '../../config/schema.ts'
import { formatFile } from '../../config/text/problems.ts'
import type { GivenConfig } from '../members/given-config.ts'
import { EXIT } from '../terminal/output.ts'
import { ariesCommand, UPSTREAMS_ID } from './banner.ts'
import { type ChildHandlers, DevChild } from './child.ts'
import { FrontRun } from './front-run.ts'
import { ProcessRun, type Run } from './process-run.ts'
import { unreadiness } from './readiness.ts'
import { Repeats } from './repeats.ts'

const READY_POLL_MS = 100
const READY_TIMEOUT_MS = 30_000
const PRINT_WAITING_MS = 2_000
const PROBE_TIMEOUT_MS = 1_000
/** Time for fronts to finish their requests. After it, the nodes stop as well. */
const FRONTS_STOP_MS = 2_500
const ALL_STOP_MS = 4_300

interface DevClusterInit {
  readonly config: Config
  /** See `LoadOptions`. */
  readonly fingerprints: ReadonlyMap<string, string>
  readonly upstreams: readonly Address[]
  /** Overrides the map file that the configuration names. */
  readonly mapFile?: string
  readonly logFolder: string
  readonly restart: boolean
}

export class DevCluster {
  readonly #config: Config
  readonly #fronts: DevChild[]
  readonly #nodes: DevChild[]
  readonly #others: DevChild[]
  readonly #probes = new Map<string, () => Promise<string | undefined>>()
  readonly #print: (line: string) => void
  readonly #restart: boolean
  readonly #warnings = new Repeats((line) => {
    if (!this.#stopping) this.#print(line)
  })
  /** Why members are not ready, as of the last check. */
  readonly #notReady = new Map<string, string>()
  /** The code image for the nodes, while they are started for the first time. A node that starts again reads the disk. */
  #code: number | undefined
  #started = false
  #stopping = false
  #current: GivenConfig

  constructor(tell: (line: string) => void, init: DevClusterInit) {
    const { config } = init
    this.#config = config
    this.#current = { config, fingerprints: init.fingerprints }
    this.#print = tell
    this.#restart = init.restart
    ensureFolder(init.logFolder)
    this.#fronts = config.map.fronts.map((front) => this.#member('front', front, init))
    this.#nodes = config.map.nodes.map((node) => this.#member('node', node, init))
    this.#others =
      init.upstreams.length === 0 ? this.#nodes : [this.#upstreams(init), ...this.#nodes]
  }

  get children(): readonly DevChild[] {
    return [...this.#fronts, ...this.#others]
  }

  get pids(): ReadonlyMap<string, number | undefined> {
    return new Map(this.children.map(({ id, pid }) => [id, pid]))
  }

  /** Starts all processes and waits until they are ready. Throws if one fails, after stopping the others. */
  async start(): Promise<void> {
    const { children } = this
    this.#print(`starting ${children.map(({ id }) => id).join(', ')}`)
    // Other processes start first, so that they load their code while this process loads that of its front.
    this.#startOthers()
    for (const front of this.#fronts) front.start()
    const timer = setInterval(() => this.#printWaiting(), PRINT_WAITING_MS)
    try {
      await Promise.all(this.children.map((child) => this.#waitReady(child, true)))
      this.#started = true
    } catch (error) {
      await this.stop()
      throw error
    } finally {
      clearInterval(timer)
    }
  }

  #startOthers(): void {
    try {
      this.#code = openTemporary('ax+')
    } catch {
      // Each node tries it too, and says why it fails.
    }
    for (const child of this.#others) child.start()
    if (this.#code !== undefined) closeSync(this.#code)
    this.#code = undefined
  }

  #printWaiting(): void {
    const waiting = Array.from(this.#notReady, ([id, why]) => `${id} (${why})`)
    if (waiting.length > 0) this.#print(`not ready yet: ${waiting.join(', ')}`)
  }

  reloadFiles(): void {
    for (const member of [...this.#fronts, ...this.#nodes]) member.send({ type: 'files' })
  }

  /** Updates the map. The end of a node that was removed from it is not reported as a crash. */
  setConfig(config: Config): void {
    const before = new Set(this.#current.config.map.nodes.map((node) => node.id))
    // Members that start later must check the files for changes, so they get no fingerprints.
    this.#current = { config, fingerprints: new Map() }
    for (const { id } of config.map.nodes) {
      if (!before.has(id))
        this.#print(
          `${id} is in the cluster file now; start it with: ${ariesCommand()} node --id ${id}`,
        )
    }
  }

  /** Stops all processes within 5 s, fronts first. */
  async stop(): Promise<void> {
    this.#stopping = true
    const kill = setTimeout(() => this.kill(), ALL_STOP_MS)
    const fronts = Promise.all(this.#fronts.map((child) => child.stop()))
    await Promise.race([fronts, sleep(FRONTS_STOP_MS, undefined, { ref: false })])
    await Promise.all([fronts, ...this.#others.map((child) => child.stop())])
    clearTimeout(kill)
  }

  kill(): void {
    this.#stopping = true
    for (const child of this.children) child.kill()
  }

  #member(
    role: 'front' | 'node',
    { id, host, admin }: ClusterMap['fronts'][number],
    init: DevClusterInit,
  ): DevChild {
    this.#probes.set(id, () => unreadiness({ host, port: admin }, this.#current.config.keys))
    const main = fileURLToPath(entryUrl('cli/dev/member-main.ts'))
    const { mapFile } = init
    const map = mapFile === undefined ? [] : ['--map', mapFile]
    const args = [main, role, '--id', id, '--config', init.config.file, ...map]
    const isHere = id === init.config.map.fronts[0]?.id
    return this.#child(id, init, (logFile) => {
      const given = { id, args, logFile, config: this.#current, ...(mapFile && { mapFile }) }
      return isHere ? new FrontRun(given) : new ProcessRun({ ...given, code: this.#code })
    })
  }

  /** All demo upstreams share one process to save memory. */
  #upstreams(init: DevClusterInit): DevChild {
    const module = fileURLToPath(entryUrl('../workers/legacy.ts'))
    const { upstreams } = init
    this.#probes.set(UPSTREAMS_ID, async () => {
      const problems = upstreams.map((address) => connectProblem(address, PROBE_TIMEOUT_MS))
      return (await Promise.all(problems)).find((problem) => problem !== undefined)
    })
    const args = [module, ...upstreams.map(({ host, port }) => formatAddress(host, port))]
    return this.#child(UPSTREAMS_ID, init, (logFile) => new ProcessRun({ args, logFile }))
  }

  #child(id: string, { logFolder }: DevClusterInit, run: (logFile: string) => Run): DevChild {
    const logFile = join(logFolder, `${id}.log`)
    keepLast(logFile)
    return new DevChild(this.#handlers(), { id, logFile, run: () => run(logFile) })
  }

  #handlers(): ChildHandlers {
    return {
      tell: (child, line, isPrinted) => {
        if (isPrinted) this.#print(`${child.id}  ${line}`)
        else this.#warnings.add(child.id, line)
      },
      ended: (child, how, restartMs) => {
        const members = [...this.#fronts, ...this.#nodes]
        for (const member of members) member.send({ type: 'ended', id: child.id })
        if (!this.#isDeclared(child)) this.#print(`${child.id} left the cluster`)
        else this.#print(`${child.id} ${how}; ${nextOf(child, restartMs)}`)
      },
      restarted: (child) => {
        this.#waitReady(child, false).then(
          () => this.#print(`${child.id} is back (pid ${child.pid})`),
          () => {},
        )
      },
      mayRestart: (child) => this.#restart && this.#started && this.#isDeclared(child),
    }
  }

  #isDeclared(child: DevChild): boolean {
    const declaredBefore = this.#config.map.nodes.some(({ id }) => id === child.id)
    return !declaredBefore || this.#current.config.map.nodes.some(({ id }) => id === child.id)
  }

  /** `first`: an exit means that the process cannot run at all. Later exits are handled by the restart. */
  async #waitReady(child: DevChild, first: boolean): Promise<void> {
    // A node is ready when its first copies have started or failed.
    const commands = [...(this.#config.commands?.values() ?? [])]
    const copiesMs = Math.max(0, ...commands.map(({ startTimeoutMs }) => startTimeoutMs))
    const deadlineMs = performance.now() + READY_TIMEOUT_MS + copiesMs
    const probe = this.#probes.get(child.id)!
    for (;;) {
      const why = await probe()
      if (why === undefined && child.running) {
        this.#notReady.delete(child.id)
        return
      }
      this.#notReady.set(child.id, why ?? 'it has exited')
      if (this.#stopping || !child.running) throw neverReady(child, 'it exited')
      if (performance.now() > deadlineMs && first) throw neverReady(child, why ?? 'it exited')
      await sleep(READY_POLL_MS)
    }
  }
}

function nextOf(child: DevChild, restartMs: number | undefined): string {
  const log = `log: ${formatFile(child.logFile)}`
  if (restartMs === undefined) return `it is not started again (${log})`
  return `it is started again in ${restartMs / 1000} s (${log})`
}

function neverReady(child: DevChild, why: string): AriesError {
  const code = child.exitCode === EXIT.config ? 'ARIES_E_CONFIG' : 'ARIES_E_NODE_UNREACHABLE'
  const log = formatFile(child.logFile)
  return new AriesError(code, `${child.id} did not become ready: ${why}; see ${log}`)
}

function keepLast(file: string): void {
  try {
    renameSync(file, `${file}.1`)
  } catch {
    // There is no previous log.
  }
}
