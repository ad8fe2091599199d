/**
 * Runs the task of a project beside the object that it will call, for fronts that know which one that
 * is. The call then needs no connection, and the task no process of its own.
 */
import { AriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { moduleName } from '../../config/module-name.ts'
import { ENTRY_CLASS } from '../../config/project.ts'
import { formatOwner, HEADER, type OwnerAddress } from '../../wire/headers.ts'
import type { Task } from '../../worker/task.ts'
import type { CountedTurn, TurnCounts } from '../authors/turn-counts.ts'
import type { ServerExchange } from '../http/server-exchange.ts'
import { type ClassLoader, importedFile } from '../worker/class-loader.ts'
import { bodyOf } from './task-body.ts'
import { loadTask } from './task-modules.ts'
import { type Calls, TaskRuns } from './task-run.ts'
import type { DeclaredTask, TaskNote, ThreadSetup } from './task-thread-ipc.ts'

const BEAT_MS = 10
/** Code that uses the processor for so long delays the workers. */
const BLOCKED_MS = 30

interface HostTasksDeps {
  readonly log: Logger
  readonly classes: Pick<ClassLoader, 'configs'>
  readonly calls: Calls
  readonly counts: TurnCounts
  /** The owner of a worker that is not here, if it is known. */
  readonly ownerOf: (worker: string) => OwnerAddress | undefined
}

interface LoadedTask extends DeclaredTask {
  /** A promise until its module is loaded. */
  task: Task | Promise<Task>
}

export class HostTasks {
  readonly #deps: HostTasksDeps
  readonly #limits: ThreadSetup['limits']
  readonly runs: TaskRuns
  #declared: LoadedTask | undefined
  /** The last time when the event loop was free, and the CPU time of the thread until then. */
  #freeMs = 0
  #cpuMs = 0
  #beating: NodeJS.Timeout | undefined

  constructor(
    deps: HostTasksDeps,
    { node, limits }: { readonly node: string; readonly limits: ThreadSetup['limits'] },
  ) {
    this.#deps = deps
    this.#limits = limits
    const events = { over: () => undefined }
    const isBlocked = (): boolean => this.#isBlocked()
    const note = (entry: TaskNote): void => this.#note(entry)
    const lines = (called: string | undefined): string => {
      const owner = called === undefined ? undefined : deps.ownerOf(called)
      return owner ? `${HEADER.owner}: ${formatOwner(owner)}\r\n` : ''
    }
    // During a trial, fronts send the tasks to the pools.
    const counting = { isObserved: () => false, count: (run: CountedTurn) => deps.counts.add(run) }
    this.runs = new TaskRuns(
      { node, calls: deps.calls, events, lines, isBlocked, note, ...counting },
      limits,
    )
  }

  /** Throws when the task is not here. */
  run(http: ServerExchange): void {
    const declared = this.#find(http.head.fields.get(HEADER.task)!)
    const body = http.head.hasBody ? bodyOf(http, this.#limits) : undefined
    if (this.#beating === undefined) {
      this.#free()
      this.#beating = setInterval(() => this.#beat(), BEAT_MS)
    }
    this.runs.run(http, declared, declared.task, body)
  }

  #find(name: string): LoadedTask {
    const file = this.#deps.classes.configs.get(ENTRY_CLASS)?.file
    if (file === undefined || moduleName(file) !== name) {
      throw new AriesError(
        'ARIES_E_NO_ROUTE',
        `the task "${name}" is not available in this host process; check that fronts and nodes have the same configuration`,
      )
    }
    const known = this.#declared
    if (known?.file === file) return known
    const loading = importedFile.run(file, () => loadTask(file))
    const declared: LoadedTask = { name, file, number: 0, task: loading }
    this.#declared = declared
    loading.then(
      (task) => {
        declared.task = task
      },
      () => {
        this.#declared = undefined
      },
    )
    return declared
  }

  /** Whether code has kept the processor since the event loop was free, and not another process. */
  #isBlocked(): boolean {
    return performance.now() - this.#freeMs >= BLOCKED_MS && cpuMs() - this.#cpuMs >= BLOCKED_MS
  }

  #free(): void {
    this.#freeMs = performance.now()
    this.#cpuMs = cpuMs()
  }

  #beat(): void {
    if (this.#isBlocked()) this.runs.suspect()
    this.#free()
    if (this.runs.count > 0) return
    clearInterval(this.#beating)
    this.#beating = undefined
  }

  #note({ message, task, requestId, stack }: TaskNote): void {
    this.#deps.log.error({ task, requestId, stack }, message)
  }
}

/** Of this thread. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}
