import { isDeepStrictEqual } from 'node:util'
import { entryUrl } from '../../base/child-process.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { ResolveOwner } from '../../host/calls/caller.ts'
import type { PoolSetup, PoolStats } from '../../host/control/child-ipc.ts'
import type { ServedToPool } from '../../host/control/control-loop.ts'
import type { PoolMethods } from '../../host/tasks/main.ts'
import type { PrintedLine } from '../../wire/printed.ts'
import type { ListKeys } from '../../worker/workers.ts'
import { ServerProcess } from './child.ts'
import type { StartDeps } from './code-images.ts'

export const IDLE: PoolStats = {
  cpu: 0,
  memoryBytes: 0,
  requests: 0,
  connections: 0,
  requestsPerSecond: 0,
  completed: 0,
  failed: 0,
}

interface PoolInit {
  readonly setup: PoolSetup
  /** The generation of the code that it loads, counted from 1. */
  readonly generation: number
}

export interface PoolEvents {
  readonly down: (pool: PoolProcess, how: string, ranMs: number) => void
  /** A task in the process calls a worker and needs its owner. */
  readonly resolve: ResolveOwner
  /** A task in the process lists workers. */
  readonly list: ListKeys
  /** Tasks in the process printed something. */
  readonly printed: (lines: readonly PrintedLine[]) => void
}

/** The control loop's side of one pool process. */
export class PoolProcess extends ServerProcess<PoolMethods> {
  stats: PoolStats = IDLE
  /** See `ServedToPool`. */
  sharing: readonly string[] = []
  /** It has ended by itself. */
  crashed = false
  #tasks: PoolSetup['tasks']

  constructor(deps: StartDeps, { setup, generation }: PoolInit, events: PoolEvents) {
    super(deps, generation, {
      role: 'pool',
      entry: entryUrl('host/tasks/main.ts'),
      files: [deps.images.of(generation)],
      setup,
      onExit: (how, ranMs, signal) => {
        this.crashed = !this.retiring && signal !== 'SIGKILL'
        events.down(this, how, ranMs)
      },
    })
    this.#tasks = setup.tasks
    this.ipc.serve<Omit<ServedToPool, 'ready'>>({
      resolve: ({ id, suspect }) => events.resolve(id, suspect),
      list: ({ page }) => events.list(page),
      limit: addLimitCount,
      turns: ({ tallies }) => deps.onTurns?.(generation, tallies),
      printed: ({ lines }) => events.printed(lines),
      stats: ({ stats, unloaded, sharing }) => {
        this.stats = stats
        this.sharing = sharing
        this.unloaded = unloaded
      },
    })
  }

  /** Loads every task now. Rejects with the error of a task that does not load. */
  load(params: Parameters<PoolMethods['load']>[0]): Promise<void> {
    const loading = this.call('load', params)
    this.loadOutcome.follow(loading)
    return loading
  }

  /** Why not all tasks load. Undefined: they do. */
  checkCode(): Promise<string | undefined> {
    return this.loadOutcome.check('tasks', () =>
      this.call('load', { classes: [], threads: 'none' }),
    )
  }

  /** Sends changed routes to the process. */
  declare(tasks: PoolSetup['tasks']): void {
    if (!isDeepStrictEqual(tasks, this.#tasks)) this.loadOutcome.forget()
    this.#tasks = tasks
    this.tell('declare', { tasks })
  }

  get reportedResponses(): number {
    return this.stats.requests
  }
}
