/** Finds the commands that this machine cannot start, before anything tries to. */
import { projectFolderOf } from '../../config/find.ts'
import { listOf } from '../../config/routes.ts'
import { scheduledCommands } from '../../config/schedule-entries.ts'
import type { Config } from '../../config/schema.ts'
import { programProblem } from '../../programs/launch.ts'
import { commandEnvironment } from './environment.ts'

/** One text with advice for each. `node`: only the commands that this node runs. */
export async function missingPrograms(config: Config, node?: string): Promise<string[]> {
  const problems: string[] = []
  const scheduled = Array.from(scheduledCommands(config), ([name, entry]) => {
    return { ...entry, name, cwd: projectFolderOf(config.file) }
  })
  for (const each of [...(config.commands?.values() ?? []), ...scheduled]) {
    const { name, command, cwd, pin } = each
    if (node !== undefined && pin && !listOf(pin).includes(node)) continue
    const problem = await programProblem(command, { cwd, env: commandEnvironment(config, each) })
    if (problem !== undefined) problems.push(`the command ${name} cannot start: ${problem}`)
  }
  return problems
}
