/** The module that hosts and pools run for a project: its bundle with the present settings. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Project } from '../../config/project.ts'
import { loadPlatform } from '../../config/project-platform.ts'
import { Problems } from '../../config/text/problems.ts'
import type { ProjectModule } from '../../host/authors/code-image.ts'

/** Environment variable with the path of the bundle that all nodes of `aries dev` share. */
export const SHARED_BUNDLE = 'ARIES_DEV_BUNDLE'
const POLL_MS = 20

/** Path of a module that throws the reason if the newest sources cannot be bundled. */
export function failureFile(shared: string): string {
  return `${shared}.failed`
}

/** If bundling fails, the module throws the reason. `isDeploy`: also if an earlier bundle works. */
export async function moduleOfProject(
  project: Project,
  { isDeploy = false } = {},
): Promise<ProjectModule> {
  const platform = await loadPlatform()
  const moduleOf = async (text: string, files: readonly string[]): Promise<ProjectModule> => ({
    text: await platform.withSettings(text, project),
    bundle: { hash: await platform.hashOf(text, project), files },
  })
  const shared = process.env[SHARED_BUNDLE]
  if (shared) {
    const failure = failureFile(shared)
    if (isDeploy && existsSync(failure)) return { text: await readFile(failure, 'utf8') }
    return moduleOf(await written(shared), [])
  }
  const problems = new Problems(project.file)
  const bundle = await platform.bundle(project, problems)
  return bundle ? moduleOf(bundle.text, bundle.files) : { text: failingModule(problems) }
}

export function failingModule(problems: Problems): string {
  const words = JSON.stringify(problems.lines.join('; '))
  // Without a stack, which would point into this generated module.
  return `throw Object.assign(new Error(${words}), { stack: '' })`
}

/** Waits for the file: nodes may start before `aries dev` has bundled the project. */
async function written(file: string): Promise<string> {
  for (;;) {
    try {
      return await readFile(file, 'utf8')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      await sleep(POLL_MS)
    }
  }
}
