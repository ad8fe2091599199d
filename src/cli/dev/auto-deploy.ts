/** `aries dev` deploys changed code automatically and reports the result. */
import { isDeepStrictEqual } from 'node:util'
import { count } from '../../admin/text.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { formatFile } from '../../config/text/problems.ts'
import { remark } from '../terminal/output.ts'
import { CodeWatch } from './code-watch.ts'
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
  #config: Config | undefined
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
      for (const file of files) this.#pending.add(file)
      void this.#run()
    })
  }

  /** Deploys the project if it is new or its settings have changed. */
  set(config: Config): Promise<void> {
    const before = this.#config
    this.#config = config
    if (before && config.project && !isDeepStrictEqual(before.project, config.project)) {
      this.#pending.add(config.project.file)
      void this.#run()
    }
    return this.#follow(config)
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
      try {
        hasFailed = (await this.#isBuilt(changed)) && !(await this.#deploy())
      } catch (error) {
        if (!this.#closed) this.#print(`not deployed: ${toAriesError(error).message}`)
      }
      // Saving a file again repeats a failed deploy, for example after `npm install`. A build command would repeat it
      // endlessly, because it may write watched files.
      this.#watch.countsEverySave = hasFailed && !this.#config?.project?.build
    }
    this.#running = false
  }

  #follow(config: Config): Promise<void> {
    const { project } = config
    if (!project) return this.#watch.set(config)
    const { main } = project.bundle
    const files = [...this.#build.sources, ...(main ? [main] : [])]
    return this.#watch.set(config, { files, folders: project.build?.watched ?? [] })
  }

  /** Builds the project, if there is one. Returns whether the nodes have to load changed code. */
  async #isBuilt(changed: ReadonlySet<string>): Promise<boolean> {
    const config = this.#config!
    const { project } = config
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
