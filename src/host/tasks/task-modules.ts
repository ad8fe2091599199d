import { pathToFileURL } from 'node:url'
import { AriesError } from '../../base/errors.ts'
import { defaultOf } from '../../worker/author-import.ts'
import type { Task } from '../../worker/task.ts'
import { describeLoadError } from '../authors/author-errors.ts'

/** The export of frameworks like Hono: an object with a `fetch` method. */
export interface FetchApp {
  fetch(request: Request, env: unknown, ctx: unknown): Response | Promise<Response>
}

/** Throws the error of the module, or `ARIES_E_TASK_FAILED` when it exports no task. */
export async function loadTask(file: string): Promise<Task> {
  return taskOf(defaultOf((await import(pathToFileURL(file).href)) as object))
}

/** The task that a module exports. */
export function taskOf(exported: unknown): Task {
  if (typeof exported === 'function') return exported as Task
  if (isFetchApp(exported)) return (request, ctx) => exported.fetch(request, process.env, ctx)
  throw new AriesError(
    'ARIES_E_TASK_FAILED',
    'the default export of the task module must be a function or an object with `fetch`',
  )
}

function isFetchApp(value: unknown): value is FetchApp {
  return typeof (value as Partial<FetchApp> | null | undefined)?.fetch === 'function'
}

/** The modules of tasks that a thread has loaded. */
export class TaskModules {
  /** By file. Promises while they load. */
  readonly #loaded = new Map<string, Task | Promise<Task>>()
  readonly #failed = new Set<string>()
  readonly #loadsNow: (file: string) => void

  /** `loadsNow` is called when a module loads after an earlier failure. */
  constructor(loadsNow: (file: string) => void) {
    this.#loadsNow = loadsNow
  }

  /** Rejects with an `UnloadedError`. The next call tries again. */
  get(file: string): Task | Promise<Task> {
    let task = this.#loaded.get(file)
    if (task === undefined) {
      task = this.#load(file)
      this.#loaded.set(file, task)
    }
    return task
  }

  async #load(file: string): Promise<Task> {
    try {
      const task = await loadTask(file)
      this.#loaded.set(file, task)
      if (this.#failed.delete(file)) this.#loadsNow(file)
      return task
    } catch (thrown) {
      this.#loaded.delete(file)
      this.#failed.add(file)
      throw new UnloadedError(await describeLoadError(file, thrown))
    }
  }
}

/** The module of a task failed to load. The message contains the location and the reason. */
export class UnloadedError extends AriesError {
  constructor(message: string) {
    super('ARIES_E_TASK_FAILED', message)
  }
}
