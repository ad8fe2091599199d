/** Builds the project of `aries dev` once for all its nodes. */
import { renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ensureFolder } from '../../base/files.ts'
import { shellWord } from '../../base/shell-word.ts'
import { projectFolderOf } from '../../config/find.ts'
import type { Project } from '../../config/project.ts'
import type { Config } from '../../config/schema.ts'
import { Problems } from '../../config/text/problems.ts'
import { failingModule, failureFile, SHARED_BUNDLE } from '../../node/processes/project-module.ts'
import { buildProject, mustBuild } from '../deploy/build-project.ts'

export class ProjectBuild {
  readonly #print: (line: string) => void
  readonly #file: string
  readonly #closing = new AbortController()
  #text: string | undefined
  #sources: readonly string[] = []

  /** Members that start after this wait for the first build. */
  constructor(tell: (line: string) => void, folder: string) {
    this.#print = tell
    ensureFolder(folder)
    this.#file = join(folder, 'project.js')
    rmSync(this.#file, { force: true })
    rmSync(failureFile(this.#file), { force: true })
    process.env[SHARED_BUNDLE] = this.#file
  }

  get sources(): readonly string[] {
    return this.#sources
  }

  /** Builds the project and reports errors and warnings. `unchanged`: the result is the same as before. */
  async run(project: Project): Promise<'built' | 'unchanged' | 'failed'> {
    const problems = new Problems(project.file)
    const bundle = await buildProject(project, problems, this.#closing.signal)
    if (this.#closing.signal.aborted) return 'failed'
    for (const line of problems.lines) this.#print(`error: ${line}`)
    if (!bundle) {
      // After a successful build, nodes keep their code, and `aries deploy` fails. Before one, they answer all
      // requests with the reason.
      const failing = failingModule(problems)
      this.#write(failing, this.#text === undefined ? this.#file : failureFile(this.#file))
      return 'failed'
    }
    rmSync(failureFile(this.#file), { force: true })
    this.#sources = bundle.files
    for (const warning of bundle.warnings) this.#print(`warning: ${warning}`)
    if (bundle.text === this.#text) return 'unchanged'
    this.#text = bundle.text
    this.#write(bundle.text)
    return 'built'
  }

  /** Runs the commands with which a push begins. Throws if one fails. */
  async prepare({ file, push: { build, before }, dev }: Config, isStart: boolean): Promise<void> {
    const folder = projectFolderOf(file)
    const { signal } = this.#closing
    if (build) await mustBuild({ command: build, folder }, signal)
    if (!isStart || !dev.before || !before) return
    const command = typeof before === 'string' ? before : before.map(shellWord).join(' ')
    // A list has the values of its variables, so only its program is named.
    const shown = typeof before === 'string' ? before : before[0]!
    await mustBuild({ command, folder, label: 'push.before', shown }, signal)
  }

  close(): void {
    this.#closing.abort()
  }

  #write(text: string, file = this.#file): void {
    writeFileSync(`${file}.new`, text)
    renameSync(`${file}.new`, file)
  }
}
