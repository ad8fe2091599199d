/** `aries dev` deploys changed code automatically and reports the result. */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { count } from '../../admin/text.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { formatFile } from '../../config/text/problems.ts'
import { remark } from '../terminal/output.ts'
import { CodeWatch } from './code-watch.ts'
import { CommandSources } from './command-sources.ts'
import { OwnWrites } from './own-writes.ts'
import type { ProjectBuild } from './project-build.ts'

interface AdminMember {
  /** host:port of its admin API. */
  readonly admin: string
  /** The configuration file, which contains the cluster key. */
  readonly config: string
}

export class AutoDeploy {
  readonly #print: (line: string) => void
  readonly #member: AdminMember
  readonly #watch: CodeWatch
  readonly #build: ProjectBuild
  readonly #ownWrites = new OwnWrites()
  readonly #beganMs = Date.now()
  /** Changed files that have to rest before they count. */
  readonly #resting = new Map<string, NodeJS.Timeout>()
  readonly #looping = new Set<string>()
  #config: Config | undefined
  #commands: CommandSources | undefined
  /** Files that changed since the last deploy started. */
  #pending = new Set<string>()
  /** Changes wait for the running deploy, and at first for `start`. */
  #running = true
  #closed = false

  constructor(tell: (line: string) => void, member: AdminMember, build: ProjectBuild) {
    this.#print = tell
    this.#member = member
    this.#build = build
    this.#watch = new CodeWatch((files) => {
      for (const file of files) this.#onChange(file)
      void this.#run()
    })
  }

  /** Deploys the project if it is new or its settings have changed. */
  set(config: Config): Promise<void> {
    const before = this.#config
    this.#config = config
    this.#commands = CommandSources.of(config)
    if (before && config.project && !isDeepStrictEqual(before.project, config.project)) {
      this.#pending.add(config.project.file)
      void this.#run()
    }
    return this.#follow(config)
  }

  /** The first copies of the commands have started or failed. */
  async haveStarted(): Promise<void> {
    this.#ownWrites.ready(Date.now())
    if (!this.#commands) return
    // The watch reports no file that has kept its content, or that was written before the watch first read it.
    for (const file of await this.#watch.flush()) {
      const atMs = changeTimeOf(file)
      if (atMs > this.#beganMs)
        this.#ownWrites.judge(file, atMs, this.#commands?.isBuilt(file) === true)
    }
  }

  /** The cluster is ready. Deploys what has changed since the first `set`. */
  start(): void {
    this.#running = false
    void this.#run()
  }

  close(): void {
    this.#closed = true
    this.#watch.close()
  }

  #onChange(file: string): void {
    clearTimeout(this.#resting.get(file))
    const mayBeOwn = this.#config?.commands?.size && !this.#watch.isImported(file)
    const isBuilt = this.#commands?.isBuilt(file) === true
    const verdict = mayBeOwn ? this.#ownWrites.judge(file, changeTimeOf(file), isBuilt) : 0
    if (verdict === 0) this.#pending.add(file)
    else if (typeof verdict === 'number') {
      const deploy = (): void => {
        this.#pending.add(file)
        void this.#run()
      }
      this.#resting.set(file, setTimeout(deploy, verdict).unref())
    } else if (verdict === 'looping' && !this.#looping.has(file)) {
      this.#looping.add(file)
      this.#print(
        `${formatFile(file)} changes after each restart, so such changes do not count; if the program writes it, list it in .gitignore`,
      )
    }
  }

  /** Runs one deploy at a time. Later changes are deployed after it. */
  async #run(): Promise<void> {
    if (this.#running) return
    this.#running = true
    while (this.#pending.size > 0 && !this.#closed) {
      const changed = this.#pending
      const files = [...changed].map(formatFile)
      this.#pending = new Set()
      const more = files.length > 1 ? ` and ${files.length - 1} more` : ''
      this.#print(`${files[0]}${more} changed, deploying`)
      let hasFailed = true
      this.#ownWrites.restarting(changed, Date.now())
      try {
        hasFailed = (await this.#isBuilt(changed)) && !(await this.#deploy())
      } catch (error) {
        if (!this.#closed) this.#print(`not deployed: ${toAriesError(error).message}`)
      }
      this.#ownWrites.ready(Date.now())
      // Saving a file again repeats a failed deploy, for example after `npm install`. A build command would repeat it
      // endlessly, because it may write watched files.
      this.#watch.countsEverySave = hasFailed && !this.#config?.project?.build
    }
    this.#running = false
  }

  #follow(config: Config): Promise<void> {
    const { project } = config
    const commands = this.#commands
    if (!project) return this.#watch.set(config, { files: [], folders: [], commands })
    const { main } = project.bundle
    const files = [...this.#build.sources, ...(main ? [main] : [])]
    return this.#watch.set(config, { files, folders: project.build?.watched ?? [], commands })
  }

  /** Builds the project, if there is one. Returns whether the nodes have to load changed code. */
  async #isBuilt(changed: ReadonlySet<string>): Promise<boolean> {
    const config = this.#config!
    const { project } = config
    const isOutput = (file: string): boolean => this.#commands?.isBuilt(file) === true
    if (config.push.build && this.#commands && ![...changed].every(isOutput)) {
      await this.#build.prepare(config, false)
      await this.#watch.flush()
      // This deploy takes the output along. A source that was saved meanwhile needs another.
      for (const file of this.#pending) if (isOutput(file)) this.#pending.delete(file)
    }
    if (!project) return true
    const built = await this.#build.run(project)
    // A build command may have written files that are watched. An unchanged result means that they are up to date.
    if (built === 'unchanged' && project.build) await this.#watch.forget()
    await this.#follow(config)
    if (built === 'failed') throw new Error('the project cannot be built')
    const folders = project.build?.watched ?? []
    const isOfBundle = (file: string): boolean =>
      this.#build.sources.includes(file) || folders.some((folder) => file.startsWith(`${folder}/`))
    if (built === 'built' || ![...changed].every(isOfBundle)) return true
    this.#print('not deployed: the project is the same as before')
    return false
  }

  /** Returns whether all nodes run the new code. */
  async #deploy(): Promise<boolean> {
    const { withClient } = await import('../admin/client.ts')
    const { nodesInOrder } = await import('../admin/node-order.ts')
    const { reportLines } = await import('../../node/deploy/texts.ts')
    const { beginRun, watchRun } = await import('../../node/deploy/watch.ts')
    return withClient(this.#member, async (client) => {
      const nodes = await nodesInOrder(client, undefined)
      if (nodes.length === 0) return true
      const watch = { say: remark }
      const begun = await beginRun(client, { nodes, durationMs: 0, pace: 'prompt' }, watch)
      const { reports = [] } = await watchRun(client, begun, watch)
      const failed = reports.filter(({ failure }) => failure !== null)
      this.#print(reportLines(failed)[0] ?? `deployed on ${count(reports.length, 'node')}`)
      return failed.length === 0
    })
  }
}

/** A file that is moved into place keeps its `mtime`, which may be old. The deletion of a file changes its folder. */
function changeTimeOf(file: string): number {
  try {
    return statSync(file).ctimeMs
  } catch {
    return changeTimeOf(dirname(file))
  }
}
