import { parentPort, workerData } from 'node:worker_threads'
import { toAriesError } from '../../base/errors.ts'
import { readApplication } from '../../host/authors/application-files.ts'
import { describeLoadError } from '../../host/authors/author-errors.ts'
import { installCodeHooks } from '../../host/authors/code-image.ts'
import { loadTask } from '../../host/tasks/task-modules.ts'
import { importClass } from '../../host/worker/class-loader.ts'
import { applicationOf } from '../../worker/application.ts'
import { resolveAriesForAuthors } from '../../worker/author-import.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import type { LoadResult, ModuleToLoad } from './modules.ts'

async function load(module: ModuleToLoad): Promise<LoadResult> {
  const { kind, name, file } = module
  try {
    if (kind === 'class') return await checkClass(module, await importClass(name, file))
    await loadTask(file)
    return {}
  } catch (error) {
    if (kind === 'class') return { problem: toAriesError(error).message }
    return { problem: `task ${name} does not load: ${await describeLoadError(file, error)}` }
  }
}

async function checkClass(
  { name, file, isScheduled, sleepsWithStopFirst }: ModuleToLoad,
  workerClass: WorkerClass,
): Promise<LoadResult> {
  const fault = await readApplication(name, file, workerClass)
  if (fault !== undefined) return { problem: fault }
  if (sleepsWithStopFirst && applicationOf(workerClass)) {
    return {
      warning: `the application ${name} is \`stop-first\`, so it never sleeps; remove \`sleepAfterMs\` of its class, or set \`lifecycle: start-first\` if two copies may run at once`,
    }
  }
  if (!isScheduled || mayHaveAlarm(workerClass)) return {}
  return { warning: `the class ${name} has no method "alarm", so its schedules do nothing` }
}

/** The method may also be defined as a field, so the source text is searched. */
function mayHaveAlarm(workerClass: WorkerClass): boolean {
  return 'alarm' in workerClass.prototype || /\balarm\b/.test(String(workerClass))
}

resolveAriesForAuthors()
installCodeHooks()
// Nodes ignore unhandled rejections, too.
process.on('unhandledRejection', () => {})

for (const module of workerData as readonly ModuleToLoad[]) {
  parentPort!.postMessage(await load(module))
}
