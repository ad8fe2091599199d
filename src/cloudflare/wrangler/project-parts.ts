/** The classes, schedules and limits that a project gives a configuration. */
import { join } from 'node:path'
import { checkedRule, nextTimeMs } from '../../base/alarm-rule.ts'
import { toAriesError } from '../../base/errors.ts'
import { isClassName } from '../../base/identity.ts'
import { EncodingError, GARBLED_MESSAGE, readTextSync } from '../../base/text.ts'
import { ENTRY_CLASS } from '../../config/project.ts'
import type { ProjectParts, ProjectSource } from '../../config/project-platform.ts'
import type { Schedule } from '../../config/schema.ts'
import { formatFile, type Problems } from '../../config/text/problems.ts'
import { cronRule } from './crons.ts'
import { readProject } from './read-project.ts'
import { CRON_KEY, STORE_CLASSES, storeClasses } from './stores.ts'

const MIB = 1024 * 1024
/** Projects call language models and other slow services. */
const TIMEOUT_MS = 100_000

/** Cloudflare's limits. */
const LIMITS = {
  defaults: {
    front: { headBytesMax: 128 * 1024 },
    host: { requestTimeoutMs: TIMEOUT_MS, bodyBytesMax: 100 * MIB, messageBytesMax: 32 * MIB },
    // More than the 128 MB of Cloudflare: here the copies that bindings make count, too.
    pool: { taskTimeoutMs: TIMEOUT_MS, taskMemoryMb: 1024 },
  },
  classDefaults: { sqlBytesMax: 10 * 1024 * MIB },
} satisfies Partial<ProjectParts>

export function readParts(
  { file, env, otherClasses, isStored }: ProjectSource,
  problems: Problems,
): ProjectParts | undefined {
  const project = readProject(file, env, problems)
  if (project === undefined) return undefined
  if (project.assets && !isStored) checkIgnoreFile(project.assets.directory, problems)
  const classes: string[] = []
  for (const [name, exported] of Object.entries(project.classes)) {
    const words = nameProblem(name, otherClasses)
    if (words) problems.addAt(project.file, undefined, `the class ${exported} ${words}`)
    else classes.push(name)
  }
  classes.push(...storeClasses(project.stores))
  if (project.bundle.main !== undefined) classes.push(ENTRY_CLASS)
  const crons = cronSchedules(project.file, project.stores.crons, problems)
  const schedules = new Map(crons.length > 0 ? [[STORE_CLASSES.cron, crons]] : [])
  return { project, classes, schedules, ...LIMITS }
}

/** A garbled pattern might not hide its files. */
function checkIgnoreFile(directory: string, problems: Problems): void {
  try {
    readTextSync(join(directory, '.assetsignore'), 'lines')
  } catch (error) {
    if (error instanceof EncodingError) problems.addAt(error.file, error.position, GARBLED_MESSAGE)
  }
}

function nameProblem(name: string, classes: ReadonlyMap<string, string>): string | undefined {
  if (!isClassName(name)) return 'needs a name of letters, digits, - and _'
  const other = classes.get(name)
  return (
    other && `has the name of another class: ${formatFile(other)}; rename one of the two classes`
  )
}

/** Adds a problem for each cron trigger that never fires. */
export function cronSchedules(
  file: string,
  crons: readonly string[],
  problems: Problems,
): Schedule[] {
  return crons.flatMap((cron) => {
    try {
      const rule = cronRule(cron)
      const nowMs = Date.now()
      if (nextTimeMs(checkedRule(rule), nowMs, nowMs) !== null) {
        return [{ name: cron, key: CRON_KEY, rule }]
      }
      problems.addAt(
        file,
        undefined,
        `the cron trigger "${cron}" never fires, because no date matches it`,
      )
    } catch (error) {
      problems.addAt(file, undefined, `the cron trigger "${cron}": ${toAriesError(error).message}`)
    }
    return []
  })
}
