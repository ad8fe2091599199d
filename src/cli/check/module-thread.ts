import { parentPort, workerData } from 'node:worker_threads'
import { toAriesError } from '../../base/errors.ts'
import { describeLoadError } from '../../host/authors/author-errors.ts'
import { installCodeHooks } from '../../host/authors/code-image.ts'
import { loadTask } from '../../host/tasks/task-modules.ts'
import { importClass } from '../../host/worker/class-loader.ts'
import { resolveAriesForAuthors } from '../../worker/author-import.ts'
import type { WorkerClass } from '../../worker/worker.ts'
import type { LoadResult, ModuleToLoad } from './modules.ts'

async function load({ kind, name, file, isScheduled }: ModuleToLoad): Promise<LoadResult> {
  try {
    if (kind === 'task') await loadTask(file)
    else if (!mayHaveAlarm(await importClass(name, file)) && isScheduled) {
      return { warning: `the class ${name} has no method "alarm", so its schedules do nothing` }
    }
    return {}
  } catch (error) {
    if (kind === 'class') return { problem: toAriesError(error).message }
    return { problem: `task ${name} does not load: ${await describeLoadError(file, error)}` }
  }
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
